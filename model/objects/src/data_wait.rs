//! The status of tasks that get no node because of their data.

use skep_proto::swarmkit::Task;

/// The beginning of the status of a task whose slot or volume has an unreadable record.
pub const NODE_UNKNOWN: &str = "the node that has its data is unknown";
/// The beginning of the status of a task that waits for its volume for another reason.
pub const WAITING: &str = "waiting for its volume";
/// The beginning of the status of a task that waits for the source of a bind mount.
pub const WAITING_FOR_PATH: &str = "waiting for its host path";
/// The beginning of the status of a task whose data group has no single node.
pub const WAITING_FOR_GROUP: &str = "waiting for its data group";

/// Whether the status of the task says that it waits for its data.
pub fn is_waiting(task: &Task) -> bool {
    let error = task.status.as_ref().map_or("", |status| &status.err);
    [NODE_UNKNOWN, WAITING, WAITING_FOR_PATH, WAITING_FOR_GROUP]
        .iter()
        .any(|cause| error.starts_with(cause))
}
