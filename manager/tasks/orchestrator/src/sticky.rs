//! Sticky slots: each new task is pinned to the node that has the slot's data.
//!
//! The scheduler records the node in the transaction that assigns a task. The orchestrator records
//! it for tasks that ran before their service became sticky.

use std::sync::Arc;

use skep_objects::{
    task::{id, is_on_worker, is_wanted, task_source::TaskSource},
    volumes::{
        data_group::DataGroup, service_name, sticky::is_sticky_slot, writers::written_by_task,
    },
};
use skep_placement::{Subject, locate, record, waits_for_node};
use skep_proto::{
    sticky::{self as label, pinned_node},
    swarmkit::{Service, Task},
};
use skep_records::RecordError;
use skep_store::{By, StoreError, Tables, Tx};

use super::task::{Slot, SlotId, tasks_at};

/// Pins a new task of the service, if its sticky slot or one of its volumes has a node.
pub fn pin(tables: &Tables, source: TaskSource<'_>, task: &mut Task) {
    let service = source.service();
    let has_own_node = is_sticky_slot(tables, source) && DataGroup::of_service(service).is_none();
    if let (true, Ok(service_id)) = (has_own_node, service.id.parse()) {
        let tasks = tasks_at(tables, SlotId { service: service_id, slot: Slot::Number(task.slot) });
        label::pin(task, record::last_node(tables, service, task.slot, &tasks));
    }
    // The scheduler reports why there is no such node.
    if let Ok(node) = locate(tables, Subject::Task(service, task)) {
        label::pin(task, node);
    }
}

/// Records the node of a slot and pins its volumes, if it is sticky.
pub(super) fn record(tx: &mut Tx, source: TaskSource<'_>, at: SlotId) -> Result<(), RecordError> {
    let (Slot::Number(slot), true) = (at.slot, is_sticky_slot(tx, source)) else { return Ok(()) };
    let tasks: Vec<Arc<Task>> = tasks_at(tx, at).into_iter().cloned().collect();
    record::slot(tx, source, slot, &Vec::from_iter(&tasks))
}

/// Lets the waiting tasks of a slot start anywhere, if its label says that the service is not
/// sticky. A missing label may be a mistake.
pub(super) fn unpin_if_turned_off(
    tx: &mut Tx,
    service: &Service,
    at: SlotId,
) -> Result<(), StoreError> {
    if service
        .spec
        .as_ref()
        .is_none_or(|spec| skep_objects::volumes::sticky::label(spec) != Some(false))
    {
        return Ok(());
    }
    let waiting: Vec<_> = tasks_at(tx, at)
        .into_iter()
        .filter(|task| waits_for_node(task))
        .filter_map(|task| id(task))
        .collect();
    waiting.iter().try_for_each(|id| tx.modify::<Task>(id, |task| label::pin(task, None)).map(drop))
}

/// Whether an earlier task of the slot may still write to the data of this new one: on a node that
/// is down, or of a removed service with the same name or volume.
pub(super) fn has_earlier_writer(tables: &Tables, new: &Task) -> bool {
    // A task of a global service has its node without a pin.
    let Some(node) = label::required_node(new) else { return false };
    let (is_pinned, written) = (pinned_node(new).is_some(), written_by_task(new));
    if !is_pinned && written.is_empty() {
        return false;
    }
    let is_of_slot = |old: &Task| {
        is_pinned
            && old.slot == new.slot
            && (!is_wanted(old) || old.service_id != new.service_id)
            && service_name(old).eq_ignore_ascii_case(service_name(new))
    };
    let had_volume = |old: &Task| {
        tables.get_text::<Service>(&old.service_id).is_none()
            && !written_by_task(old).is_disjoint(&written)
    };
    tables
        .find::<Task>(By::Node(node))
        .any(|old| is_on_worker(old) && (is_of_slot(old) || had_volume(old)))
}
