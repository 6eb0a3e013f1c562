//! Keeps steps away from a leader that would take them for ordinary jobs. It would repeat one on
//! another node, run it apart from the data, or run the old one in a rollback.

use skep_ctl_base::{connect::Connection, errors::Failure, wait::Wait};
use skep_deployer::{history::History, steps::is_step};
use skep_proto::skep::{
    DeploymentRequest, StackService, WaitOneOffRequest, deployment_request::Source,
};
use tonic::Code;

use super::{deployments, fallback};

/// Refuses a request with steps, unless they are handled by code that knows them.
pub async fn check_leader(
    connection: &Connection,
    request: &DeploymentRequest,
) -> Result<(), Failure> {
    let has_steps =
        |services: &[StackService]| services.iter().flat_map(|service| &service.spec).any(is_step);
    let why = match &request.source {
        Some(Source::File(file)) if has_steps(&file.services) => {
            if knows_projects(connection).await? {
                return Ok(());
            }
            "pre_start needs a leader of this version; upgrade all managers, or run the step as a job that the service depends on"
        }
        Some(Source::RollbackTo(number)) if !knows_projects(connection).await? => {
            let tables = fallback::read::history(connection, &request.stack).await?;
            let records = History::read(&tables, &request.stack)?.records;
            let target = records.iter().find(|record| record.deployment.number == *number);
            let content = target.and_then(|record| record.content(&tables));
            // Under a stock leader, this process runs the rollback.
            if !content.is_some_and(|content| has_steps(&content.services))
                || !deployments::Follower::new(connection, &request.stack, *number)
                    .has_controller()
                    .await?
            {
                return Ok(());
            }
            "the leader is an older manager, which would run the old pre_start steps; upgrade it, or see 'skep raft transfer'"
        }
        _ => return Ok(()),
    };
    Err(Failure::Invalid(why.into()))
}

/// Whether the leader knows steps, data groups and the kinds of stacks. A follower answers most
/// calls itself if the leader lacks them, but not this one.
pub async fn knows_projects(connection: &Connection) -> Result<bool, Failure> {
    deployments::check_reachable(connection).await?;
    let ask = async || {
        let request = connection.request(WaitOneOffRequest::default());
        match connection.deployments().wait_one_off(request).await {
            Ok(_) => Ok(true),
            Err(status) if status.code() == Code::Unimplemented => Ok(false),
            // The submission gives the better refusal.
            Err(status) if status.code() == Code::PermissionDenied => Ok(true),
            Err(status) => Err(Failure::call("submit the deployment")(status)),
        }
    };
    Wait::new(None, false).retry(ask).await
}
