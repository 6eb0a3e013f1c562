//! Changes the pin of a volume, together with the sticky slots and the tasks that depend on it.

use std::sync::Arc;

use skep_objects::{
    data_group::DataGroup,
    names, pinned_data,
    task::{id, is_alive},
    volumes::{mounts_any, of_slot, other_data},
    writers::mounted_volumes,
};
use skep_proto::{
    ids::NodeId,
    skep::{StickySlot, VolumePin, pinned_data::State},
    sticky::{pin as set_label, pinned_node},
    swarmkit::{Service, Task, TaskState},
};
use skep_resources::{ReadError, RecordError, Typed as _, sticky, volumes};
use skep_scheduler::{data, path_check};
use skep_store::{By, Tables, Tx};

/// Moves a pin to another node, or removes it. It has no lock afterwards, and the new node is said
/// to have its data. The caller must then call [`update_waiting_tasks`].
pub fn relocate(tx: &mut Tx, pin: &VolumePin, to: Option<NodeId>) -> Result<(), RecordError> {
    skep_resources::delete::<VolumePin>(tx, &pin.key())?;
    if let Some(to) = to {
        let new = volumes::new_pin(tx, &pin.name, to.as_str());
        let data = pin.data.as_ref().filter(|_| !pinned_data::may_be_new(pin));
        let data = data.map(|data| pinned_data::in_state(data, State::Claimed));
        let VolumePin { service_name, slot, .. } = pin.clone();
        volumes::add_pin(tx, &VolumePin { service_name, slot, data, ..new })?;
    }
    let slots = dependent_slots(tx, pin, to)?;
    slots.iter().try_for_each(|record| sticky::set(tx, &record.service_name, record.slot, to))
}

/// The sticky slots that follow a pin. A slot with other local data is not released with it.
fn dependent_slots(
    tables: &Tables,
    pin: &VolumePin,
    to: Option<NodeId>,
) -> Result<Vec<StickySlot>, ReadError> {
    let mut slots = Vec::new();
    if data::has_removed_owner(tables, pin) {
        slots.extend(sticky::get(tables, &pin.service_name, pin.slot)?);
    }
    let specs = tables.all::<Service>().filter_map(|service| service.spec.as_ref());
    let mounts = |spec| mounted_volumes(spec).iter().any(|volume| volume.name == pin.name);
    let groups =
        Vec::from_iter(specs.filter_map(|spec| DataGroup::of(spec).filter(|_| mounts(spec))));
    for service in tables.all::<Service>() {
        let Some(spec) = &service.spec else { continue };
        let is_of_group = DataGroup::of(spec).is_some_and(|group| groups.contains(&group));
        if to.is_none() && other_data(spec.task.as_deref()).is_some() {
            continue;
        }
        for slot in sticky::slots(tables, names::service(service)) {
            if is_of_group || of_slot(spec, slot).iter().any(|volume| volume.name == pin.name) {
                slots.extend(sticky::get(tables, names::service(service), slot)?);
            }
        }
    }
    slots.retain(|record| record.node_id == pin.node_id);
    Ok(slots)
}

/// Has the scheduler look again at the unassigned tasks that mount these volumes, after a change of
/// their pins or locks.
pub fn update_waiting_tasks(tx: &mut Tx, names: &[String]) -> Result<(), RecordError> {
    let states = [TaskState::New, TaskState::Pending].into_iter();
    let unassigned = states.flat_map(|state| tx.find::<Task>(By::TaskState(state)));
    let waiting: Vec<Arc<Task>> =
        unassigned.filter(|task| is_alive(task) && mounts_any(task, names)).cloned().collect();
    waiting.iter().try_for_each(|task| update_task(tx, task))
}

/// Has the scheduler look again at an unassigned task, if its data may let it go elsewhere now.
pub fn update_task(tx: &mut Tx, old: &Task) -> Result<(), RecordError> {
    let (Some(id), Some(service)) = (id(old), tx.get_text::<Service>(&old.service_id)) else {
        return Ok(());
    };
    let node = data::node_without_label(tx, service, old).ok().flatten();
    if node != pinned_node(old) || data::is_waiting(old) {
        tx.modify::<Task>(&id, |task| {
            set_label(task, node);
            path_check::clear(task);
            task.status.get_or_insert_default().err.clear();
        })?;
    }
    Ok(())
}
