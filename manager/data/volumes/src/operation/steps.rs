//! Takes one operation from its stored phase to its end.

use std::time::Duration;

use rand::rngs::StdRng;
use skep_input::duration::duration_text;
use skep_objects::{
    service::is_being_updated,
    task::{is_alive, is_of_job, is_on_lost_node, is_on_worker},
    volumes::service_name,
};
use skep_placement::pins;
use skep_proto::{
    skep::{
        VolumeOperation,
        volume_operation::{Kind, Phase},
    },
    swarmkit::{Service, update_status::UpdateState},
};
use skep_records::claims::Work;
use skep_store::{Store, Tables, Tx};
use tokio::time::{Instant, sleep, timeout};
use tracing::info;

use super::{job, kills, tasks_on, transitions};
use crate::{
    Volumes,
    error::{Result, VolumeError, refuse},
    runner::{Interruptions, Steps},
};

/// The interval between looks at the store while tasks stop or start.
pub const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The interval at all other times.
pub const IDLE_INTERVAL: Duration = Duration::from_millis(500);
/// How long an operation waits for an update or a job on its volumes.
const BUSY_TIMEOUT: Duration = Duration::from_secs(30 * 60);
/// The maximum number of attempts at the copy under one leader.
const COPIES_MAX: u32 = 3;
const MAX_DOWNTIME_DEFAULT: Duration = Duration::from_secs(15 * 60);

pub struct Runner {
    pub volumes: Volumes,
    /// The operation as it was last written to the store.
    pub operation: VolumeOperation,
    pub rng: StdRng,
    /// The number of attempts at the copy so far.
    pub copies: u32,
    /// The volume or host path whose copy has ended a snapshot. It is stored with the failure.
    pub failed_name: String,
    /// The interruptions since the copy last began.
    pub interruptions: Interruptions,
}

impl Steps for Runner {
    type Run = VolumeOperation;

    fn state(&mut self) -> (&Store, &mut VolumeOperation, &mut Interruptions) {
        (&self.volumes.store, &mut self.operation, &mut self.interruptions)
    }

    fn subject(&self) -> String {
        self.operation.volumes.join(", ")
    }

    fn is_cancelled(operation: &VolumeOperation) -> bool {
        operation.is_cancelled
    }

    async fn steps(&mut self) -> Result<()> {
        // A new leader must see how the tasks have ended before it lets them start again.
        if self.operation.phase() == Phase::Stopping
            && matches!(self.operation.kind(), Kind::Move | Kind::Snapshot)
        {
            self.await_stop().await?;
        }
        self.reset().await?;

        let is_resumed = self.operation.phase() == Phase::Starting;
        if !is_resumed {
            match self.operation.kind() {
                Kind::Move | Kind::Snapshot => self.copy().await?,
                Kind::Import => self.import().await?,
                Kind::Job => self.run_job().await?,
            }
            self.advance(transitions::start).await?;
        }
        self.await_start(is_resumed).await
    }

    /// Lets the tasks run during the backoff.
    async fn retry(&mut self, message: String) -> Result<bool> {
        if self.copies >= COPIES_MAX {
            return Ok(false);
        }
        self.reset().await?;
        self.show(&message).await.map(|()| true)
    }

    async fn end(&mut self, result: Result<()>) -> Result<()> {
        if result.is_err() && self.operation.kind() == Kind::Job {
            self.stop_job().await?;
        }

        let failed_name = self.failed_name.clone();
        self.write(|tx, operation| {
            let Err(mut error) = result else {
                return transitions::unlock(tx, operation, Phase::Done);
            };
            // A kill matters more than a cancellation or a timeout that has come after it.
            if let Some(kills) = kills::find(tx, operation) {
                operation.killed_service_names = kills.service_names;
                error = VolumeError::Refused(kills.message);
            } else {
                operation.failed_name = failed_name;
            }

            let message = format!("{error}{}", whereabouts(tx, operation));
            job::fail_waiting_tasks(tx, operation, &message)?;
            transitions::await_whole_import(tx, operation)?;
            let phase =
                if error == VolumeError::Cancelled { Phase::Cancelled } else { Phase::Failed };
            transitions::unlock(tx, operation, phase)?;
            operation.message = message;
            Ok(())
        })
        .await?;

        let VolumeOperation { volumes, message, .. } = &self.operation;
        let (kind, phase) = (self.operation.kind(), self.operation.phase());
        info!(
            kind = kind.word(),
            ?volumes,
            result = phase.word(),
            reason = message,
            "a volume operation has ended"
        );

        if (kind, phase) != (Kind::Snapshot, Phase::Done) {
            self.discard().await;
        }
        Ok(())
    }
}

impl Runner {
    pub fn new(volumes: Volumes, operation: VolumeOperation, rng: StdRng) -> Runner {
        let (copies, failed_name, interruptions) = Default::default();
        Runner { volumes, operation, rng, copies, failed_name, interruptions }
    }

    /// Returns an interrupted copy to its first phase, so that the tasks run until it is retried.
    pub async fn reset(&mut self) -> Result<()> {
        self.write(|tx, operation| match (operation.kind(), operation.phase()) {
            (Kind::Move | Kind::Snapshot, Phase::Copying | Phase::Stopping | Phase::Stopped) => {
                transitions::unlock(tx, operation, Phase::Preparing)
            }
            _ => Ok(()),
        })
        .await
    }

    /// Goes to the next phase. If other work blocks the first one, it shows why, and returns false
    /// after a pause.
    pub async fn advance(
        &mut self,
        transition: fn(&mut Tx, &mut VolumeOperation) -> Result<()>,
    ) -> Result<bool> {
        let has_advanced = self
            .write(|tx, operation| {
                if operation.is_cancelled {
                    return Err(VolumeError::Cancelled);
                }
                let work = Work::of_operation(operation);
                if !work.has_started
                    && let Some(why) = work.blocker(tx, tx.now().seconds)
                {
                    operation.message = format!("waiting: {why}");
                    return Ok(false);
                }
                transition(tx, operation).map(|()| true)
            })
            .await?;
        if !has_advanced {
            self.interruptions.reset();
            sleep(IDLE_INTERVAL).await;
        }
        Ok(has_advanced)
    }

    /// Locks the volumes when no job and no update is in the way, and waits until no task runs.
    pub async fn stop_tasks(&mut self) -> Result<()> {
        let mut since = Instant::now();
        while self.operation.phase() < Phase::Stopping {
            // The checks below would fail for a machine that is restarting.
            while !self.advance(|_, _| Ok(())).await? {
                since = Instant::now();
            }
            let obstacle = obstacle(&self.volumes.store.view(), &self.operation);
            match obstacle {
                Some(what) if since.elapsed() >= BUSY_TIMEOUT => {
                    return refuse(format!("{what} has not ended"));
                }
                Some(what) => {
                    self.show(&format!("waiting for {what}")).await?;
                    sleep(IDLE_INTERVAL).await;
                }
                None => {
                    self.check_kills()?;
                    self.volumes.check_store(&self.operation).await?;
                    self.advance(transitions::stop).await?;
                }
            }
        }
        if self.operation.phase() == Phase::Stopping {
            self.await_stop().await?;
            self.advance(transitions::stopped).await?;
        }
        Ok(())
    }

    /// Waits until no task runs, and fails if one had to be killed.
    async fn await_stop(&mut self) -> Result<()> {
        self.deadline().await?.limit(self.until_stopped()).await?;
        self.check_kills()
    }

    fn check_kills(&self) -> Result<()> {
        kills::find(&self.volumes.store.view(), &self.operation)
            .map_or(Ok(()), |kills| refuse(kills.message))
    }

    pub async fn until_stopped(&self) -> Result<()> {
        let VolumeOperation { volumes, node_id, hostname, .. } = &self.operation;
        loop {
            let view = self.volumes.store.view();
            match tasks_on(&view, volumes, node_id).find(|task| is_on_worker(task)) {
                Some(task) if is_on_lost_node(&view, task) => {
                    return Err(VolumeError::Interrupted(format!("node {hostname} is down")));
                }
                Some(_) => {}
                None => return Ok(()),
            }
            drop(view);
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the deadline for the allowed downtime. It counts from the stored stop time, so that
    /// a change of leader does not extend it.
    pub async fn deadline(&mut self) -> Result<Deadline> {
        self.write(|tx, operation| {
            let allowed = operation
                .max_downtime
                .and_then(|limit| limit.try_into().ok())
                .unwrap_or(MAX_DOWNTIME_DEFAULT);
            let passed =
                tx.now().seconds.saturating_sub(operation.stopped_at.unwrap_or_default().seconds);
            Ok(Deadline {
                allowed,
                left: allowed.saturating_sub(Duration::from_secs(passed.try_into().unwrap_or(0))),
            })
        })
        .await
    }

    pub async fn show(&mut self, message: &str) -> Result<()> {
        self.set(|operation| message.clone_into(&mut operation.message)).await
    }
}

pub struct Deadline {
    allowed: Duration,
    left: Duration,
}

impl Deadline {
    pub async fn limit<T>(self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let exceeded = |_| {
            refuse(format!(
                "it needs more than the allowed downtime of {}",
                duration_text(self.allowed)
            ))
        };
        timeout(self.left, work).await.unwrap_or_else(exceeded)
    }
}

/// Describes a job or an update that is using the volumes, and that will end by itself.
fn obstacle(tables: &Tables, operation: &VolumeOperation) -> Option<String> {
    let mut tasks = tasks_on(tables, &operation.volumes, &operation.node_id)
        .filter(|task| is_alive(task) && is_on_worker(task));
    tasks.find_map(|task| {
        if is_of_job(task) {
            return Some(format!("job {}", service_name(task)));
        }
        let service = tables
            .get_text::<Service>(&task.service_id)
            .filter(|service| is_being_updated(service))?;
        let is_running = matches!(
            service.update_status.as_ref()?.state(),
            UpdateState::Updating | UpdateState::RollbackStarted
        );
        is_running.then(|| format!("the update of {}", service_name(task)))
    })
}

/// Describes the state and the location of the data after a failure, for the error message.
fn whereabouts(tables: &Tables, operation: &VolumeOperation) -> String {
    let is_on_source = |name: &String| pins::is_pinned_on(tables, name, &operation.node_id);
    match (operation.kind(), operation.phase()) {
        (Kind::Move, _) if operation.volumes.iter().all(is_on_source) => {
            format!("; the data and its tasks stay on {}", operation.hostname)
        }
        (Kind::Move, _) => format!(
            "; the data is on {} now, and may have changed there; 'skep volume move --replace' brings it back",
            operation.to_hostname
        ),
        (Kind::Import, Phase::Starting) => "; the volume has the imported data".to_owned(),
        (Kind::Import, Phase::Stopped)
            if !operation.changes_node() && operation.volumes.len() > 1 =>
        {
            "; some volumes may have the new data, so their tasks wait for another restore"
                .to_owned()
        }
        (Kind::Import, Phase::Stopped) if !operation.changes_node() => {
            "; the volume has either all of the old data or all of the new".to_owned()
        }
        (Kind::Import, _) => "; the volume is unchanged".to_owned(),
        (Kind::Snapshot | Kind::Job, _) => String::new(),
    }
}
