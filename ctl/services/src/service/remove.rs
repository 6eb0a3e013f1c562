//! `skep service rm`.

use skep_ctl_base::{
    errors::{Failure, one_line},
    objects::Stored as _,
    resolve::resolve,
    session::Session,
    stored,
};
use skep_ctl_operations::{dry_run::DryRun, task};
use skep_objects::{task::containers::is_running, volumes::mounts};
use skep_proto::{
    local_data::{is_local_data, local_data},
    swarmkit::{Mount, Service, list_tasks_request::Filters, mount::Type},
};

/// Remove services and stop their tasks
///
/// Their named volumes stay on the nodes. Anonymous volumes are deleted.
#[derive(Debug, clap::Args)]
pub struct Remove {
    #[command(flatten)]
    dry_run: DryRun,
    /// IDs, ID prefixes or names
    #[arg(required = true, add = skep_ctl_base::name_arg::NameArg::OF_GROUP)]
    names: Vec<String>,
}

impl Remove {
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        if !self.dry_run.is_asked() {
            return stored::remove::<Service>(&self.names, false, session).await;
        }
        for name in &self.names {
            let service = resolve(&session.connection, name).await?;
            preview(&mut session, &service).await?;
        }
        Ok(())
    }
}

/// Prints what the removal of a service would stop, and what would become of its data.
pub async fn preview(session: &mut Session, service: &Service) -> Result<(), Failure> {
    let filters = Filters { service_ids: vec![service.id.clone()], ..Filters::default() };
    let running =
        task::list(&session.connection, filters).await?.into_iter().filter(is_running).count();
    let spec = service.task_spec();
    let local = mounts(spec).iter().filter(|mount| is_local_data(mount));
    let fates = local.zip(spec.into_iter().flat_map(local_data)).map(|(mount, data)| {
        format!("; {data} {}", if is_anonymous(mount) { "is deleted" } else { "stays" })
    });
    session.output.line(one_line(&format!(
        "Would remove service {} ({running} running){}",
        service.name(),
        String::from_iter(fates)
    )))
}

/// Whether the engine deletes the volume of this mount together with its container.
pub fn is_anonymous(mount: &Mount) -> bool {
    mount.r#type() == Type::Volume && mount.source.is_empty()
}
