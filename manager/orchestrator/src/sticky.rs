//! Sticky slots: each new task is pinned to the node that has the slot's data.
//!
//! The scheduler records the node in the transaction that assigns a task. The orchestrator records
//! it for tasks that ran before their service became sticky.

use std::sync::Arc;

use skep_objects::{
    data_group::DataGroup,
    host_paths::{self, had_paths, is_compose, lacked_path},
    names,
    sticky::is_sticky_slot,
    task::{has_ended, id, is_on_worker, is_wanted, state},
    task_source::TaskSource,
    volumes::{must_stop, of_slot, of_task, service_name},
    writers::written_by_task,
};
use skep_proto::{
    ids::NodeId,
    local_data::{local_data, spec_needs_local_data},
    skep::{StickySlot, VolumePin},
    sticky::{self as label, pinned_node},
    swarmkit::{Node, Service, Task, TaskState},
};
use skep_resources::{ReadError, RecordError, data_groups::Members, sticky as records, volumes};
use skep_scheduler::{data, path_check};
use skep_store::{BATCH_CHANGES_MAX, By, StoreError, Tables, Tx};

use super::{
    group_release,
    nodes::is_lost,
    pins,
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
    let tasks = tasks.iter().filter(|task| shows_data(service, task));
    let running =
        tasks.clone().filter(|task| occupies(tables, task)).max_by_key(|task| state(task));
    if let Some(task) = running {
        return task.node_id.parse().ok();
    }
    // The scheduler keeps an unpinned task pending while its slot's record cannot be read.
    if let Some(record) = records::get(tables, names::service(service), slot).ok()? {
        return record.node_id.parse().ok();
    }
    let assigned = tasks.filter(|task| !task.node_id.is_empty());
    assigned.max_by_key(|task| state(task) != TaskState::Rejected as i32)?.node_id.parse().ok()
}

/// Whether the node of a task says where the data of its slot is. A service of a Compose project
/// that gets its first data must be free to go where that exists.
fn shows_data(service: &Service, task: &Task) -> bool {
    let had_none = || task.spec.as_deref().is_none_or(|spec| local_data(spec).is_empty());
    let is_misplaced = service.spec.as_ref().is_some_and(|spec| {
        is_compose(spec) && (lacked_path(task) || spec_needs_local_data(spec) && had_none())
    });
    !is_misplaced && !path_check::is_on_trial(task)
}

/// Whether the task is wanted, and a node that is up has it.
pub(super) fn occupies(tables: &Tables, task: &Task) -> bool {
    is_wanted(task) && is_on_worker(task) && !must_stop(task) && !is_lost(node_of(task, tables))
}

/// Pins a new task of the service, if its sticky slot or one of its volumes has a node.
pub fn pin(tables: &Tables, source: TaskSource<'_>, task: &mut Task) {
    let service = source.service();
    let has_own_node = is_sticky_slot(tables, source) && DataGroup::of_service(service).is_none();
    if let (true, Ok(service_id)) = (has_own_node, service.id.parse()) {
        let tasks = tasks_at(tables, SlotId { service: service_id, slot: Slot::Number(task.slot) });
        label::pin(task, data_node(tables, service, task.slot, &tasks));
    }
    // The scheduler reports why there is no such node.
    if let Ok(node) = data::node_for(tables, service, task) {
        label::pin(task, node);
    }
}

/// Records the node of a slot and pins its volumes, if it is sticky.
pub(super) fn record(tx: &mut Tx, source: TaskSource<'_>, at: SlotId) -> Result<(), RecordError> {
    let service = source.service();
    let (Slot::Number(slot), true) = (at.slot, is_sticky_slot(tx, source)) else { return Ok(()) };
    // An unreadable record stays as it is, and must not prevent the slot's other changes.
    if records::get(tx, names::service(service), slot).is_err() {
        return Ok(());
    }
    let tasks = tasks_at(tx, at);
    let Some(node) = data_node(tx, service, slot, &tasks) else { return Ok(()) };
    let is_there = |task: &&Arc<Task>| {
        occupies(tx, task) && task.node_id == node.as_str() && shows_data(service, task)
    };
    let running = tasks.into_iter().find(is_there).cloned();
    // The slot of a member follows its group, and must not pin a volume anywhere else.
    if let Some(members) = Members::of_service(tx, service) {
        return match running.filter(|task| had_paths(task) && members.node(tx) == Ok(Some(node))) {
            Some(task) => data::record(tx, service, &task, node),
            None => Ok(()),
        };
    }
    records::set(tx, names::service(service), slot, Some(node))?;
    if let Some(task) = running {
        if let Some(spec) = source.spec().filter(|_| had_paths(&task)) {
            let paths = host_paths::of_task(spec, task.spec.as_deref());
            records::add_paths(tx, names::service(service), slot, paths)?;
        }
        return volumes::pin_for_task(tx, &task, node.as_str());
    }
    for volume in source.spec().into_iter().flat_map(|spec| of_slot(spec, slot)) {
        if !volumes::is_pinned(tx, &volume.name) {
            let pin = volumes::new_pin(tx, &volume.name, node.as_str());
            volumes::add_pin(
                tx,
                &VolumePin { service_name: names::service(service).into(), slot, ..pin },
            )?;
        }
    }
    Ok(())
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

/// Whether the task waits for the node that has its data.
pub fn is_waiting(task: &Task) -> bool {
    is_wanted(task) && task.node_id.is_empty() && !has_ended(task) && pinned_node(task).is_some()
}

/// Releases slots of the service with this name, or moves them `to` another node. Without a slot it
/// takes those whose tasks wait, or all of a service without tasks. Returns their former records.
/// A data group is released as a whole.
pub fn release(
    tx: &mut Tx,
    name: &str,
    slot: Option<u64>,
    to: Option<NodeId>,
) -> Result<Vec<StickySlot>, ReleaseError> {
    let stored = tx.find_one::<Service>(By::Name(name.to_owned())).cloned();
    if let Some(members) = stored.as_ref().and_then(|service| Members::of_service(tx, service)) {
        return group_release::release(tx, &members, name, to);
    }
    let service = stored.and_then(|service| service.id.parse().ok());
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
    let unpinned = release_pins(tx, name, &released, to)?;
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
                if data::is_waiting(task) {
                    task.status.get_or_insert_default().err.clear();
                }
            })?;
        }
    }
    pins::update_waiting_tasks(tx, &unpinned)?;
    Ok(released)
}

/// Removes or moves the pins of released slots, and returns the names of their volumes.
fn release_pins(
    tx: &mut Tx,
    name: &str,
    released: &[StickySlot],
    to: Option<NodeId>,
) -> Result<Vec<String>, ReleaseError> {
    let spec =
        tx.find_one::<Service>(By::Name(name.to_owned())).and_then(|service| service.spec.clone());
    let is_own = |pin: &VolumePin| pin.service_name.eq_ignore_ascii_case(name);
    let uses = |record: &StickySlot, pin: &VolumePin| {
        record.node_id == pin.node_id
            && match &spec {
                Some(spec) => {
                    of_slot(spec, record.slot).iter().any(|volume| volume.name == pin.name)
                }
                None => is_own(pin) && pin.slot == record.slot,
            }
    };
    let mut kept: Vec<StickySlot> =
        skep_resources::list(tx, &[&name.to_lowercase()]).flatten().collect();
    kept.retain(|record| !released.contains(record));
    let mut found: Vec<VolumePin> = skep_resources::list(tx, &[]).flatten().collect();
    found.retain(|pin| released.iter().any(|record| uses(record, pin)));
    for pin in &found {
        check_pin(tx, pin, name, |service| service.eq_ignore_ascii_case(name))?;
        if !kept.iter().any(|record| uses(record, pin)) {
            pins::relocate(tx, pin, to)?;
        }
    }
    Ok(found.into_iter().map(|pin| pin.name).collect())
}

/// A release of `name` may change a pin that only the released services need.
pub(super) fn check_pin(
    tables: &Tables,
    pin: &VolumePin,
    name: &str,
    is_released: impl Fn(&str) -> bool,
) -> Result<(), ReleaseError> {
    let volume = &pin.name;
    let is_other_user = |task: &Arc<Task>| {
        is_wanted(task)
            && !has_ended(task)
            && task.job_iteration.is_none()
            && label::required_node(task).is_some_and(|node| node.as_str() == pin.node_id)
            && !is_released(service_name(task))
            && of_task(task).iter().any(|mounted| mounted.name == *volume)
    };
    if !(is_released(&pin.service_name) || data::has_removed_owner(tables, pin))
        || tables.all::<Task>().any(is_other_user)
        || volumes::active_operation(tables, volume).is_some()
    {
        return Err(ReleaseError::Refused(format!(
            "volume {volume} was pinned by hand, or not only for {name}; use 'skep volume unpin' or 'skep volume pin'"
        )));
    }
    Ok(())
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
