//! Waits until the stopped tasks run again. A move whose tasks do not start is undone, but only if
//! no container has run on the target: that one may have acknowledged writes.

use std::{collections::BTreeSet, time::Duration};

use skep_objects::{
    backups::data_names::is_volume,
    names,
    task::{
        containers::{is_running, service, tasks_of},
        ended_by_itself, id, is_of_job, is_wanted, state, status_error,
    },
    volumes::{mounts_any, must_stop, of_task},
};
use skep_placement::{pinned_data::is_wrong, pins};
use skep_proto::{
    ids::TaskId,
    skep::{VolumeOperation, volume_operation::Kind},
    sticky::required_node,
    swarmkit::{Task, TaskState},
};
use skep_records::ReadResult as _;
use skep_store::{Tables, Tx};
use tokio::time::{Instant, sleep};

use super::{
    steps::{IDLE_INTERVAL, POLL_INTERVAL, Runner},
    tasks_on, transitions,
};
use crate::{
    error::{Result, refuse},
    runner::Steps as _,
};

/// How long all tasks must keep running for the start to succeed. This equals the default monitor
/// time of an update.
const MONITOR_TIME: Duration = Duration::from_secs(5);
/// How long a task may wait to be assigned to a node.
const PENDING_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a task may take to pass its health check.
const START_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// How long crashes are tolerated during the start. A task may exit because it needs another one
/// that is still starting.
const CRASH_TIMEOUT: Duration = Duration::from_secs(60);
/// The engine's words for a container that has not run.
const NOT_STARTED: &str = "starting container failed";

/// A task that keeps the operation from being done.
struct Obstacle {
    text: String,
    timeout: Duration,
}

impl Runner {
    /// Waits for the tasks to start on the target. `is_resumed` means that tasks may have started
    /// and ended unobserved.
    pub(super) async fn await_start(&mut self, is_resumed: bool) -> Result<()> {
        let (since, mut running_since) = (Instant::now(), None);
        // The tasks that the target may have run. They are remembered, because ended ones can be
        // deleted.
        let mut allowed = BTreeSet::new();
        loop {
            note_allowed(&self.volumes.store.view(), &self.operation, &mut allowed);
            let obstacle = obstacle(&self.volumes.store.view(), &self.operation);
            match (obstacle, running_since) {
                (Some(Obstacle { text, timeout }), _) if since.elapsed() >= timeout => {
                    if self.operation.kind() == Kind::Move && !is_resumed {
                        self.write(|tx, operation| undo_if_unused(tx, operation, allowed)).await?;
                    }
                    return refuse(text);
                }
                (Some(_), _) => running_since = None,
                (None, None) => {
                    running_since = Some(Instant::now());
                    self.write(|tx, operation| Ok(operation.restarted_at.replace(tx.now())))
                        .await?;
                }
                (None, Some(at))
                    if at.elapsed() >= MONITOR_TIME
                        || !has_tasks(&self.volumes.store.view(), &self.operation) =>
                {
                    return Ok(());
                }
                (None, Some(_)) => {}
            }
            sleep(if running_since.is_some() { IDLE_INTERVAL } else { POLL_INTERVAL }).await;
        }
    }
}

fn has_tasks(tables: &Tables, operation: &VolumeOperation) -> bool {
    new_tasks(tables, operation).next().is_some()
}

/// Returns the tasks on the target that have changed since the volumes were unlocked.
fn new_tasks<'t>(
    tables: &'t Tables,
    operation: &'t VolumeOperation,
) -> impl Iterator<Item = &'t Task> {
    let is_new = |task: &&Task| {
        task.meta
            .and_then(|meta| meta.version)
            .is_none_or(|version| version.index > operation.since_version)
    };
    tasks_on(tables, &operation.volumes, &operation.to_node_id)
        .filter(is_new)
        .filter(|task| !must_stop(task))
}

fn note_allowed(tables: &Tables, operation: &VolumeOperation, allowed: &mut BTreeSet<String>) {
    for task in new_tasks(tables, operation) {
        if could_not_start(task) {
            allowed.remove(&task.id);
        } else if task.desired_state() > TaskState::Ready {
            allowed.insert(task.id.clone());
        }
    }
}

fn could_not_start(task: &Task) -> bool {
    ended_by_itself(task)
        && (state(task) == TaskState::Rejected as i32
            || status_error(task).starts_with(NOT_STARTED))
}

/// Returns what keeps the tasks from counting as started. Of several obstacles, returns the one
/// with the shortest timeout.
fn obstacle(tables: &Tables, operation: &VolumeOperation) -> Option<Obstacle> {
    let host = &operation.to_hostname;
    let mut volumes = operation.volumes.iter().filter(|name| is_volume(name));
    if !volumes.all(|name| pins::is_pinned_on(tables, name, &operation.to_node_id)) {
        return Some(Obstacle {
            text: format!("its tasks did not start on {host}"),
            timeout: Duration::ZERO,
        });
    }
    let lacks_data = |name: &String| {
        pins::get(tables, name, &operation.node_id)
            .unreadable_as_absent()
            .as_ref()
            .is_some_and(is_wrong)
    };
    // After a failed restore, the tasks wait as before, and the next attempt must not.
    if operation.kind() == Kind::Job && operation.volumes.iter().any(lacks_data) {
        return None;
    }
    // An import cannot start a task that also needs the data of another volume, such as a dump.
    let awaits_other_data = |task: &Task| {
        let mut others =
            of_task(task).into_iter().filter(|volume| !operation.concerns(&volume.name));
        operation.kind() == Kind::Import && others.any(|volume| lacks_data(&volume.name))
    };
    let services = operation.service_names.iter().filter_map(|name| service(tables, name));
    let tasks = services.flat_map(|service| tasks_of(tables, service)).filter(|task| {
        is_wanted(task)
            && !awaits_other_data(task)
            && mounts_any(task, &operation.volumes)
            && required_node(task).is_some_and(|node| node.as_str() == operation.to_node_id)
    });
    let (running, waiting): (Vec<_>, Vec<_>) = tasks.partition(|task| is_running(task));
    let has_recovered = |task: &Task| {
        running.iter().any(|other| (&other.service_id, other.slot) == (&task.service_id, task.slot))
    };
    let failed = new_tasks(tables, operation)
        .filter(|task| ended_by_itself(task) && !is_of_job(task) && !has_recovered(task));
    let obstacles = failed.chain(waiting).map(|task| {
        let (what, timeout) = match task {
            _ if could_not_start(task) && operation.kind() == Kind::Move => {
                ("cannot start", Duration::ZERO)
            }
            _ if ended_by_itself(task) => ("exits", CRASH_TIMEOUT),
            _ if state(task) <= TaskState::Pending as i32 => ("is not scheduled", PENDING_TIMEOUT),
            _ => ("does not become healthy", START_TIMEOUT),
        };
        let why = if status_error(task).is_empty() {
            String::new()
        } else {
            format!(" ({:.500})", status_error(task))
        };
        Obstacle { text: format!("{} {what} on {host}{why}", names::task(task)), timeout }
    });
    obstacles.min_by_key(|obstacle| obstacle.timeout)
}

fn undo_if_unused(
    tx: &mut Tx,
    operation: &VolumeOperation,
    mut allowed: BTreeSet<String>,
) -> Result<()> {
    note_allowed(tx, operation, &mut allowed);
    if !allowed.is_empty() {
        return Ok(());
    }
    let ids: Vec<TaskId> = new_tasks(tx, operation).filter_map(id).collect();
    transitions::replace_tasks(tx, &ids, &operation.purpose())?;
    transitions::move_pins(tx, operation, &operation.to_node_id, &operation.node_id)
}
