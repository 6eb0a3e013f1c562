//! How a cluster volume passes from the old task of a slot to the new one.
//!
//! On the same node the new task is prepared first, as usual. Another node gets the volume only
//! after the old task has stopped.

use std::time::Duration;

use skep_objects::{
    task::{is_on_worker, state, successor::predecessor},
    volumes::{
        cluster_volumes::{IN_USE, is_single_node, of_task, sharing, users},
        mounts,
    },
};
use skep_proto::swarmkit::{Task, TaskState, volume_access_mode::Sharing};
use skep_store::Tables;

use super::{
    slot::{Decision, SlotState},
    unix_micros::UnixMicros,
};

/// The scheduler renews the status of a waiting task within this time after a change.
const STATUS_DELAY: Duration =
    skep_scheduler::STATUS_TEXT_INTERVAL.saturating_add(Duration::from_secs(1));

/// Returns whether the task is pending and its status says that a cluster volume is in use. A node
/// would take the task if the volume were free.
pub(super) fn waits_for_release(task: &Task) -> bool {
    state(task) == TaskState::Pending as i32
        && task.status.as_ref().is_some_and(|status| status.err.contains(IN_USE))
}

/// Whether a replacement on another node may be unable to start while this task runs.
pub(super) fn must_stop_first(tables: &Tables, task: &Task) -> bool {
    of_task(tables, task)
        .any(|volume| is_single_node(volume) || sharing(volume) == Sharing::OneWriter)
}

/// Returns whether both tasks are on the same node, and share a cluster volume that allows only one
/// task or one writer.
pub(super) fn exclude_each_other(tables: &Tables, old: &Task, new: &Task) -> bool {
    let mut common = of_task(tables, new)
        .filter(|one| old.volumes.iter().any(|attachment| attachment.id == one.id));
    common.any(|volume| matches!(sharing(volume), Sharing::None | Sharing::OneWriter))
        && old.node_id == new.node_id
}

/// Whether other tasks would keep a volume on the old node, so that a stop would gain nothing. A
/// drain also moves those of other services.
fn is_kept_by_others(tables: &Tables, old: &Task, new: &Task) -> bool {
    let stays = |other: &Task| other.service_id == old.service_id || predecessor(new).is_some();
    let single = of_task(tables, old).filter(|volume| is_single_node(volume));
    single.flat_map(|volume| users(tables, volume)).any(|other| other.id != old.id && stays(other))
}

impl SlotState<'_> {
    /// Whether a node would take the new task if the old one released its volume.
    pub(super) fn needs_volume_of(&self, new: &Task, old: &Task, decision: &mut Decision) -> bool {
        let wanted = mounts(new.spec.as_deref());
        let has_same = old
            .volumes
            .iter()
            .any(|attachment| wanted.iter().any(|one| one.source == attachment.source));
        if !has_same || !waits_for_release(new) {
            return false;
        }
        let now = UnixMicros::from(self.now);
        decision.again(now.next_second());
        // The volume may be in use by a superseded successor, which is no reason to stop.
        let is_gone = |other: &Task| {
            let changed = other.status.as_ref().map(UnixMicros::of_status).unwrap_or_default();
            !is_on_worker(other) && !changed.is_recent(STATUS_DELAY, now)
        };
        must_stop_first(self.tables, old)
            && !is_kept_by_others(self.tables, old, new)
            && self.others(new).iter().all(|other| other.id == old.id || is_gone(other))
    }
}
