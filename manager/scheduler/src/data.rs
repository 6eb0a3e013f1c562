//! Where a task must run because of its data: on the node of its sticky slot, and of its pinned
//! volumes, or on that of its data group. Tasks of global services come with their nodes, and only
//! obey locks.

use std::sync::Arc;

use skep_objects::{
    constraint::Constraints,
    data_wait::{WAITING, WAITING_FOR_GROUP},
    host_paths, names,
    one_off::as_task_of_slot,
    pinned_data::{self, Obstacle},
    settings::ServiceSettings,
    sticky::is_sticky,
    task::{created_at, is_of_job},
    volumes::{Mounted, of_task, other_data, service_name},
};
use skep_proto::{
    ids::NodeId,
    skep::{StickySlot, VolumeCopy, VolumePin, pinned_data::State},
    sticky::pinned_node,
    swarmkit::{Node, Service, Task},
};
use skep_resources::{
    ReadError, RecordError,
    data_groups::{Members, Split},
    sticky, volumes,
};
use skep_store::{By, Tables, Tx};

pub use skep_objects::data_wait::{NODE_UNKNOWN, is_waiting};

/// Why a task gets no node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DataWait {
    /// A record cannot be read.
    #[error("{NODE_UNKNOWN}: {0}")]
    Unreadable(#[from] ReadError),
    /// Its data is on several nodes.
    #[error(
        "{WAITING} {}, which is pinned on {}, apart from its other data; see 'skep volume move', or \
         'skep volume pin --add' for a second volume of that name", .0.name, .0.hostname
    )]
    Apart(Box<VolumePin>),
    /// The data of its group is on several nodes.
    #[error("{WAITING_FOR_GROUP}: {0}")]
    Group(#[from] Split),
    /// A backup must not run on an empty volume.
    #[error(
        "{WAITING} {0}, which is on no node or on several; name the node with 'skep volume pin'"
    )]
    NotPinned(String),
    /// A further replica must not take outdated data for its own.
    #[error(
        "{WAITING} {name}, of which {hostname} has an old copy; delete that with 'skep volume rm', or use it with 'skep volume pin --add --force'"
    )]
    OldCopy {
        /// The volume.
        name: String,
        /// The node that the task would get.
        hostname: String,
    },
    /// The node lacks the data that the pin names, or must confirm it first.
    #[error("{WAITING} {name}, which {obstacle}")]
    WrongData {
        /// The volume.
        name: String,
        /// The cause, and the ways out.
        obstacle: Box<Obstacle>,
    },
    /// The leader asks the node which data it has.
    #[error("{WAITING}s, whose data is being checked")]
    Unchecked,
    /// An operation has locked the volume.
    #[error("{WAITING} {name}, which is locked for {purpose}")]
    Locked {
        /// The volume.
        name: String,
        /// The operation.
        purpose: String,
    },
    /// The task is of a job that needs its volumes on this node for itself.
    #[error("{WAITING}s, whose other users are stopped first")]
    InUse(NodeId),
}

/// The only node that a new task may get; `None` if any will do. A node that its label names
/// already is kept where that is possible.
pub fn node_for(
    tables: &Tables,
    service: &Service,
    task: &Task,
) -> Result<Option<NodeId>, DataWait> {
    let (mounted, is_sticky, labelled) =
        (of_task(task), is_sticky(tables, service), pinned_node(task));
    if !task.node_id.is_empty() {
        return Ok(labelled);
    }
    if let Some((service, task)) = as_task_of_slot(tables, service, task) {
        let node = node_for(tables, &service, &task)?;
        return Ok(node.or_else(|| crate::one_off::node_with_files(tables, &service, &task)));
    }
    if let Some(members) = Members::of_service(tables, service) {
        return Ok(members.node(tables)?.or(labelled));
    }
    if mounted.is_empty() && !is_sticky {
        return Ok(labelled);
    }
    let record = match sticky::get(tables, names::service(service), task.slot) {
        Err(_) if labelled.is_some() || !is_sticky => None,
        record => record?,
    };
    let slot = DataOfSlot { tables, task, mounted, is_sticky, record };
    if let Some(recorded) = slot.recorded_node().filter(|node| is_sticky && !slot.has_left(*node)) {
        // The label may be older than a move of the pins.
        let labelled = labelled.filter(|node| !slot.has_pin_on(recorded) || slot.has_pin_on(*node));
        return slot.check_pins(labelled.unwrap_or(recorded)).map(Some);
    }
    let candidates = slot.common_pins(&ServiceSettings::of_service(service))?;
    Ok(slot.choose(candidates).or(labelled).or_else(|| slot.first_node()))
}

/// The same, whatever the task's label names.
pub fn node_without_label(
    tables: &Tables,
    service: &Service,
    task: &Task,
) -> Result<Option<NodeId>, DataWait> {
    let mut task = task.clone();
    skep_proto::sticky::pin(&mut task, None);
    node_for(tables, service, &task)
}

/// Checks that no lock and no wrong data keeps the task from its volumes on this node.
pub fn check_locks(
    tables: &Tables,
    service: &Service,
    task: &Task,
    node: NodeId,
) -> Result<(), DataWait> {
    let mounted = of_task(task);
    let mut needs_lock = !mounted.is_empty()
        && ServiceSettings::of_service(service).stop_limit().is_ok_and(|limit| limit.is_some());
    for Mounted { name, .. } in mounted {
        let pin = volumes::pin(tables, &name, node.as_str())?;
        match pin.as_ref().and_then(|pin| pin.lock.as_ref()) {
            Some(lock) if lock.job_id == service.id => needs_lock = false,
            Some(lock) => return Err(DataWait::Locked { name, purpose: lock.purpose.clone() }),
            None if task.node_id.is_empty() && is_outdated(tables, &name, node) => {
                let hostname = volumes::hostname(tables, node.as_str()).to_owned();
                return Err(DataWait::OldCopy { name, hostname });
            }
            None => {}
        }
        if let Some(obstacle) = pin.and_then(|pin| data_obstacle(tables, service, task, &pin)) {
            return Err(DataWait::WrongData { name, obstacle: obstacle.into() });
        }
    }
    if needs_lock { Err(DataWait::InUse(node)) } else { Ok(()) }
}

/// A volume without its data admits only the job that restores it.
fn data_obstacle(
    tables: &Tables,
    service: &Service,
    task: &Task,
    pin: &VolumePin,
) -> Option<Obstacle> {
    if pinned_data::is_just_restored(tables) {
        return pinned_data::obstacle_in(pin, State::Restored);
    }
    if pinned_data::is_wrong(pin) && pinned_data::restores(service, task, &pin.name) {
        return None;
    }
    pinned_data::obstacle(pin)
}

/// Whether a move has left the volume on this node, and its pin is elsewhere.
fn is_outdated(tables: &Tables, name: &str, node: NodeId) -> bool {
    let copy = skep_resources::get::<VolumeCopy>(tables, &[name, node.as_str()]);
    copy.is_ok_and(|copy| copy.is_some_and(|copy| copy.is_old))
        && volumes::is_pinned(tables, name)
        && !volumes::is_pinned_on(tables, name, node.as_str())
}

/// Records where the data of a task is: in the transaction that assigns it, or once it has shown
/// that the node has its host paths.
pub fn record(
    tx: &mut Tx,
    service: &Service,
    task: &Task,
    node: NodeId,
) -> Result<(), RecordError> {
    if let Some((service, task)) = as_task_of_slot(tx, service, task) {
        return record(tx, &service, &task, node);
    }
    if let Some(members) = Members::of_service(tx, service) {
        members.pin_volumes(tx, task, node.as_str())?;
    }
    if let Some(spec) = service.spec.as_ref().filter(|_| is_sticky(tx, service)) {
        // An unreadable record stays as it is. The task's label names the node.
        if sticky::get(tx, names::service(service), task.slot).is_ok() {
            sticky::set(tx, names::service(service), task.slot, Some(node))?;
            let paths = host_paths::of_task(spec, task.spec.as_deref());
            sticky::add_paths(tx, names::service(service), task.slot, paths)?;
        }
        volumes::pin_for_task(tx, task, node.as_str())?;
    }
    of_task(task).into_iter().try_for_each(|Mounted { name, .. }| {
        volumes::record_copy(tx, &VolumeCopy { name, node_id: node.to_string(), is_old: false })
    })
}

struct DataOfSlot<'a> {
    tables: &'a Tables,
    task: &'a Task,
    mounted: Vec<Mounted>,
    is_sticky: bool,
    record: Option<StickySlot>,
}

impl DataOfSlot<'_> {
    fn recorded_node(&self) -> Option<NodeId> {
        self.record.as_ref()?.node_id.parse().ok()
    }

    /// The position of the slot in its service, from 0.
    fn index(&self) -> usize {
        self.task.slot.saturating_sub((!is_of_job(self.task)).into()) as usize
    }

    fn has_pin_on(&self, node: NodeId) -> bool {
        self.mounted
            .iter()
            .any(|volume| volumes::is_pinned_on(self.tables, &volume.name, node.as_str()))
    }

    /// Whether all data of the slot has moved away from this node. A move cannot update the record
    /// of a removed service that has only followed the pins of another.
    fn has_left(&self, node: NodeId) -> bool {
        let has_moved = |Mounted { name, .. }: &Mounted| {
            !volumes::is_pinned_on(self.tables, name, node.as_str())
                && self.binding_pins(name).is_ok_and(|pins| !pins.is_empty())
                && volumes::holders(self.tables, name).all(|holder| holder.id != node.as_str())
        };
        !self.mounted.is_empty()
            && other_data(self.task.spec.as_deref()).is_none()
            && self.mounted.iter().all(has_moved)
    }

    fn check_pins(&self, node: NodeId) -> Result<NodeId, DataWait> {
        for Mounted { name, .. } in &self.mounted {
            if !volumes::is_pinned_on(self.tables, name, node.as_str())
                && let Some(pin) = self.binding_pins(name)?.pop()
            {
                return Err(DataWait::Apart(pin.into()));
            }
        }
        Ok(node)
    }

    /// The pins of a volume that the slot must choose from. There are none for a further replica
    /// of the sticky service that has pinned it, or of its successor: that gets its own volume.
    fn binding_pins(&self, name: &str) -> Result<Vec<VolumePin>, ReadError> {
        let is_own =
            |pin: &VolumePin| pin.service_name.eq_ignore_ascii_case(service_name(self.task));
        if self.is_sticky
            && skep_resources::list(self.tables, &[name]).flatten().any(|pin| is_own(&pin))
        {
            return Ok(Vec::new());
        }
        let pins = volumes::pins(self.tables, name)?;
        let is_successor =
            self.is_sticky && pins.iter().all(|pin| has_removed_owner(self.tables, pin));
        Ok(if is_successor && self.index() >= pins.len() { Vec::new() } else { pins })
    }

    /// A pin for each node that has all pinned volumes, and those that a backup needs.
    fn common_pins(&self, settings: &ServiceSettings<'_>) -> Result<Vec<VolumePin>, DataWait> {
        let mut common: Vec<VolumePin> = Vec::new();
        for Mounted { name, is_read_only } in &self.mounted {
            let mut pins = self.binding_pins(name)?;
            if pins.is_empty() && *is_read_only && settings.backup.get() == Some(true) {
                let node =
                    self.only_holder(name).ok_or_else(|| DataWait::NotPinned(name.clone()))?;
                pins.push(volumes::new_pin(self.tables, name, node.as_str()));
            }
            let Some(first) = pins.first() else { continue };
            if common.is_empty() {
                common = pins;
                continue;
            }
            common.retain(|kept| pins.iter().any(|pin| pin.node_id == kept.node_id));
            if common.is_empty() {
                return Err(DataWait::Apart(first.clone().into()));
            }
        }
        match self.mounted.first() {
            Some(Mounted { name, .. })
                if common.is_empty() && settings.stop_volume_users.is_set() =>
            {
                let node =
                    self.only_holder(name).ok_or_else(|| DataWait::NotPinned(name.clone()))?;
                Ok(vec![volumes::new_pin(self.tables, name, node.as_str())])
            }
            _ => Ok(common),
        }
    }

    /// Of several nodes, a slot keeps the one that it had. New slots take them in turn.
    fn choose(&self, pins: Vec<VolumePin>) -> Option<NodeId> {
        let mut nodes: Vec<NodeId> =
            pins.iter().filter_map(|pin| pin.node_id.parse().ok()).collect();
        let first = *nodes.first()?;
        let constraints = self.constraints();
        nodes.retain(|id| self.tables.get::<Node>(id).is_none_or(|node| constraints.matches(node)));
        let earlier = [pinned_node(self.task), self.last_node(), self.recorded_node()];
        let kept = earlier.into_iter().flatten().find(|node| nodes.contains(node));
        kept.or_else(|| Some(nodes[self.index().checked_rem(nodes.len())?])).or(Some(first))
    }

    fn last_node(&self) -> Option<NodeId> {
        let service = self.task.service_id.parse().ok().filter(|_| !is_of_job(self.task))?;
        let tasks = self.tables.find::<Task>(By::Slot(service, self.task.slot));
        let node =
            |task: &Arc<Task>| Some((created_at(task), task.node_id.parse::<NodeId>().ok()?));
        tasks.filter_map(node).max().map(|(_, node)| node)
    }

    /// A sticky slot begins where its volume exists already.
    fn first_node(&self) -> Option<NodeId> {
        if !self.is_sticky || self.record.is_some() {
            return None;
        }
        let mut unpinned =
            self.mounted.iter().filter(|volume| !volumes::is_pinned(self.tables, &volume.name));
        unpinned.find_map(|volume| self.only_holder(&volume.name))
    }

    /// The node that has the volume, if the constraints allow exactly one such node.
    fn only_holder(&self, name: &str) -> Option<NodeId> {
        let constraints = self.constraints();
        let mut nodes =
            volumes::holders(self.tables, name).filter(|node| constraints.matches(node));
        nodes.next().filter(|_| nodes.next().is_none())?.id.parse().ok()
    }

    fn constraints(&self) -> Constraints {
        self.task.spec.as_deref().map(Constraints::of).unwrap_or_default()
    }
}

/// Whether a sticky service has made the pin, and does not exist any more.
pub fn has_removed_owner(tables: &Tables, pin: &VolumePin) -> bool {
    !pin.service_name.is_empty()
        && tables.find_one::<Service>(By::Name(pin.service_name.clone())).is_none()
}
