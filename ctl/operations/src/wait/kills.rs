//! Warns of tasks that were killed while a command waited, because they did not stop in time.

use std::collections::BTreeSet;

use skep_ctl_base::{connect::Connection, errors::one_line};
use skep_objects::{
    task::{is_on_worker, stop_time::kill_error},
    volumes::service_name,
};
use skep_proto::swarmkit::{Task, WatchMessage, object::Object, select_by::By};
use tokio::time::timeout;
use tonic::Streaming;

use super::follow::{TOGETHER, entry, watch};

/// Follows tasks whose services are about to be removed. Such a task is deleted when it has ended,
/// so only a watch shows how.
pub struct KillWatch {
    stream: Streaming<WatchMessage>,
    /// The tasks that have not been seen to end.
    task_ids: BTreeSet<String>,
}

impl KillWatch {
    /// Returns `None` if none of the tasks runs, or they cannot be watched.
    pub async fn open(connection: &Connection, tasks: &[Task]) -> Option<KillWatch> {
        let running = || tasks.iter().filter(|task| is_on_worker(task));
        let service_ids = BTreeSet::from_iter(running().map(|task| task.service_id.clone()));
        if service_ids.is_empty() {
            return None;
        }
        let entries = service_ids.into_iter().map(|id| entry("task", Some(By::ServiceId(id))));
        let stream = timeout(connection.timeout(), watch(connection, entries.collect())).await;
        let task_ids = running().map(|task| task.id.clone()).collect();
        Some(KillWatch { stream: stream.ok()?.ok()?, task_ids })
    }

    /// Returns a warning for each service with a killed task. Call it when the tasks have ended.
    pub async fn warnings(mut self) -> BTreeSet<String> {
        let mut warnings = BTreeSet::new();
        while !self.task_ids.is_empty()
            && let Ok(Ok(Some(message))) = timeout(TOGETHER, self.stream.message()).await
        {
            for object in message.events.into_iter().filter_map(|event| event.object?.object) {
                if let Object::Task(task) = object
                    && !is_on_worker(&task)
                    && self.task_ids.remove(&task.id)
                {
                    warnings.extend(kill_warning(&task));
                }
            }
        }
        warnings
    }
}

/// Returns the warning for a task that was killed after its grace period.
pub fn kill_warning(task: &Task) -> Option<String> {
    let status = task.status.as_ref()?;
    let error = kill_error(task, status).filter(|error| *error == status.err)?;
    Some(one_line(&format!(
        "a task of {} was {error}, so it may not have saved its data; handle its stop signal, or \
         give it a longer grace period",
        service_name(task)
    )))
}
