//! The pins of volumes: the nodes on which the tasks that mount them must run.

use skep_objects::{
    names,
    volumes::{
        data_group::DataGroup, of_slot, of_task, other_data, service_name, writers::mounted_volumes,
    },
};
use skep_proto::{
    ids::NodeId,
    skep::{StickySlot, VolumePin, pinned_data::State},
    swarmkit::{Service, Task},
};
use skep_records::{
    ReadError, RecordError, Typed as _, delete, delete_damaged, list, list_readable, save, stored,
    volumes::hostname,
};
use skep_store::{By, StoreError, Tables, Tx};

use crate::{pinned_data, sticky_slots};

/// Reads the pin of a volume on a node.
pub fn get(tables: &Tables, name: &str, node_id: &str) -> Result<Option<VolumePin>, ReadError> {
    skep_records::get(tables, &[name, node_id])
}

/// Reads the pins of a volume, in the order of the slots that created them.
pub fn of_volume(tables: &Tables, name: &str) -> Result<Vec<VolumePin>, ReadError> {
    let mut pins: Vec<VolumePin> = list(tables, &[name]).collect::<Result<_, _>>()?;
    pins.sort_by_key(|pin| pin.slot);
    Ok(pins)
}

/// Changes whenever the volume's data is replaced; 0 if it never was.
pub fn replaced_at(tables: &Tables, name: &str) -> Result<u64, ReadError> {
    Ok(of_volume(tables, name)?.iter().map(|pin| pin.replaced_at).max().unwrap_or(0))
}

/// Records that the volume gets other data, so that the project's files in it are compared again.
pub fn note_replacement(tx: &mut Tx, name: &str) -> Result<(), RecordError> {
    for pin in of_volume(tx, name)? {
        update(tx, &VolumePin { replaced_at: tx.version(), ..pin })?;
    }
    Ok(())
}

/// Whether the volume has a pin, readable or not.
pub fn is_pinned(tables: &Tables, name: &str) -> bool {
    list::<VolumePin>(tables, &[name]).next().is_some()
}

/// Whether the volume has a pin on this node, readable or not.
pub fn is_pinned_on(tables: &Tables, name: &str, node_id: &str) -> bool {
    stored::<VolumePin>(tables, &[name, node_id]).is_some()
}

/// A pin of the operator.
pub fn new(tables: &Tables, name: &str, node_id: &str) -> VolumePin {
    VolumePin {
        name: name.into(),
        node_id: node_id.into(),
        hostname: hostname(tables, node_id).into(),
        ..Default::default()
    }
}

/// A pin that belongs to the slot of a task.
pub fn new_for_task(tables: &Tables, name: &str, task: &Task, node_id: &str) -> VolumePin {
    let service_name = service_name(task).into();
    VolumePin { service_name, slot: task.slot, ..new(tables, name, node_id) }
}

/// Stores a pin, unless the volume has one on that node.
pub fn add(tx: &mut Tx, pin: &VolumePin) -> Result<(), RecordError> {
    if is_pinned_on(tx, &pin.name, &pin.node_id) { Ok(()) } else { save(tx, pin) }
}

/// Pins the volumes of a sticky task.
pub fn add_for_task(tx: &mut Tx, task: &Task, node_id: &str) -> Result<(), RecordError> {
    of_task(task).iter().try_for_each(|volume| {
        let pin = new_for_task(tx, &volume.name, task, node_id);
        add(tx, &pin)
    })
}

/// Reads the pins of all volumes.
pub fn all(tables: &Tables) -> impl Iterator<Item = Result<VolumePin, ReadError>> {
    list(tables, &[])
}

/// Returns the readable pins of all volumes. Tasks whose pin is unreadable wait.
pub fn readable(tables: &Tables) -> impl Iterator<Item = VolumePin> {
    list_readable(tables, &[])
}

/// Whether a sticky service has made the pin, and does not exist any more.
pub fn has_removed_owner(tables: &Tables, pin: &VolumePin) -> bool {
    !pin.service_name.is_empty()
        && tables.find_one::<Service>(By::Name(pin.service_name.clone())).is_none()
}

/// Stores a pin with another lock or other data.
pub fn update(tx: &mut Tx, pin: &VolumePin) -> Result<(), RecordError> {
    save(tx, pin)
}

/// Removes a pin if it is damaged, and returns whether it was.
pub fn remove_damaged(tx: &mut Tx, name: &str, node_id: &str) -> Result<bool, StoreError> {
    delete_damaged::<VolumePin>(tx, &[name, node_id])
}

/// Moves a pin to another node, or removes it. It has no lock afterwards, and the new node is said
/// to have its data. The caller must then call [`crate::update_waiting_tasks`].
pub fn relocate(tx: &mut Tx, pin: &VolumePin, to: Option<NodeId>) -> Result<(), RecordError> {
    delete::<VolumePin>(tx, &pin.key())?;
    if let Some(to) = to {
        let new = new(tx, &pin.name, to.as_str());
        let data = pin.data.as_ref().filter(|_| !pinned_data::may_be_new(pin));
        let data = data.map(|data| pinned_data::in_state(data, State::Claimed));
        let VolumePin { service_name, slot, .. } = pin.clone();
        add(tx, &VolumePin { service_name, slot, data, ..new })?;
    }
    let slots = dependent_slots(tx, pin, to)?;
    slots.iter().try_for_each(|record| sticky_slots::set(tx, &record.service_name, record.slot, to))
}

/// Returns the sticky slots that move or are freed with a pin. A slot with other local data is
/// not freed with it.
fn dependent_slots(
    tables: &Tables,
    pin: &VolumePin,
    to: Option<NodeId>,
) -> Result<Vec<StickySlot>, ReadError> {
    let mut slots = Vec::new();
    if has_removed_owner(tables, pin) {
        slots.extend(sticky_slots::get(tables, &pin.service_name, pin.slot)?);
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
        for slot in sticky_slots::numbers(tables, names::service(service)) {
            if is_of_group || of_slot(spec, slot).iter().any(|volume| volume.name == pin.name) {
                slots.extend(sticky_slots::get(tables, names::service(service), slot)?);
            }
        }
    }
    slots.retain(|record| record.node_id == pin.node_id);
    Ok(slots)
}
