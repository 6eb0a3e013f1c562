//! Stops the containers of tasks, so that each gets its signal once and then its whole grace
//! period.

mod run;
#[cfg(test)]
pub(crate) mod tests;

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
    time::Duration,
};

use parking_lot::Mutex;
use serde_json::json;
use skep_docker_client::{Engine, TASK_LABEL, optional};
use skep_objects::task::stop_time::KILL_TIMEOUT;
use skep_proto::skep::StoppedStray;
use tokio::time::timeout;
use tonic::Status;
use tracing::warn;

use crate::containers::checked_id;

pub use self::run::Run;

/// A stray that has run for less than this is killed. It has nothing to save, and may have no
/// handler for its signal yet, which would then be lost.
const STRAY_AGE_MIN: Duration = Duration::from_secs(3);

/// How a stray is stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StrayStop {
    /// With its signal and this grace period, unless it has just started.
    Within(Duration),
    /// At once, because its successor has the data.
    Kill,
}

/// The stops on one engine. Cheap to clone.
#[derive(Clone)]
pub struct Stops {
    docker: Engine,
    /// The lock of each task that is being stopped, by its ID.
    locks: Arc<Mutex<HashMap<String, Weak<tokio::sync::Mutex<()>>>>>,
}

impl Stops {
    pub fn new(engine: Engine) -> Stops {
        Stops { docker: engine, locks: Arc::default() }
    }

    /// Stops the container of a task that its engine still runs. Refuses if the engine might send
    /// the signal too.
    pub async fn stop_directly(
        &self,
        task_id: &str,
        id: String,
        grace_period: Duration,
    ) -> Result<(), Status> {
        self.exclusively(task_id, move |stops| async move {
            let Some(run) = stops.running(&id).await? else { return Ok(()) };
            // A holder ignores a second signal.
            if run.is_holder() || !run.can_turn_unhealthy_within(grace_period) {
                return stops.signal_once(&run, grace_period).await;
            }
            if stops.await_signalled(&run, grace_period).await? {
                return Ok(());
            }
            // The engine is about to send the signal. Told to stop the task, it would send two.
            if run.is_unhealthy() {
                return stops.act(&id, "wait", grace_period.saturating_add(KILL_TIMEOUT)).await;
            }
            Err(Status::failed_precondition("it may turn unhealthy while it stops"))
        })
        .await
    }

    /// Stops a container with its own signal, and kills it after the grace period.
    pub async fn stop(&self, id: &str, grace_period: Duration) -> Result<(), Status> {
        match self.running(id).await? {
            Some(run) => self.signal_once(&run, grace_period).await,
            None => Ok(()),
        }
    }

    /// Stops all containers of a task that should have none running.
    pub async fn stop_stray(&self, task_id: &str, how: StrayStop) -> Result<StoppedStray, Status> {
        let filters = json!({ "label": [format!("{TASK_LABEL}={task_id}")] });
        self.exclusively(task_id, move |stops| async move {
            let mut stopped = StoppedStray::default();
            // A holder stops its real container, and may create one until then.
            for is_real in [false, true] {
                let listed = stops.docker.containers(&filters).await.map_err(unknown)?;
                for container in listed.iter().filter(|container| container.is_real() == is_real) {
                    let Some(run) = stops.running(&container.id).await? else { continue };
                    warn!(
                        container = container.name(),
                        "stopping a container whose task has ended"
                    );
                    if !is_real {
                        stopped = StoppedStray { was_running: true, was_restarted: run.is_rerun() };
                    }
                    stops.end_stray(&run, is_real, how).await?;
                }
                if !listed.iter().any(|container| container.is_holder() || container.is_real()) {
                    break;
                }
            }
            Ok(stopped)
        })
        .await
    }

    async fn end_stray(&self, run: &Run, is_real: bool, how: StrayStop) -> Result<(), Status> {
        // The first run of a real container is that of its task.
        let is_new = run.age() < STRAY_AGE_MIN && (!is_real || run.is_rerun());
        match how {
            StrayStop::Within(grace_period) if !is_new => {
                self.signal_once(run, run.stop_timeout().unwrap_or(grace_period)).await
            }
            _ => self.act(&run.id, "kill", KILL_TIMEOUT).await,
        }
    }

    /// Inspects a container, unless it has stopped. The engine answers only after a start that is
    /// in progress, as in a `docker restart`. Its list of containers does not wait for that.
    pub async fn running(&self, id: &str) -> Result<Option<Run>, Status> {
        Ok(optional(self.docker.container(checked_id(id)?).await)
            .map_err(unknown)?
            .and_then(Run::of))
    }

    async fn signal_once(&self, run: &Run, grace_period: Duration) -> Result<(), Status> {
        if self.await_signalled(run, grace_period).await? {
            return Ok(());
        }
        let action = format!("stop?t={}", grace_period.as_secs());
        self.act(&run.id, &action, grace_period.saturating_add(KILL_TIMEOUT)).await
    }

    /// If the container already has its signal, gives it the rest of its grace period, and returns
    /// true when it has ended.
    async fn await_signalled(&self, run: &Run, grace_period: Duration) -> Result<bool, Status> {
        let filters = json!({ "container": [&run.id], "event": ["kill"] });
        let signals = self.docker.past_events(&filters).await.unwrap_or_default();
        let Some(left) = run.time_left_to_stop(&signals, grace_period) else { return Ok(false) };
        match timeout(left, self.act(&run.id, "wait", Duration::MAX)).await {
            Ok(ended) => ended?,
            Err(_) => self.act(&run.id, "kill", KILL_TIMEOUT).await?,
        }
        Ok(true)
    }

    async fn act(&self, id: &str, action: &str, limit: Duration) -> Result<(), Status> {
        match self.docker.within(limit).act(id, action).await {
            Err(error) if error.status().is_server_error() => Err(unknown(error)),
            // The other errors say that the container has stopped or is gone.
            _ => Ok(()),
        }
    }

    /// Runs a stop after the earlier ones of the same task. It continues if the caller goes away,
    /// because some engines do not kill a container then.
    async fn exclusively<
        T: Send + 'static,
        F: Future<Output = Result<T, Status>> + Send + 'static,
    >(
        &self,
        task_id: &str,
        stop: impl FnOnce(Stops) -> F,
    ) -> Result<T, Status> {
        let lock = {
            let mut locks = self.locks.lock();
            locks.retain(|_, lock| lock.strong_count() > 0);
            let lock = locks.get(task_id).and_then(Weak::upgrade).unwrap_or_default();
            locks.insert(task_id.to_owned(), Arc::downgrade(&lock));
            lock
        };
        let (guard, stop) = (lock.lock_owned().await, stop(self.clone()));
        let stopping = tokio::spawn(async move {
            let _guard = guard;
            stop.await
        });
        stopping.await.map_err(unknown)?
    }
}

/// The code `Unavailable` tells the leader that the container may have got its signal.
fn unknown(error: impl ToString) -> Status {
    Status::unavailable(error.to_string())
}
