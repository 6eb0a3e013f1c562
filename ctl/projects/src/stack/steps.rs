//! Keeps steps away from a stock leader, which would take them for ordinary jobs. It would repeat
//! one on another node, or run it apart from the data.

use skep_ctl_base::{connect::Connection, errors::Failure, wait::Wait};
use skep_ctl_operations::cluster::manager_support;
use skep_deployer::steps::is_step;
use skep_proto::skep::{DeploymentRequest, ManagerSupport, deployment_request::Source};

use super::deployments;

/// Refuses a file with steps under a stock leader.
pub async fn check_leader(
    connection: &Connection,
    request: &DeploymentRequest,
) -> Result<(), Failure> {
    let Some(Source::File(file)) = &request.source else { return Ok(()) };
    let has_steps = file.services.iter().flat_map(|service| &service.spec).any(is_step);
    if !has_steps || knows_projects(connection).await? {
        return Ok(());
    }
    Err(Failure::Invalid(
        "pre_start does not work under a stock leader; finish the takeover, or run the step as a job that the service depends on".into(),
    ))
}

/// Whether the leader knows steps, data groups and the kinds of stacks. A stock leader does not.
pub async fn knows_projects(connection: &Connection) -> Result<bool, Failure> {
    deployments::check_reachable(connection).await?;
    let support = Wait::new(None, false).retry(async || manager_support(connection).await).await?;
    Ok(support != ManagerSupport::StockLeader)
}
