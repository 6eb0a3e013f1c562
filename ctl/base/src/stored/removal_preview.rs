//! `rm --dry-run` for secrets, configs and networks.

use skep_proto::swarmkit::{Service, task_spec::Runtime};

use super::all_done;
use crate::{
    errors::{Failure, one_line},
    objects::{Selection, Stored},
    resolve::resolve,
    session::Session,
};

pub(super) async fn print<S: Stored>(
    names: &[String],
    mut session: Session,
) -> Result<(), Failure> {
    let services = Service::list(&session.connection, Selection::default()).await;
    let (services, mut failures) = (services.map_err(Failure::call("list services"))?, Vec::new());
    for name in names {
        let what = format!("{} {}", S::NOUN, one_line(name));
        let object = resolve::<S>(&session.connection, name).await;
        match object.map(|object| services.iter().find(|service| uses(service, object.id()))) {
            Ok(None) => session.output.line(format!("Would remove {what}"))?,
            Ok(Some(user)) => failures.push(Failure::Invalid(format!(
                "cannot remove {what}: service {} uses it",
                user.name()
            ))),
            Err(failure) => failures.push(failure),
        }
    }
    all_done(failures)
}

fn uses(service: &Service, id: &str) -> bool {
    let task = service.spec.as_ref().and_then(|spec| spec.task.as_deref());
    let mounts_it = match task.and_then(|task| task.runtime.as_ref()) {
        Some(Runtime::Container(container)) => {
            container.secrets.iter().any(|own| own.secret_id == id)
                || container.configs.iter().any(|own| own.config_id == id)
        }
        _ => false,
    };
    let mut addresses = service.endpoint.iter().flat_map(|endpoint| &endpoint.virtual_ips);
    mounts_it
        || addresses.any(|own| own.network_id == id)
        || skep_objects::service::networks(service).iter().any(|own| own.target == id)
}
