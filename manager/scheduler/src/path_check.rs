//! Before a task with host paths gets a node, the leader finds out which node has them. The
//! scheduler proposes a node in a label of the task, and finds the answer there.
//!
//! A node without `skepd` cannot be asked, so it gets the task on trial. Nothing keeps the task's
//! slot on that node until the engine has accepted the paths.

use skep_objects::{
    data_wait::WAITING_FOR_PATH,
    host_paths::{self, HostPath, had_paths},
    node::is_ours,
    task::label,
};
use skep_proto::{
    ids::NodeId,
    prost_types::Timestamp,
    sticky::pin,
    swarmkit::{Node, Service, Task},
};
use skep_resources::data_groups::Members;
use skep_store::Tables;

/// Its value is `NODE` in a request, and `NODE SECONDS RESULT` in an answer. An assigned task keeps
/// only the result [`UNCHECKED`], until its data is recorded.
const LABEL: &str = "skep.path-check";
const CHECKED: &str = "checked";
const UNCHECKED: &str = "unchecked";
/// Follows [`WAITING_FOR_PATH`] until the leader has looked at the request.
const BEING_CHECKED: &str = "s, which are being checked";
/// Longer than the check of volumes, which follows this one.
const VALID_SECONDS: u64 = 60;

/// The paths that decide the node of a task. The first task of a data group decides for all.
pub fn paths(tables: &Tables, service: &Service, task: &Task) -> Vec<HostPath> {
    let Some(spec) = &service.spec else { return Vec::new() };
    let of_task = host_paths::of_task(spec, task.spec.as_deref());
    match Members::of(tables, spec).filter(|members| members.node(tables) == Ok(None)) {
        Some(members) => host_paths::merged(of_task.into_iter().chain(members.host_paths())),
        None => of_task,
    }
}

/// The node in the request or the answer of a task that has none yet.
pub fn node(task: &Task) -> Option<NodeId> {
    label(task, LABEL).filter(|value| *value != UNCHECKED)?.split(' ').next()?.parse().ok()
}

/// Whether the leader has not looked at the task's request yet.
pub fn is_requested(task: &Task) -> bool {
    error(task).strip_prefix(WAITING_FOR_PATH) == Some(BEING_CHECKED)
}

/// Whether the task has a request without an answer.
pub fn is_waiting(task: &Task) -> bool {
    error(task).starts_with(WAITING_FOR_PATH) && node(task).is_some()
}

/// Lets the task have this node and no other. The scheduler then looks at it again.
pub fn answer(task: &mut Task, node: NodeId, is_checked: bool, now: Timestamp) {
    let result = if is_checked { CHECKED } else { UNCHECKED };
    set_label(task, Some(format!("{node} {} {result}", now.seconds)));
    if task.node_id.is_empty() {
        pin(task, Some(node));
    }
    task.status.get_or_insert_default().err.clear();
}

/// Takes back any answer, and says why. `why` continues "waiting for its host path".
pub fn keep_waiting(task: &mut Task, why: &str) {
    set_label(task, node(task).map(|node| node.to_string()));
    task.status.get_or_insert_default().err = format!("{WAITING_FOR_PATH} {why}");
}

/// Removes the request or the result.
pub fn clear(task: &mut Task) {
    set_label(task, None);
}

/// Whether the task got its node without a check, and its data is not recorded yet.
pub fn is_unchecked(task: &Task) -> bool {
    label(task, LABEL) == Some(UNCHECKED)
}

/// Whether it is still unknown if the task's node has its paths, or known that it has not.
pub fn is_on_trial(task: &Task) -> bool {
    is_unchecked(task) && !had_paths(task)
}

/// A simulated node has every path.
pub(crate) fn is_needed(tables: &Tables, service: &Service, task: &Task, node: NodeId) -> bool {
    !paths(tables, service, task).is_empty()
        && tables.get::<Node>(&node).is_some_and(|node| !is_ours(node.description.as_ref()))
}

pub(crate) fn request(task: &mut Task, node: NodeId) {
    set_label(task, Some(node.to_string()));
    task.status.get_or_insert_default().err = format!("{WAITING_FOR_PATH}{BEING_CHECKED}");
}

pub(crate) fn is_answered(task: &Task, node: NodeId, now: Timestamp) -> bool {
    let seconds = label(task, LABEL).and_then(|value| value.split(' ').nth(1)?.parse::<i64>().ok());
    seconds.is_some_and(|seconds| seconds.abs_diff(now.seconds) <= VALID_SECONDS)
        && self::node(task) == Some(node)
}

pub(crate) fn is_unchecked_on(task: &Task, node: NodeId) -> bool {
    label(task, LABEL).is_some_and(|value| value.ends_with(UNCHECKED))
        && self::node(task) == Some(node)
}

/// Removes the answer from a task that is assigned.
pub(crate) fn finish(task: &mut Task, node: NodeId) {
    let result = is_unchecked_on(task, node).then(|| UNCHECKED.to_owned());
    set_label(task, result);
}

fn error(task: &Task) -> &str {
    task.status.as_ref().map_or("", |status| &status.err)
}

fn set_label(task: &mut Task, value: Option<String>) {
    if let Some(value) = value {
        task.annotations.get_or_insert_default().labels.insert(LABEL.to_owned(), value);
    } else if let Some(annotations) = &mut task.annotations {
        annotations.labels.remove(LABEL);
    }
}
