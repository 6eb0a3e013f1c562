//! Runs deployments in this process, while a stock manager leads.
//!
//! It is the leader's code on listed objects, and it stores the same resources. So deployments of
//! several commands still take turns, and a leader that knows them continues where a command has
//! stopped.

pub mod read;
mod write;

use std::time::{Duration, SystemTime};

use crate::payloads;
use skep_ctl_base::{connect::Connection, errors::Failure, wait::is_transient};
use skep_deployer::{
    Controller, FINGERPRINT_LABEL, Now, Plan, Write, names::file_name_of, payload::StoredPayload,
};
use skep_proto::{
    skep::{Deployment, DeploymentPlan, DeploymentRequest, deployment_request::Source},
    swarmkit::{Secret, SecretSpec},
};
use skep_records::deployment::key;
use tokio::time::{Instant, sleep_until};
use tonic::{Code, Status};

use self::read::Listed;

/// The shortest time between two steps that write nothing.
const STEP_INTERVAL: Duration = Duration::from_millis(100);

/// Says what a request would change. Specs are not validated.
pub async fn plan(
    connection: &Connection,
    request: &DeploymentRequest,
) -> Result<DeploymentPlan, Failure> {
    Ok(plan_on(&Listed::read(connection, &request.stack).await?, request)?.changes)
}

/// Queues a deployment.
pub async fn submit(
    connection: &Connection,
    request: &DeploymentRequest,
) -> Result<DeploymentPlan, Failure> {
    let stack = &request.stack;
    let stale = skep_deployer::remove_stale(&read::history(connection, stack).await?, stack)?;
    write_all(connection, &stale).await?;
    let mut listed = Listed::read(connection, stack).await?;
    if let Some(Source::File(file)) = &request.source {
        for secret in &mut listed.objects.secrets {
            compare_secret(connection, secret, &file.secrets).await?;
        }
    }
    let Plan { changes, writes, .. } = plan_on(&listed, request)?;
    write_all(connection, &writes).await.map(|()| changes)
}

/// Cancels the unfinished deployments of a stack.
pub async fn cancel(connection: &Connection, stack: &str) -> Result<Vec<u64>, Failure> {
    let tables = read::history(connection, stack).await?;
    let skep_deployer::Cancellation { numbers, writes } =
        skep_deployer::cancel(&tables, stack, SystemTime::now().into())?;
    write_all(connection, &writes).await.map(|()| numbers)
}

/// Removes the finished deployments of a stack.
pub async fn clear(connection: &Connection, stack: &str) -> Result<(), Failure> {
    let tables = Listed::read(connection, stack).await?.tables()?;
    write_all(connection, &skep_deployer::clear(&tables, stack)?).await
}

/// Runs the deployments of a stack.
pub struct Fallback {
    stack: String,
    controller: Controller,
    listed: Listed,
    next_step: Instant,
}

impl Fallback {
    pub fn new(stack: &str) -> Fallback {
        Fallback {
            stack: stack.to_owned(),
            controller: Controller::new(stack),
            listed: Listed::default(),
            next_step: Instant::now(),
        }
    }

    /// Makes one step. Returns the deployment with this number as it was before.
    pub async fn step(
        &mut self,
        connection: &Connection,
        number: u64,
    ) -> Result<Deployment, Failure> {
        sleep_until(self.next_step).await;
        let started = Instant::now();
        self.listed.refresh(connection, &self.stack).await?;
        let tables = self.listed.tables()?;
        let deployment = skep_records::get::<Deployment>(&tables, &key(&self.stack, number));
        let deployment = deployment.map_err(skep_deployer::Refused::from)?;
        let deployment = deployment
            .ok_or_else(|| Failure::Invalid(format!("deployment {number} was removed")))?;
        if !skep_deployer::history::is_unfinished(&deployment) {
            return Ok(deployment);
        }
        let now = Now { instant: Instant::now(), time: SystemTime::now().into() };
        let writes = self
            .listed
            .with_swarm(&tables, |swarm| self.controller.step(swarm, now))?
            .unwrap_or_default();
        if writes.is_empty() {
            // Listing a large stack must leave the managers time for it.
            self.next_step = Instant::now() + STEP_INTERVAL.max(started.elapsed());
        }
        for write in &writes {
            match write::send(connection, write).await {
                Ok(()) => {}
                Err(status) if is_retried(write, &status) => return Err(failure(write, status)),
                Err(status) => {
                    self.controller.refused(write, status.message());
                    break;
                }
            }
        }
        Ok(deployment)
    }
}

fn plan_on(listed: &Listed, request: &DeploymentRequest) -> Result<Plan, Failure> {
    let now = SystemTime::now().into();
    // Such a leader would show the files to everybody who lists resources.
    let request = DeploymentRequest {
        files: None,
        project: None,
        file_changes: Vec::new(),
        ..request.clone()
    };
    let plan = listed.with_swarm(&listed.tables()?, |swarm| {
        skep_deployer::plan(swarm, request, now, &mut rand::rng())
    });
    Ok(plan?)
}

async fn write_all(connection: &Connection, writes: &[Write]) -> Result<(), Failure> {
    for write in writes {
        write::send(connection, write).await.map_err(|status| failure(write, status))?;
    }
    Ok(())
}

/// Whether another command has written first, or a leader that runs deployments has taken over.
fn is_conflict(write: &Write, status: &Status) -> bool {
    matches!(status.code(), Code::AlreadyExists | Code::NotFound)
        || status.code() == Code::PermissionDenied && matches!(write, Write::Resource(_))
}

fn is_retried(write: &Write, status: &Status) -> bool {
    is_conflict(write, status) || is_transient(status.code())
}

fn failure(write: &Write, status: Status) -> Failure {
    let status =
        if is_conflict(write, &status) { Status::aborted(status.message()) } else { status };
    Failure::call(write.describe())(status)
}

/// Finds out whether a secret without a fingerprint has the data of the file, and fills in data
/// that compares accordingly. Managers never return a secret's data, but they accept an update only
/// if its data is unchanged.
async fn compare_secret(
    connection: &Connection,
    secret: &mut Secret,
    of_file: &[SecretSpec],
) -> Result<(), Failure> {
    let stored = StoredPayload::from(secret.clone());
    let is_named = |spec: &&SecretSpec| {
        spec.annotations.as_ref().is_some_and(|named| named.name == file_name_of(&stored.payload))
    };
    let is_known =
        stored.payload.driver.is_some() || stored.payload.labels.contains_key(FINGERPRINT_LABEL);
    let Some(wanted) = of_file.iter().find(is_named).filter(|_| !is_known) else { return Ok(()) };

    let data = match payloads::update(
        connection,
        &stored,
        stored.payload.labels.clone(),
        wanted.data.clone(),
    )
    .await
    {
        Ok(meta) => {
            secret.meta = meta;
            wanted.data.clone()
        }
        Err(status) if status.code() == Code::InvalidArgument => {
            [&wanted.data[..], b" differs"].concat().into()
        }
        Err(status) => {
            return Err(Failure::call(format!("compare secret {}", stored.payload.name))(status));
        }
    };

    secret.spec.get_or_insert_default().data = data;
    Ok(())
}
