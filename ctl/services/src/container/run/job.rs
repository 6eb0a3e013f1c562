//! The job of one `skep run`. The leader keeps it only while this command waits for its task.

use std::time::Duration;

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    objects::Stored as _,
    wait::{Progress, Stop, Wait},
};
use skep_ctl_operations::deployment::request_parts;
use skep_objects::task::{has_ended, is_wanted, state, status_error};
use skep_proto::{
    skep::{
        CreateOneOffRequest, DeploymentRequest, OneOffOptions, StartOneOffRequest,
        WaitOneOffRequest,
    },
    swarmkit::{Service, Task, TaskState},
};
use tokio::time::{Instant, timeout};
use tonic::Code;

/// A check of the volumes or a pull of the image is mentioned if it takes longer.
const SLOW_START: Duration = Duration::from_secs(5);
/// The lease covers a removal that fails, so the command does not wait long for it.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(5);

/// The service or revision from which the task of `skep run` is built.
pub struct Origin {
    /// The service. With a `revision`, it has the spec of that revision, and no ID.
    pub service: Service,
    /// The deployment of a revision that the service does not have yet. It is not carried out.
    pub revision: Option<DeploymentRequest>,
}

/// A job that the leader has created.
pub struct Job<'c> {
    pub connection: &'c Connection,
    id: String,
}

/// Whether the task has ended, or the swarm has given it up.
pub fn is_over(task: &Task) -> bool {
    has_ended(task) || !is_wanted(task)
}

/// Whether the command was started and has exited. An engine also reports an exit code for a
/// container that it could not start.
pub fn has_run(task: &Task) -> bool {
    task.status.as_ref().is_some_and(|status| {
        status.state() == TaskState::Complete || status.err.starts_with("task: non-zero exit")
    })
}

impl<'c> Job<'c> {
    pub async fn create(
        connection: &'c Connection,
        origin: &Origin,
        options: OneOffOptions,
    ) -> Result<Job<'c>, Failure> {
        let request = CreateOneOffRequest {
            service_id: origin.service.id.clone(),
            key: format!("{:08x}", rand::random::<u32>()),
            options: Some(options),
        };
        let of_revision = |revision: &DeploymentRequest| DeploymentRequest {
            one_off: Some(request.clone()),
            ..revision.clone()
        };
        let of_revision = origin.revision.as_ref().map(of_revision);

        let create = async || {
            let (mut client, name) = (connection.deployments(), origin.service.name());
            let reply = match &of_revision {
                Some(revision) => {
                    client.create_one_off_of_release(request_parts(connection, revision)).await
                }
                None => client.create_one_off(connection.request(request.clone())).await,
            };
            match reply {
                Ok(reply) => Ok(reply.into_inner().job_id),
                Err(status) if status.code() != Code::Unimplemented => {
                    Err(Failure::call(format!("run {name}"))(status))
                }
                Err(_) if of_revision.is_some() => Err(Failure::Invalid(one_line(&format!(
                    "the leader cannot run the revision of this folder; upgrade it, or name the service {name} to use the deployed revision"
                )))),
                Err(_) => Err(Failure::Invalid(
                    "a stock leader cannot run one-off tasks; finish the takeover".into(),
                )),
            }
        };
        Ok(Job { connection, id: Wait::new(None, false).retry(create).await? })
    }

    /// Waits until the task has its container, or is over. Says what it waits for.
    pub async fn prepared(&self) -> Result<Task, Failure> {
        self.wait_until(|task| state(task) >= TaskState::Ready as i32 || is_over(task)).await
    }

    pub async fn start(&self) -> Result<(), Failure> {
        let start = async || {
            let request = self.connection.request(StartOneOffRequest { job_id: self.id.clone() });
            let reply = self.connection.deployments().start_one_off(request).await;
            reply.map(drop).map_err(Failure::call("start the task"))
        };
        Wait::new(None, false).retry(start).await
    }

    /// Waits until the task runs, or is over.
    pub async fn started(&self) -> Result<Task, Failure> {
        self.wait_until(|task| state(task) >= TaskState::Running as i32 || is_over(task)).await
    }

    /// Waits until the task is over.
    pub async fn ended(&self) -> Result<Task, Failure> {
        self.wait_until(is_over).await
    }

    /// Renews the lease. Returns only if that is not possible.
    pub async fn keep(&self) -> Failure {
        loop {
            if let Err(failure) = self.wait_until(|_| false).await {
                return failure;
            }
        }
    }

    /// Removes the job, which stops its task.
    pub async fn remove(&self) {
        let removal = timeout(REMOVE_TIMEOUT, Service::remove(self.connection, &self.id, false));
        let is_gone = |status: tonic::Status| status.code() == Code::NotFound;
        if !removal.await.is_ok_and(|removed| removed.err().is_none_or(is_gone)) {
            eprintln!("Warning: the task was not removed; the leader does that in about 30 s");
        }
    }

    async fn wait_until(&self, is_done: impl Fn(&Task) -> bool) -> Result<Task, Failure> {
        let (mut version, began) = (0, Instant::now());
        let poll = async || {
            let request = WaitOneOffRequest { job_id: self.id.clone(), version };
            let reply =
                self.connection.deployments().wait_one_off(self.connection.request(request)).await;
            let task = match reply {
                Ok(reply) => reply.into_inner().task,
                Err(status) if status.code() == Code::NotFound => {
                    return Err(Failure::Invalid(
                        "the task was removed: with its stack, by somebody else, or because the leader has not heard from this command for 30 s"
                            .into(),
                    ));
                }
                Err(status) => return Err(Failure::call("follow the task")(status)),
            };
            let Some(task) = task else { return Ok(Progress::Streaming) };
            version = task.meta.and_then(|meta| meta.version).unwrap_or_default().index;

            let error = status_error(&task);
            let is_slow = began.elapsed() >= SLOW_START;
            Ok(if is_done(&task) {
                Progress::Done(task)
            } else if state(&task) >= TaskState::Ready as i32 {
                Progress::Streaming
            } else if error.starts_with("no suitable node") || !error.is_empty() && is_slow {
                Progress::Running(format!("Waiting for a node: {}", one_line(error)))
            } else if is_slow {
                Progress::Running("Waiting for the node to prepare the task".into())
            } else {
                Progress::Streaming
            })
        };

        Wait::new(None, false).poll(poll).await.map_err(|stop| match stop {
            Stop::Failed(failure) => failure,
            Stop::Interrupted | Stop::TimedOut(_) => Failure::Paused("interrupted".into()),
        })
    }
}
