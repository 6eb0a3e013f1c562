//! `skep stack promote` and `abort`: the canaries of all services of a stack, together.

use skep_ctl_base::{
    errors::{Failure, one_line},
    name_arg::NameArg,
    objects::Stored as _,
    resolve::resolve,
    session::Session,
};
use skep_ctl_operations::{
    dry_run::DryRun,
    wait::{Operation, WaitOptions},
};
use skep_ctl_services::service::canary::{abort, preview, promote};
use skep_deployer::history::Record;
use skep_proto::{
    skep::{
        DeploymentPlan, DeploymentRequest, canary_selector::Target, deployment_request::Source,
    },
    swarmkit::Service,
};

use super::{deployments, follow::follow, list, show};
use crate::project::merges;

/// Promote the canaries of all services of a stack, or none if any has not passed
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep stack promote shop")]
pub struct Promote {
    /// Also promote canaries that do not run, have failed, or whose query does not pass
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    wait: WaitOptions,
    #[command(flatten)]
    dry_run: DryRun,
    /// Name of the stack
    #[arg(add = NameArg::OF_GROUP)]
    stack: String,
}

/// Abort all canaries of a stack, and undo the rest of their deployment
///
/// As with 'skep stack rollback', services that the deployment has added are removed, and jobs that
/// it has changed run again.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep stack abort shop")]
pub struct Abort {
    #[command(flatten)]
    wait: WaitOptions,
    #[command(flatten)]
    dry_run: DryRun,
    /// Name of the stack
    #[arg(add = NameArg::OF_GROUP)]
    stack: String,
}

impl Promote {
    /// Prints a line for each service, and waits until the next step holds or the deployment has
    /// ended.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        if self.dry_run.is_asked() {
            let all = list::services(&session.connection, &self.stack).await?;
            return preview(&mut session, all, Operation::Update).map(drop);
        }
        let records = deployments::records(&session.connection, &self.stack).await?;
        let is_incomplete = records
            .first()
            .is_some_and(|newest| !newest.is_active() && !newest.deployment.has_worked);
        let running = records.into_iter().rfind(Record::is_active);
        let services = promote(
            &session.connection,
            Target::Stack(self.stack.clone()),
            self.force,
            &self.stack,
        )
        .await?;
        report(&mut session, "Promoting", &services)?;
        if is_incomplete {
            eprintln!(
                "Warning: the last deployment has failed or was cancelled; deploy again to update the other services"
            );
        }
        wait_for(&session, &services, &self.wait, Operation::Update).await?;
        // The deployment may have more services, which have waited for these.
        let mut holds = false;
        for service in &services {
            let read = async || resolve::<Service>(&session.connection, &service.id).await;
            let now = self.wait.start().retry(read).await?;
            holds |= skep_proto::canary::step_message(&now).is_some();
        }
        match running.filter(|_| !holds && !self.wait.is_detached()) {
            Some(record) => {
                follow(
                    &mut session,
                    &self.stack,
                    record.deployment.number,
                    &DeploymentPlan::default(),
                    &self.wait,
                )
                .await
            }
            None => Ok(()),
        }
    }
}

impl Abort {
    /// Prints a line for each service, and waits until the stack is as it was before.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let records = deployments::records(&session.connection, &self.stack).await?;
        let services = if self.dry_run.is_asked() {
            let all = list::services(&session.connection, &self.stack).await?;
            preview(&mut session, all, Operation::Rollback)?
        } else {
            let services =
                abort(&session.connection, Target::Stack(self.stack.clone()), &self.stack).await?;
            report(&mut session, "Aborting", &services)?;
            services
        };
        // Canaries of `docker stack deploy` or of single updates belong to no deployment.
        let was_aborted = |name: &str| services.iter().any(|service| service.name() == name);
        let is_deploying = records.first().is_some_and(|newest| {
            let mut unconverged =
                newest.deployment.progress.iter().filter(|service| !service.has_converged);
            newest.is_active() || unconverged.any(|service| was_aborted(&service.name))
        });
        if !is_deploying || !records.iter().any(|record| record.deployment.has_worked) {
            eprintln!(
                "Warning: these canaries belong to no deployment of 'skep stack deploy', so no other service goes back"
            );
            if self.dry_run.is_asked() {
                return Ok(());
            }
            return wait_for(&session, &services, &self.wait, Operation::Rollback).await;
        }
        // The leader chooses the deployment, as for `stack rollback`.
        let source = Some(Source::RollbackTo(0));
        let request = DeploymentRequest {
            stack: self.stack.clone(),
            source,
            is_undo: true,
            ..DeploymentRequest::default()
        };
        let plan = deployments::plan(&session.connection, &request).await?;
        merges::restore(&mut session, &self.stack, &plan, self.dry_run.is_asked()).await?;
        if self.dry_run.is_asked() {
            session.output.line(format!("Would roll back to deployment {}", plan.rollback_to))?;
            return show::dry_run(&mut session, &request, plan, show::Values::OfFiles).await;
        }
        let plan = deployments::submit(&session.connection, &request, &self.wait.start()).await?;
        session.output.line(format!("Rolling back to deployment {}", plan.rollback_to))?;
        show::warn(&request, &plan);
        let number = plan.deployment.as_ref().map_or(0, |deployment| deployment.number);
        follow(&mut session, &self.stack, number, &plan, &self.wait).await
    }
}

fn report(session: &mut Session, doing: &str, services: &[Service]) -> Result<(), Failure> {
    services.iter().try_for_each(|service| {
        session.output.line(format!("{doing} service {}", one_line(service.name())))
    })
}

async fn wait_for(
    session: &Session,
    services: &[Service],
    wait: &WaitOptions,
    operation: Operation,
) -> Result<(), Failure> {
    for service in services {
        wait.wait(&session.connection, service, operation).await?;
    }
    Ok(())
}
