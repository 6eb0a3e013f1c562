//! Connection draining: before a planned stop, a task is leaving for the drain delay of its
//! service.
//!
//! Its desired state changes at once, so proxies drop it. The dispatcher does not pass that on
//! while the task has the label. A new leader waits the whole delay again, because proxies may have
//! got no answer without one.

use std::time::Duration;

use skep_input::duration::{duration, duration_text};
use skep_objects::{
    node::{is_down_or_removed, is_up_to_date},
    service::{DRAIN_DELAY_MAX, autoscale::replicas},
    settings::ServiceSettings,
    task::{
        containers::{is_running, tasks_of},
        is_wanted, state,
    },
};
use skep_proto::{
    ids::TaskId,
    leaving::{self, DIRECT_STOP_LABEL, LEAVING_LABEL},
    pairing::{DAEMON_LABEL, label},
    swarmkit::{Node, NodeRole, Service, Task, TaskState},
};
use skep_store::{By, StoreError, Tables, Tx};

/// Returns the label that delays the stop of a task, or `None` if the task stops at once.
pub(super) fn label_for(tables: &Tables, task: &Task) -> Option<(String, String)> {
    if !is_wanted(task) || state(task) != TaskState::Running as i32 {
        return None;
    }
    let settings = ServiceSettings::of_service(tables.get_text::<Service>(&task.service_id)?);
    let delay =
        settings.leaving_time().ok()?.filter(|_| !is_down_or_removed(tables, &task.node_id))?;
    Some((LEAVING_LABEL.to_owned(), duration_text(delay)))
}

/// Returns the label for a direct stop, if the task is all that runs of its service, and its node
/// has a daemon. A stock or older program that takes part could send the signal a second time.
pub(super) fn direct_stop_label(tables: &Tables, task: &Task) -> Option<(String, String)> {
    let service = tables.get_text::<Service>(&task.service_id)?;
    let node = tables.get_text::<Node>(&task.node_id)?;
    let daemon = tables.get_text::<Node>(label(node, DAEMON_LABEL)?)?;
    let mut programs = tables.find::<Node>(By::Role(NodeRole::Manager)).chain([daemon]);
    let is_direct = is_wanted(task)
        && is_running(task)
        && node.is_ready()
        && service.spec.as_ref().and_then(replicas).is_some_and(|count| count <= 1)
        && !tasks_of(tables, service).any(|other| other.id != task.id && is_running(other))
        && programs.all(|node| is_up_to_date(node));
    is_direct.then(|| (DIRECT_STOP_LABEL.to_owned(), "true".to_owned()))
}

/// Returns how long the stop of a leaving task is delayed, or `None` if the task is not leaving.
pub(super) fn delay(task: &Task) -> Option<Duration> {
    leaving::delay(task).map(|text| duration(text).unwrap_or_default().min(DRAIN_DELAY_MAX))
}

/// Lets the engine stop the task.
pub(super) fn end(tx: &mut Tx, id: TaskId) -> Result<(), StoreError> {
    if tx.get::<Task>(&id).is_some_and(|task| leaving::is_leaving(task)) {
        tx.modify::<Task>(&id, |task| {
            task.annotations.get_or_insert_default().labels.remove(LEAVING_LABEL);
        })?;
    }
    Ok(())
}
