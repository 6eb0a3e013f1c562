//! Before a task gets the node of a pinned volume, the leader asks that node which data it has. The
//! scheduler requests that in a label of the task, and finds the answer there.
//!
//! The node's last report is not enough: the volume may have been removed since.

use skep_objects::{task::state, volumes::of_task};
use skep_proto::{
    ids::NodeId,
    pairing::partner_id,
    prost_types::Timestamp,
    skep::VolumePin,
    swarmkit::{Node, Task, TaskState},
};
use skep_resources::volumes;
use skep_store::Tables;

/// Its value is `NODE` in a request, and `NODE SECONDS RESULT` in an answer. An assigned task keeps
/// only the result [`SKIPPED`].
const LABEL: &str = "skep.data-check";
const CHECKED: &str = "checked";
const SKIPPED: &str = "skipped";
/// An answer is too old after this time, for example if the node had no room meanwhile.
const VALID_SECONDS: u64 = 5;

/// The pins on this node that the task needs, and whose data the node may be able to identify.
pub fn pins(tables: &Tables, task: &Task, node: NodeId) -> Vec<VolumePin> {
    let has_skepd = || tables.get::<Node>(&node).is_some_and(|node| partner_id(node).is_some());
    let has_id = |pin: &VolumePin| pin.data.as_ref().is_some_and(|data| !data.id.is_empty());
    let volumes = of_task(task).into_iter();
    let pins =
        volumes.filter_map(|volume| volumes::pin(tables, &volume.name, node.as_str()).ok()?);
    pins.filter(|pin| has_id(pin) || has_skepd()).collect()
}

/// The node that the leader must ask for this task.
pub fn requested(task: &Task) -> Option<NodeId> {
    let is_pending = state(task) == TaskState::Pending as i32;
    label(task).filter(|value| is_pending && !value.contains(' '))?.parse().ok()
}

/// Stores that the pins are up to date, or that the node did not answer. The scheduler then looks
/// at the task again.
pub fn answer(task: &mut Task, node: NodeId, has_answered: bool, now: Timestamp) {
    let result = if has_answered { CHECKED } else { SKIPPED };
    set_label(task, Some(format!("{node} {} {result}", now.seconds)));
    task.status.get_or_insert_default().err.clear();
}

/// Whether the task got its node although that did not answer.
pub fn was_skipped(task: &Task) -> bool {
    label(task).is_some_and(|value| value.ends_with(SKIPPED))
}

pub(crate) fn request(task: &mut Task, node: NodeId) {
    set_label(task, Some(node.to_string()));
}

pub(crate) fn is_answered(task: &Task, node: NodeId, now: Timestamp) -> bool {
    let mut words = label(task).unwrap_or_default().split(' ');
    let is_recent = |seconds: i64| seconds.abs_diff(now.seconds) <= VALID_SECONDS;
    words.next() == Some(node.as_str())
        && words.next().and_then(|seconds| seconds.parse().ok()).is_some_and(is_recent)
}

/// Removes the answer from a task that is assigned.
pub(crate) fn finish(task: &mut Task) {
    let result = was_skipped(task).then(|| SKIPPED.to_owned());
    set_label(task, result);
}

fn label(task: &Task) -> Option<&str> {
    task.annotations.as_ref()?.labels.get(LABEL).map(String::as_str)
}

fn set_label(task: &mut Task, value: Option<String>) {
    if let Some(value) = value {
        task.annotations.get_or_insert_default().labels.insert(LABEL.to_owned(), value);
    } else if let Some(annotations) = &mut task.annotations {
        annotations.labels.remove(LABEL);
    }
}
