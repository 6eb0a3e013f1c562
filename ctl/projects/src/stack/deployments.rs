//! The calls of `skep.v1.Deployments`. Writes are repeated through a change of leader. All go to
//! `fallback` while the leader does not know them.

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    wait::Wait,
};
use skep_ctl_operations::{
    cluster::cluster,
    deployment::request_parts,
    fallback::{self, Fallback},
};
use skep_deployer::history::{History, Record};
use skep_proto::skep::{
    CancelDeploymentsRequest, ClearDeploymentsRequest, Deployment, DeploymentPlan,
    DeploymentRequest, WaitDeploymentRequest,
};
use tonic::{Code, Response, Status};

/// Validates a request, and says what it would change.
pub async fn plan(
    connection: &Connection,
    request: &DeploymentRequest,
) -> Result<DeploymentPlan, Failure> {
    match answer(
        "plan the deployment",
        connection.deployments().plan_deployment(request_parts(connection, request)).await,
    )? {
        Some(plan) => Ok(plan),
        None => fallback::plan(connection, request).await,
    }
}

/// Queues a deployment. A repeated request joins the deployment of the first one.
pub async fn submit(
    connection: &Connection,
    request: &DeploymentRequest,
    wait: &Wait,
) -> Result<DeploymentPlan, Failure> {
    check_reachable(connection).await?;
    wait.retry(async || {
        let reply =
            connection.deployments().submit_deployment(request_parts(connection, request)).await;
        if let Some(plan) = answer("submit the deployment", reply)? {
            return Ok(plan);
        }
        // This machine's manager may know how to validate it.
        plan(connection, request).await?;
        fallback::submit(connection, request).await
    })
    .await
}

/// Cancels the unfinished deployments of a stack, and returns their numbers.
pub async fn cancel(connection: &Connection, stack: &str) -> Result<Vec<u64>, Failure> {
    check_reachable(connection).await?;
    Wait::new(None, false)
        .retry(async || {
            let request = connection.request(CancelDeploymentsRequest { stack: stack.to_owned() });
            match answer(
                "cancel the deployment",
                connection.deployments().cancel_deployments(request).await,
            )? {
                Some(reply) => Ok(reply.numbers),
                None => fallback::cancel(connection, stack).await,
            }
        })
        .await
}

/// Removes the finished deployments of a stack.
pub async fn clear(connection: &Connection, stack: &str) -> Result<(), Failure> {
    clear_with(connection, stack, false).await
}

/// Like [`clear`]. With `releases_subnets`, the machines no longer reserve the project's subnets.
pub async fn clear_with(
    connection: &Connection,
    stack: &str,
    releases_subnets: bool,
) -> Result<(), Failure> {
    Wait::new(None, false)
        .retry(async || {
            let request = ClearDeploymentsRequest { stack: stack.to_owned(), releases_subnets };
            let request = connection.request(request);
            match answer(
                "clear the history",
                connection.deployments().clear_deployments(request).await,
            )? {
                Some(_) => Ok(()),
                None => fallback::clear(connection, stack).await,
            }
        })
        .await
}

/// Fetches the deployments of a stack, newest first.
pub async fn records(connection: &Connection, stack: &str) -> Result<Vec<Record>, Failure> {
    let tables = fallback::read::history(connection, stack).await?;
    Ok(History::read(&tables, stack)?.records)
}

/// Follows one deployment.
pub struct Follower {
    connection: Connection,
    request: WaitDeploymentRequest,
    /// Set while this process runs the deployments of the stack.
    fallback: Option<Fallback>,
}

impl Follower {
    /// Follows the deployment with this number.
    pub fn new(connection: &Connection, stack: &str, number: u64) -> Follower {
        let request = WaitDeploymentRequest { stack: stack.to_owned(), number, version: 0 };
        Follower { connection: connection.clone(), request, fallback: None }
    }

    /// Returns whether this process runs the deployment in place of the leader. The deployment then
    /// stops when the process ends.
    pub fn runs_here(&self) -> bool {
        self.fallback.is_some()
    }

    /// Whether the leader runs deployments.
    pub async fn has_controller(&mut self) -> Result<bool, Failure> {
        Ok(self.ask_leader().await?.is_some())
    }

    /// Returns the deployment after its next change, or after a short timeout.
    pub async fn next(&mut self) -> Result<Deployment, Failure> {
        if let Some(deployment) = self.ask_leader().await? {
            self.fallback = None;
            return Ok(deployment);
        }
        let WaitDeploymentRequest { stack, number, .. } = &self.request;
        let fallback = self.fallback.get_or_insert_with(|| Fallback::new(stack));
        fallback.step(&self.connection, *number).await
    }

    async fn ask_leader(&mut self) -> Result<Option<Deployment>, Failure> {
        let request = self.connection.request(self.request.clone());
        let reply = answer(
            "follow the deployment",
            self.connection.deployments().wait_deployment(request).await,
        )?;
        Ok(reply.map(|reply| {
            self.request.version = reply.version;
            reply.deployment.unwrap_or_default()
        }))
    }
}

/// A daemon that is locked or has no quorum is reported at once. Only what fails later is repeated.
pub async fn check_reachable(connection: &Connection) -> Result<(), Failure> {
    cluster(connection).await.map(drop)
}

/// `None` if the method is not known there.
fn answer<T>(doing: &str, reply: Result<Response<T>, Status>) -> Result<Option<T>, Failure> {
    match reply {
        Ok(reply) => Ok(Some(reply.into_inner())),
        Err(status) if status.code() == Code::Unimplemented => Ok(None),
        Err(status) if status.code() == Code::InvalidArgument => {
            Err(Failure::Invalid(one_line(status.message())))
        }
        Err(status) => Err(Failure::call(doing)(status)),
    }
}
