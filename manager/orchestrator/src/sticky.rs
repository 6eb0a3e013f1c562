//! Sticky slots: each new task is pinned to the node that has the slot's data.
//!
//! The scheduler records the node in the transaction that assigns a task. The orchestrator records
//! it for tasks that ran before their service became sticky.

use std::sync::Arc;

use skep_objects::{
    names,
    sticky::is_sticky_slot,
    task::{has_ended, id, is_on_worker, is_wanted, state},
    task_source::TaskSource,
};
use skep_proto::{
    ids::NodeId,
    skep::StickySlot,
    sticky::{self as label, pinned_node},
    swarmkit::{Node, Service, Task, TaskState},
};
use skep_resources::{ReadError, RecordError, sticky as records};
use skep_scheduler::NODE_UNKNOWN;
use skep_store::{BATCH_CHANGES_MAX, By, StoreError, Tables, Tx};

use super::{
    nodes::is_lost,
    restart::node_of,
    task::{Slot, SlotId, tasks_at},
};

/// Why slots were not released.
#[derive(Debug, thiserror::Error)]
pub enum ReleaseError {
    /// The state of the slots does not allow it.
    #[error("{0}")]
    Refused(String),
    /// A record cannot be read or written.
    #[error(transparent)]
    Record(#[from] RecordError),
}

impl From<ReadError> for ReleaseError {
    fn from(error: ReadError) -> ReleaseError {
        ReleaseError::Record(error.into())
    }
}

impl From<StoreError> for ReleaseError {
    fn from(error: StoreError) -> ReleaseError {
        ReleaseError::Record(error.into())
    }
}

/// The node that has the data of a sticky slot: the one that runs its task, else the recorded one,
/// else that of its last task.
pub(super) fn data_node(
    tables: &Tables,
    service: &Service,
    slot: u64,
    tasks: &[&Arc<Task>],
) -> Option<NodeId> {
    let running = tasks.iter().filter(|task| occupies(tables, task)).max_by_key(|task| state(task));
    if let Some(task) = running {
        return task.node_id.parse().ok();
    }
    // The scheduler keeps an unpinned task pending while its slot's record cannot be read.
    if let Some(record) = records::get(tables, names::service(service), slot).ok()? {
        return record.node_id.parse().ok();
    }
    let assigned = tasks.iter().filter(|task| !task.node_id.is_empty());
    assigned.max_by_key(|task| state(task) != TaskState::Rejected as i32)?.node_id.parse().ok()
}

/// Whether the task is wanted, and a node that is up has it.
fn occupies(tables: &Tables, task: &Task) -> bool {
    is_wanted(task) && is_on_worker(task) && !is_lost(node_of(task, tables))
}

/// Pins a new task of the service, if its slot is sticky and has a node.
pub fn pin(tables: &Tables, source: TaskSource<'_>, task: &mut Task) {
    let service = source.service();
    if let (true, Ok(service_id)) = (is_sticky_slot(tables, source), service.id.parse()) {
        let tasks = tasks_at(tables, SlotId { service: service_id, slot: Slot::Number(task.slot) });
        label::pin(task, data_node(tables, service, task.slot, &tasks));
    }
}

/// Records the node of a slot, if it is sticky.
pub(super) fn record(tx: &mut Tx, source: TaskSource<'_>, at: SlotId) -> Result<(), RecordError> {
    let service = source.service();
    let (Slot::Number(slot), true) = (at.slot, is_sticky_slot(tx, source)) else { return Ok(()) };
    // An unreadable record stays as it is, and must not prevent the slot's other changes.
    if records::get(tx, names::service(service), slot).is_err() {
        return Ok(());
    }
    match data_node(tx, service, slot, &tasks_at(tx, at)) {
        Some(node) => records::set(tx, names::service(service), slot, Some(node)),
        None => Ok(()),
    }
}

/// Lets the waiting tasks of a slot start anywhere, if its label says that the service is not
/// sticky. A missing label may be a mistake.
pub(super) fn unpin_if_turned_off(
    tx: &mut Tx,
    service: &Service,
    at: SlotId,
) -> Result<(), StoreError> {
    if service.spec.as_ref().is_none_or(|spec| skep_objects::sticky::label(spec) != Some(false)) {
        return Ok(());
    }
    let waiting: Vec<_> = tasks_at(tx, at)
        .into_iter()
        .filter(|task| is_waiting(task))
        .filter_map(|task| id(task))
        .collect();
    waiting.iter().try_for_each(|id| tx.modify::<Task>(id, |task| label::pin(task, None)).map(drop))
}

/// Whether an earlier task of the slot may still write to the data of this new one: on a node that
/// is down, or of a removed service with the same name.
pub(super) fn has_earlier_writer(tables: &Tables, new: &Task) -> bool {
    let Some(node) = pinned_node(new) else { return false };
    tables.find::<Task>(By::Node(node)).any(|old| {
        old.slot == new.slot
            && is_on_worker(old)
            && (!is_wanted(old) || old.service_id != new.service_id)
            && service_name(old).eq_ignore_ascii_case(service_name(new))
    })
}

fn service_name(task: &Task) -> &str {
    task.service_annotations.as_ref().map_or("", |annotations| &annotations.name)
}

/// Whether the task waits for the node that has its data.
pub fn is_waiting(task: &Task) -> bool {
    is_wanted(task) && task.node_id.is_empty() && !has_ended(task) && pinned_node(task).is_some()
}

/// Releases slots of the service with this name, or moves them `to` another node. Without a slot it
/// takes those whose tasks wait, or all of a service without tasks. Returns their former records.
pub fn release(
    tx: &mut Tx,
    name: &str,
    slot: Option<u64>,
    to: Option<NodeId>,
) -> Result<Vec<StickySlot>, ReleaseError> {
    let service = tx
        .find_one::<Service>(By::Name(name.to_owned()))
        .and_then(|service| service.id.parse().ok());
    let tasks = service.into_iter().flat_map(|id| tx.find::<Task>(By::Service(id)));
    let tasks: Vec<Arc<Task>> =
        tasks.filter(|task| is_wanted(task) && !has_ended(task)).cloned().collect();
    if let Some(slot) = slot {
        let was_damaged =
            skep_resources::delete_damaged::<StickySlot>(tx, &records::key(name, slot))?;
        // The operator knows the node of a slot that had no task when its service became sticky.
        let is_first = service.is_some() && to.is_some() && records::get(tx, name, slot)?.is_none();
        if was_damaged || is_first {
            records::set(tx, name, slot, None)?;
        }
    }
    let released = choose(tx, name, slot, &tasks)?;
    for record in &released {
        if service.is_none() && to.is_none() {
            skep_resources::delete::<StickySlot>(tx, &records::key(name, record.slot))?
        } else {
            records::set(tx, &record.service_name, record.slot, to)?
        }
        let unassigned =
            tasks.iter().filter(|task| task.slot == record.slot && task.node_id.is_empty());
        for id in unassigned.filter_map(|task| id(task)) {
            tx.modify::<Task>(&id, |task| {
                label::pin(task, to);
                // This change also makes the scheduler look at the task again.
                if let Some(status) = &mut task.status
                    && status.err.starts_with(NODE_UNKNOWN)
                {
                    status.err.clear();
                }
            })?;
        }
    }
    Ok(released)
}

fn choose(
    tables: &Tables,
    name: &str,
    slot: Option<u64>,
    alive: &[Arc<Task>],
) -> Result<Vec<StickySlot>, ReleaseError> {
    let refused = |why: String| Err(ReleaseError::Refused(why));
    let mut chosen = match slot {
        Some(slot) => Vec::from_iter(records::get(tables, name, slot)?),
        None => records::list(tables, name)?,
    };
    if chosen.is_empty() {
        let slot = slot.map(|slot| format!(".{slot}")).unwrap_or_default();
        return refused(format!("{name}{slot} is not kept on any node"));
    }
    let waits =
        |record: &StickySlot| alive.iter().any(|task| task.slot == record.slot && is_waiting(task));
    if slot.is_none() && !alive.is_empty() {
        chosen.retain(waits);
    }
    let is_chosen = |task: &&Arc<Task>| {
        chosen.is_empty() || chosen.iter().any(|record| record.slot == task.slot)
    };
    if let Some(task) = alive.iter().filter(is_chosen).find(|task| occupies(tables, task)) {
        let node = tables.get_text::<Node>(&task.node_id).map_or("", |node| names::hostname(node));
        return refused(format!(
            "{name}.{} is running on {node}; to move it, first drain the node or scale the service to 0",
            task.slot
        ));
    }
    match chosen.len() {
        0 => refused(format!("no task of {name} waits for its node")),
        count if count > BATCH_CHANGES_MAX => {
            refused(format!("{count} slots are too many at once; name single slots"))
        }
        _ => Ok(chosen),
    }
}
