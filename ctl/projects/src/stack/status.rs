//! `skep stack status` and `cancel`: the deployments that are running.

use std::time::Duration;

use serde_json::{Value, json};
use skep_ctl_base::{
    errors::{Failure, one_line},
    name_arg::NameArg,
    output::{Column, Output, column},
    session::Session,
};
use skep_ctl_operations::{fallback, wait::WaitOptions};
use skep_deployer::history::{History, Record, state_word};
use skep_docker_json::{time, words};
use skep_input::duration::duration;
use skep_objects::{names, service::update_phase::UpdatePhase, volumes::host_paths::is_compose};
use skep_proto::{
    skep::{Deployment, DeploymentPlan, DeploymentState, ServiceProgress},
    swarmkit::Service,
};

use super::{
    choice::StackChoice,
    deployments::{self, Follower},
    follow::{deployed_services, follow},
    verdict::{self, Problem},
};

const COLUMNS: &[Column] = &[
    column("Service", "SERVICE"),
    column("State", "STATE"),
    column("Progress", "PROGRESS"),
    column("Message", "MESSAGE"),
];

/// Show the progress or the outcome of a stack's latest deployment
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  skep stack status shop\n  skep stack status --follow shop")]
pub struct Status {
    /// Wait until the deployment has ended; exit code 3 unless it succeeds
    #[arg(short, long)]
    follow: bool,
    /// With --follow, the timeout; exit code 3 on timeout
    #[arg(long, value_name = "DURATION", value_parser = duration, requires = "follow")]
    wait: Option<Duration>,
    /// With --follow, suppress progress output
    #[arg(short, long, requires = "follow")]
    quiet: bool,
    #[command(flatten)]
    stack: StackChoice,
}

/// Cancel the running and the queued deployments of a stack
///
/// Services that were already updated continue with their update; the others stay as they are.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep stack cancel shop")]
pub struct Cancel {
    /// Name of the stack
    #[arg(add = NameArg::OF_GROUP)]
    stack: String,
}

impl Status {
    /// Prints the unfinished deployments, or else the last one.
    pub async fn run(self, mut session: Session) -> Result<(), Failure> {
        let name = self.stack.name()?;
        let records = records(&session, &name).await?;
        let newest = &records[0];
        let stack = one_line(&name);

        if self.follow {
            if !newest.is_typed || newest.deployment.state() == DeploymentState::Detached {
                let text = format!(
                    "an older version of skep has made the last deployment of stack {stack}; see 'skep stack history {stack}'"
                );
                return Err(Failure::Invalid(text));
            }
            return follow(
                &mut session,
                &name,
                newest.deployment.number,
                &DeploymentPlan::default(),
                &WaitOptions::attached(self.wait, self.quiet),
            )
            .await;
        }

        let services = super::list::services(&session.connection, &name).await?;
        if services.iter().filter_map(|service| service.spec.as_ref()).any(is_compose) {
            session.output.line("Kind: Compose project, deployed with 'skep up'")?;
        }

        let active: Vec<&Record> =
            records.iter().rev().filter(|record| record.is_active()).collect();
        let Some(running) = active.first() else {
            let problems = verdict::problems(&session.connection, &name).await;
            print(&mut session.output, &newest.deployment, &problems)?;
            for problem in problems {
                session.output.line(format!("Now: {problem}"))?;
            }
            return print_later_rollbacks(&mut session.output, &newest.deployment, &services);
        };

        for (index, record) in active.iter().enumerate() {
            if index > 0 {
                session.output.line("")?;
            }
            print(&mut session.output, &record.deployment, &[])?;
        }

        if !Follower::new(&session.connection, &name, running.deployment.number)
            .has_controller()
            .await?
        {
            eprintln!(
                "Warning: the leader does not run deployments; unless a command is still running this one, continue it with 'skep stack status --follow {stack}'"
            );
        }
        Ok(())
    }
}

impl Cancel {
    /// Prints a line for each deployment that it has cancelled.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let numbers = deployments::cancel(&session.connection, &self.stack).await?;
        if numbers.is_empty() {
            records(&session, &self.stack).await?;
            return session.output.line("No deployment is running.");
        }
        numbers
            .iter()
            .try_for_each(|number| session.output.line(format!("Cancelled deployment {number}")))
    }
}

/// Fetches the deployments of a stack, newest first. Fails if there are none.
async fn records(session: &Session, stack: &str) -> Result<Vec<Record>, Failure> {
    let tables = fallback::read::history(&session.connection, stack).await?;
    let records = History::read(&tables, stack)?.records;
    match (records.is_empty(), tables.count::<Service>()) {
        (false, _) => Ok(records),
        (true, 0) => Err(Failure::NotFound { noun: "stack", name: stack.to_owned() }),
        (true, _) => Err(Failure::Invalid(format!(
            "stack {0} has no history, because only 'skep up' and 'skep stack deploy' record deployments; see 'skep stack services {0}'",
            one_line(stack)
        ))),
    }
}

/// Prints a deployment. A service that has converged, but now has one of the `problems`, is shown
/// with that problem.
fn print(
    output: &mut Output,
    deployment: &Deployment,
    problems: &[Problem],
) -> Result<(), Failure> {
    let Deployment { number, origin, converged, error, .. } = deployment;
    output.line(format!(
        "Deployment {number} ({}): {}",
        one_line(origin),
        state_word(deployment.state())
    ))?;
    for (label, at) in
        [("Submitted", &deployment.submitted_at), ("Finished", &deployment.finished_at)]
    {
        if at.is_some() {
            output.line(format!("{label}: {}", time::ago_or_nothing(at.as_ref())))?;
        }
    }
    if !error.is_empty() {
        output.line(format!("Error: {}", one_line(error)))?;
    }
    deployment
        .warnings
        .iter()
        .try_for_each(|warning| output.line(format!("Warning: {}", one_line(warning))))?;

    if deployment.applied.is_empty() {
        return Ok(());
    }
    output.line(format!(
        "Services: {converged} out of {} converged",
        deployed_services(deployment)
    ))?;
    let rows: Vec<Value> =
        deployment.progress.iter().map(|service| row(service, problems)).collect();
    if !rows.is_empty() {
        output.line("")?;
        output.table(COLUMNS, &rows)?;
    }
    Ok(())
}

/// Prints the services whose rollback began after the deployment finished, which the deployment's
/// record does not show.
fn print_later_rollbacks(
    output: &mut Output,
    deployment: &Deployment,
    services: &[Service],
) -> Result<(), Failure> {
    let Some(finished_at) = deployment.finished_at else { return Ok(()) };
    for service in services.iter().filter(|service| UpdatePhase::of(service).is_rollback()) {
        let started_at = service.update_status.as_ref().and_then(|status| status.started_at);
        if started_at
            .is_some_and(|at| (at.seconds, at.nanos) > (finished_at.seconds, finished_at.nanos))
        {
            let name = one_line(names::service(service));
            output.line(format!("Note: service {name} was rolled back after this deployment"))?;
        }
    }
    Ok(())
}

fn row(service: &ServiceProgress, problems: &[Problem]) -> Value {
    let problem = problems.iter().find(|problem| problem.service == service.name);
    if let Some(Problem { status, .. }) = problem.filter(|_| service.has_converged) {
        return json!({ "Service": service.name, "State": "has a problem", "Progress": status, "Message": "" });
    }
    let state = match service.state {
        _ if service.has_converged => "converged",
        _ if service.summary.is_empty() => "waiting",
        Some(_) => words::task_state(service.state()),
        None => "updating",
    };
    json!({ "Service": service.name, "State": state, "Progress": service.summary, "Message": service.trouble })
}
