//! The local volumes of nodes, their pins, and the operations on them.

use skep_objects::{
    containers::tasks_of,
    data_group::DataGroup,
    host_paths, names,
    service::is_global,
    sticky::is_sticky,
    task::is_alive,
    volumes::{of_task, service_name},
};
use skep_proto::{
    skep::{VolumeCopy, VolumeOperation, VolumePin},
    swarmkit::{Node, Service, ServiceSpec, Task},
};
use skep_store::{Tables, Tx};

use crate::{ReadError, RecordError, Typed, get, list, repair, save, stored};

impl Typed for VolumeCopy {
    const KIND: &'static str = "skep.volume-copy";
    const MESSAGE: &'static str = "skep.v1.VolumeCopy";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.name.clone(), self.node_id.clone()]
    }
}

impl Typed for VolumePin {
    const KIND: &'static str = "skep.volume-pin";
    const MESSAGE: &'static str = "skep.v1.VolumePin";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.name.clone(), self.node_id.clone()]
    }
}

impl Typed for VolumeOperation {
    const KIND: &'static str = "skep.volume-operation";
    const MESSAGE: &'static str = "skep.v1.VolumeOperation";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.number.to_string()]
    }
}

/// The pin of a volume on a node.
pub fn pin(tables: &Tables, name: &str, node_id: &str) -> Result<Option<VolumePin>, ReadError> {
    get(tables, &[name, node_id])
}

/// The pins of a volume, in the order of the slots that have made them.
pub fn pins(tables: &Tables, name: &str) -> Result<Vec<VolumePin>, ReadError> {
    let mut pins: Vec<VolumePin> = list(tables, &[name]).collect::<Result<_, _>>()?;
    pins.sort_by_key(|pin| pin.slot);
    Ok(pins)
}

/// Whether the volume has a pin, readable or not.
pub fn is_pinned(tables: &Tables, name: &str) -> bool {
    list::<VolumePin>(tables, &[name]).next().is_some()
}

/// Whether the volume has a pin on this node, readable or not.
pub fn is_pinned_on(tables: &Tables, name: &str, node_id: &str) -> bool {
    stored::<VolumePin>(tables, &[name, node_id]).is_some()
}

/// Whether the task's replacement would get the same node, because of its data.
pub fn stays_on_node(tables: &Tables, task: &Task) -> bool {
    let has_pin =
        || of_task(task).iter().any(|volume| is_pinned_on(tables, &volume.name, &task.node_id));
    let service = tables.get_text::<Service>(&task.service_id);
    service.is_some_and(|service| {
        is_sticky(tables, service)
            || DataGroup::of_service(service).is_some()
            || !is_global(service) && has_pin()
    })
}

/// Whether the service is sticky, follows its host paths, or has a task that stays on its node.
pub fn keeps_its_nodes(tables: &Tables, service: &Service) -> bool {
    let follows_paths =
        |spec: &ServiceSpec| host_paths::is_compose(spec) && !host_paths::of_spec(spec).is_empty();
    is_sticky(tables, service)
        || service.spec.as_ref().is_some_and(follows_paths)
        || tasks_of(tables, service).any(|task| is_alive(task) && stays_on_node(tables, task))
}

/// A pin of the operator.
pub fn new_pin(tables: &Tables, name: &str, node_id: &str) -> VolumePin {
    VolumePin {
        name: name.into(),
        node_id: node_id.into(),
        hostname: hostname(tables, node_id).into(),
        ..Default::default()
    }
}

/// Stores a pin, unless the volume has one on that node.
pub fn add_pin(tx: &mut Tx, pin: &VolumePin) -> Result<(), RecordError> {
    if is_pinned_on(tx, &pin.name, &pin.node_id) { Ok(()) } else { save(tx, pin) }
}

/// Pins the volumes of a sticky task.
pub fn pin_for_task(tx: &mut Tx, task: &Task, node_id: &str) -> Result<(), RecordError> {
    of_task(task).iter().try_for_each(|volume| {
        let pin = new_pin(tx, &volume.name, node_id);
        add_pin(tx, &VolumePin { service_name: service_name(task).into(), slot: task.slot, ..pin })
    })
}

/// The nodes that have a volume of this name, apart from old copies.
pub fn holders<'t>(tables: &'t Tables, name: &str) -> impl Iterator<Item = &'t Node> + use<'t> {
    let copies = list::<VolumeCopy>(tables, &[name]).flatten().filter(|copy| !copy.is_old);
    copies.filter_map(|copy| Some(&**tables.get_text::<Node>(&copy.node_id)?))
}

/// Records that a node has a volume. A record of a newer version stays as it is.
pub fn record_copy(tx: &mut Tx, copy: &VolumeCopy) -> Result<(), RecordError> {
    match get::<VolumeCopy>(tx, &copy.key()) {
        Ok(Some(stored)) if stored == *copy => Ok(()),
        Err(ReadError::Newer(_)) => Ok(()),
        _ => Ok(repair(tx, copy)?.apply(tx)?),
    }
}

/// The readable operations, the oldest first.
pub fn operations(tables: &Tables) -> Vec<VolumeOperation> {
    let mut all: Vec<VolumeOperation> = list(tables, &[]).flatten().collect();
    all.sort_by_key(|operation| operation.number);
    all
}

/// The operation on a volume that has not ended.
pub fn active_operation(tables: &Tables, name: &str) -> Option<VolumeOperation> {
    operations(tables).into_iter().find(|one| !one.has_ended() && one.concerns(name))
}

/// The host name of a node, or its ID if it was removed.
pub fn hostname<'t>(tables: &'t Tables, node_id: &'t str) -> &'t str {
    tables.get_text::<Node>(node_id).map_or(node_id, |node| names::hostname(node))
}
