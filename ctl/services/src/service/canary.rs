//! `skep service promote` and `abort`.

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    name_arg::NameArg,
    resolve::resolve,
    session::Session,
};
use skep_ctl_operations::{
    diff::differences,
    dry_run::DryRun,
    wait::{Operation, WaitOptions},
};
use skep_objects::{labels, names, service::update_phase::UpdatePhase};
use skep_proto::{
    skep::{AbortCanariesRequest, CanarySelector, PromoteCanariesRequest, canary_selector::Target},
    swarmkit::Service,
};

/// Continue a canary update with its next step, or with all tasks
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep service promote web")]
pub struct Promote {
    /// Also promote canaries that do not run, have failed, or whose query does not pass
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    wait: WaitOptions,
    #[command(flatten)]
    dry_run: DryRun,
    /// ID, ID prefix or name
    #[arg(add = NameArg::OF_GROUP)]
    service: String,
}

/// End a canary update, and return the canaries to the stable spec at once
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep service abort web")]
pub struct Abort {
    #[command(flatten)]
    wait: WaitOptions,
    #[command(flatten)]
    dry_run: DryRun,
    /// ID, ID prefix or name
    #[arg(add = NameArg::OF_GROUP)]
    service: String,
}

impl Promote {
    /// Prints the service as it was named, and waits until the next step holds or the update is
    /// complete.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let service: Service = resolve(&session.connection, &self.service).await?;
        if self.dry_run.is_asked() {
            return preview(&mut session, vec![service], Operation::Update).map(drop);
        }
        promote(
            &session.connection,
            Target::ServiceId(service.id.clone()),
            self.force,
            &self.service,
        )
        .await?;
        session.output.line(&self.service)?;
        self.wait.wait(&session.connection, &service, Operation::Update).await
    }
}

impl Abort {
    /// Prints the service as it was named, and waits until all tasks have the stable spec.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let service: Service = resolve(&session.connection, &self.service).await?;
        if self.dry_run.is_asked() {
            return preview(&mut session, vec![service], Operation::Rollback).map(drop);
        }
        abort(&session.connection, Target::ServiceId(service.id.clone()), &self.service).await?;
        session.output.line(&self.service)?;
        self.wait.wait(&session.connection, &service, Operation::Rollback).await
    }
}

/// Prints what a promotion would change in the stable tasks, or an abort in the canaries. Returns
/// the services that have canaries.
pub fn preview(
    session: &mut Session,
    mut services: Vec<Service>,
    operation: Operation,
) -> Result<Vec<Service>, Failure> {
    services.retain(|service| match UpdatePhase::of(service) {
        UpdatePhase::Failed => labels::has(service, labels::CANARY),
        phase => phase.is_canary_step(),
    });
    if services.is_empty() {
        return Err(Failure::Invalid("no canary update is in progress".into()));
    }

    for service in &services {
        let [stable, canary] = [&service.previous_spec, &service.spec].map(|spec| {
            spec.as_ref().map(skep_docker_json::inspect::service_spec).unwrap_or_default()
        });
        let (verb, found) = match operation {
            Operation::Rollback => ("abort", differences(&canary, &stable)),
            _ => ("promote", differences(&stable, &canary)),
        };

        let (name, status) =
            (names::service(service), service.update_status.clone().unwrap_or_default());
        session
            .output
            .line(one_line(&format!("Would {verb} service {name} ({})", status.message)))?;
        found
            .iter()
            .try_for_each(|difference| session.output.line(format!("    {}", difference.line())))?;
    }
    Ok(services)
}

/// Promotes the canaries of the service or stack with this name, and returns their services.
pub async fn promote(
    connection: &Connection,
    target: Target,
    force: bool,
    name: &str,
) -> Result<Vec<Service>, Failure> {
    let request =
        PromoteCanariesRequest { selector: Some(CanarySelector { target: Some(target) }), force };
    let reply = connection.workloads().promote_canaries(connection.request(request)).await;
    Ok(reply.map_err(Failure::call(format!("promote {name}")))?.into_inner().services)
}

/// Aborts the canaries of the service or stack with this name, and returns their services.
pub async fn abort(
    connection: &Connection,
    target: Target,
    name: &str,
) -> Result<Vec<Service>, Failure> {
    let request = AbortCanariesRequest { selector: Some(CanarySelector { target: Some(target) }) };
    let reply = connection.workloads().abort_canaries(connection.request(request)).await;
    Ok(reply.map_err(Failure::call(format!("abort {name}")))?.into_inner().services)
}
