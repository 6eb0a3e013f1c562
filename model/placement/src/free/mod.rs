//! `skep service release`: lets sticky slots start without their data, or names its new node.

use std::sync::Arc;

use skep_objects::{
    names,
    task::{id, is_alive},
    volumes::{of_slot, of_task, service_name},
};
use skep_proto::{
    ids::NodeId,
    skep::{StickySlot, VolumePin},
    sticky as label,
    swarmkit::{Node, Service, Task},
};
use skep_records::{
    ReadError, RecordError, delete_damaged, list_readable,
    volumes::{self, slot_key},
};
use skep_store::{BATCH_CHANGES_MAX, By, StoreError, Tables, Tx};

use crate::{
    Members, pins, record::occupies, sticky_slots, update_waiting_tasks, waits_for_data,
    waits_for_node,
};

mod group;

/// Why slots were not freed.
#[derive(Debug, thiserror::Error)]
pub enum FreeError {
    /// The state of the slots does not allow it.
    #[error("{0}")]
    Refused(String),
    /// A record cannot be read or written.
    #[error(transparent)]
    Record(#[from] RecordError),
}

impl From<ReadError> for FreeError {
    fn from(error: ReadError) -> FreeError {
        FreeError::Record(error.into())
    }
}

impl From<StoreError> for FreeError {
    fn from(error: StoreError) -> FreeError {
        FreeError::Record(error.into())
    }
}

/// Frees slots of the service with this name, or moves them `to` another node. Without a slot it
/// takes those whose tasks wait, or all of a service without tasks. Returns their former records.
/// A data group is freed as a whole.
pub fn free_slots(
    tx: &mut Tx,
    name: &str,
    slot: Option<u64>,
    to: Option<NodeId>,
) -> Result<Vec<StickySlot>, FreeError> {
    let stored = tx.find_one::<Service>(By::Name(name.to_owned())).cloned();
    if let Some(members) = stored.as_ref().and_then(|service| Members::of_service(tx, service)) {
        return group::free_slots(tx, &members, name, to);
    }
    let service = stored.and_then(|service| service.id.parse().ok());
    let tasks = service.into_iter().flat_map(|id| tx.find::<Task>(By::Service(id)));
    let tasks: Vec<Arc<Task>> = tasks.filter(|task| is_alive(task)).cloned().collect();
    if let Some(slot) = slot {
        let was_damaged = delete_damaged::<StickySlot>(tx, &slot_key(name, slot))?;
        // The operator knows the node of a slot that had no task when its service became sticky.
        let is_first =
            service.is_some() && to.is_some() && sticky_slots::get(tx, name, slot)?.is_none();
        if was_damaged || is_first {
            sticky_slots::set(tx, name, slot, None)?;
        }
    }
    let freed = choose(tx, name, slot, &tasks)?;
    let unpinned = free_pins(tx, name, &freed, to)?;
    for record in &freed {
        if service.is_none() && to.is_none() {
            sticky_slots::remove(tx, name, record.slot)?
        } else {
            sticky_slots::set(tx, &record.service_name, record.slot, to)?
        }
        let unassigned =
            tasks.iter().filter(|task| task.slot == record.slot && task.node_id.is_empty());
        for id in unassigned.filter_map(|task| id(task)) {
            tx.modify::<Task>(&id, |task| {
                label::pin(task, to);
                // This change also makes the scheduler look at the task again.
                if waits_for_data(task) {
                    task.status.get_or_insert_default().err.clear();
                }
            })?;
        }
    }
    update_waiting_tasks(tx, &unpinned)?;
    Ok(freed)
}

/// Removes or moves the pins of freed slots, and returns the names of their volumes.
fn free_pins(
    tx: &mut Tx,
    name: &str,
    freed: &[StickySlot],
    to: Option<NodeId>,
) -> Result<Vec<String>, FreeError> {
    let spec =
        tx.find_one::<Service>(By::Name(name.to_owned())).and_then(|service| service.spec.clone());
    let is_own = |pin: &VolumePin| pin.service_name.eq_ignore_ascii_case(name);
    let mounts = |slot, pin: &VolumePin| match &spec {
        Some(spec) => of_slot(spec, slot).iter().any(|volume| volume.name == pin.name),
        None => is_own(pin) && pin.slot == slot,
    };
    let uses = |record: &StickySlot, pin: &VolumePin| {
        record.node_id == pin.node_id && mounts(record.slot, pin)
    };
    // `relocate` fails if a slot that mounts the volume is unreadable.
    let mut kept: Vec<StickySlot> = list_readable(tx, &[&name.to_lowercase()]).collect();
    kept.retain(|record| !freed.contains(record));
    let mut found: Vec<VolumePin> = pins::readable(tx).collect();
    found.retain(|pin| freed.iter().any(|record| uses(record, pin)));
    for pin in &found {
        check_pin(tx, pin, name, |service| service.eq_ignore_ascii_case(name))?;
        if !kept.iter().any(|record| uses(record, pin)) {
            pins::relocate(tx, pin, to)?;
        }
    }
    Ok(found.into_iter().map(|pin| pin.name).collect())
}

/// Freeing the slots of `name` may change a pin that only the freed services need.
fn check_pin(
    tables: &Tables,
    pin: &VolumePin,
    name: &str,
    is_freed: impl Fn(&str) -> bool,
) -> Result<(), FreeError> {
    let volume = &pin.name;
    let is_other_user = |task: &Arc<Task>| {
        is_alive(task)
            && task.job_iteration.is_none()
            && label::required_node(task).is_some_and(|node| node.as_str() == pin.node_id)
            && !is_freed(service_name(task))
            && of_task(task).iter().any(|mounted| mounted.name == *volume)
    };
    if !(is_freed(&pin.service_name) || pins::has_removed_owner(tables, pin))
        || tables.all::<Task>().any(is_other_user)
        || volumes::active_operation(tables, volume).is_some()
    {
        return Err(FreeError::Refused(format!(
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
) -> Result<Vec<StickySlot>, FreeError> {
    let refused = |why: String| Err(FreeError::Refused(why));
    let mut chosen = match slot {
        Some(slot) => Vec::from_iter(sticky_slots::get(tables, name, slot)?),
        None => sticky_slots::list(tables, name)?,
    };
    if chosen.is_empty() {
        let slot = slot.map(|slot| format!(".{slot}")).unwrap_or_default();
        return refused(format!("{name}{slot} is not kept on any node"));
    }

    // If no slot was named and the service has tasks, free only the slots that wait for their
    // node.
    let waits = |record: &StickySlot| {
        alive.iter().any(|task| task.slot == record.slot && waits_for_node(task))
    };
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
