//! Frees a data group. One member alone would only follow the others back.

use skep_objects::{
    names,
    task::is_alive,
    volumes::{slots, spec_name},
};
use skep_proto::{ids::NodeId, skep::StickySlot, swarmkit::Task};
use skep_records::{
    delete_damaged,
    volumes::{self, slot_key},
};
use skep_store::{BATCH_CHANGES_MAX, Tx};

use super::{FreeError, check_pin};
use crate::{Members, pins, record::occupies, sticky_slots, waiting_tasks::update_task};

/// Lets the group of the service `name` start anywhere, or on the node `to`. Returns the former
/// records of its slots.
pub(super) fn free_slots(
    tx: &mut Tx,
    members: &Members,
    name: &str,
    to: Option<NodeId>,
) -> Result<Vec<StickySlot>, FreeError> {
    let refused = |why: String| Err(FreeError::Refused(why));
    let stays = |node_id: &str| to.is_some_and(|to| to.as_str() == node_id);
    if let Some(task) = members.tasks(tx).find(|task| occupies(tx, task) && !stays(&task.node_id)) {
        let running = names::task(task);
        let node = volumes::hostname(tx, &task.node_id);
        return refused(format!(
            "{running} is running on {node}, and the data group of {name} moves only as a whole; first drain the node or scale its services to 0"
        ));
    }
    let first_slots = Vec::from_iter(
        members.sticky(tx).map(|spec| (spec_name(spec).to_owned(), *slots(spec).start())),
    );
    for (service, _) in &first_slots {
        for slot in sticky_slots::numbers(tx, service) {
            delete_damaged::<StickySlot>(tx, &slot_key(service, slot))?;
        }
    }
    let mut freed = members.slots(tx)?;
    freed.retain(|record| !record.node_id.is_empty() && !stays(&record.node_id));
    let mut found = Vec::new();
    for volume in members.volumes() {
        found.extend(pins::of_volume(tx, &volume)?.into_iter().filter(|pin| !stays(&pin.node_id)));
    }
    if freed.is_empty() && found.is_empty() && to.is_none() {
        return refused(format!("{name} is not kept on any node"));
    }
    if freed.len() + found.len() > BATCH_CHANGES_MAX {
        return refused(format!("{} slots are too many at once; scale down", freed.len()));
    }
    for pin in &found {
        check_pin(tx, pin, name, |service| members.contains(service))?;
        pins::relocate(tx, pin, to)?;
    }
    // A record without a node keeps the volumes of the old node from leading the group back.
    let keys = freed.iter().map(|record| (record.service_name.clone(), record.slot));
    for (service, slot) in keys.chain(first_slots) {
        sticky_slots::set(tx, &service, slot, to)?;
    }
    let waiting = members.tasks(tx).filter(|task| is_alive(task) && task.node_id.is_empty());
    let waiting: Vec<Task> = waiting.take(BATCH_CHANGES_MAX).cloned().collect();
    waiting.iter().try_for_each(|task| update_task(tx, task))?;
    Ok(freed)
}
