//! The node of a task by its sticky slot and the pins of its volumes.

use std::sync::Arc;

use skep_objects::{
    names,
    node::constraint::Constraints,
    settings::ServiceSettings,
    task::{created_at, is_of_job},
    volumes::{Mounted, of_task, other_data, service_name, sticky::is_sticky},
};
use skep_proto::{
    ids::NodeId,
    skep::{StickySlot, VolumePin},
    swarmkit::{Node, Service, Task},
};
use skep_records::{ReadError, list_readable};
use skep_store::{By, Tables};

use crate::{DataWait, copies, pins, sticky_slots};

/// `labelled` is the node that the task keeps if it can.
pub(super) fn node(
    tables: &Tables,
    service: &Service,
    task: &Task,
    labelled: Option<NodeId>,
) -> Result<Option<NodeId>, DataWait> {
    let mounted = of_task(task);
    let is_sticky = is_sticky(tables, service);
    if mounted.is_empty() && !is_sticky {
        return Ok(labelled);
    }
    let record = match sticky_slots::get(tables, names::service(service), task.slot) {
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
    Ok(slot.choose(candidates, labelled).or(labelled).or_else(|| slot.first_node()))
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

    /// Returns the zero-based position of the slot in its service.
    fn index(&self) -> usize {
        self.task.slot.saturating_sub((!is_of_job(self.task)).into()) as usize
    }

    fn has_pin_on(&self, node: NodeId) -> bool {
        self.mounted
            .iter()
            .any(|volume| pins::is_pinned_on(self.tables, &volume.name, node.as_str()))
    }

    /// Whether all data of the slot has moved away from this node. A move cannot update the record
    /// of a removed service that has only followed the pins of another.
    fn has_left(&self, node: NodeId) -> bool {
        let has_moved = |Mounted { name, .. }: &Mounted| {
            !pins::is_pinned_on(self.tables, name, node.as_str())
                && self.binding_pins(name).is_ok_and(|pins| !pins.is_empty())
                && copies::keepers(self.tables, name).all(|keeper| keeper.id != node.as_str())
        };
        !self.mounted.is_empty()
            && other_data(self.task.spec.as_deref()).is_none()
            && self.mounted.iter().all(has_moved)
    }

    fn check_pins(&self, node: NodeId) -> Result<NodeId, DataWait> {
        for Mounted { name, .. } in &self.mounted {
            if !pins::is_pinned_on(self.tables, name, node.as_str())
                && let Some(pin) = self.binding_pins(name)?.pop()
            {
                return Err(DataWait::Apart(pin.into()));
            }
        }
        Ok(node)
    }

    /// Returns the pins of a volume that the slot must choose from. There are none for a further
    /// replica of the sticky service that has pinned it, or of that service's successor, because
    /// such a replica gets its own volume.
    fn binding_pins(&self, name: &str) -> Result<Vec<VolumePin>, ReadError> {
        let is_own =
            |pin: &VolumePin| pin.service_name.eq_ignore_ascii_case(service_name(self.task));
        if self.is_sticky && list_readable(self.tables, &[name]).any(|pin| is_own(&pin)) {
            return Ok(Vec::new());
        }
        let pins = pins::of_volume(self.tables, name)?;
        let is_successor =
            self.is_sticky && pins.iter().all(|pin| pins::has_removed_owner(self.tables, pin));
        Ok(if is_successor && self.index() >= pins.len() { Vec::new() } else { pins })
    }

    /// A pin for each node that has all pinned volumes, and those that a backup needs.
    fn common_pins(&self, settings: &ServiceSettings<'_>) -> Result<Vec<VolumePin>, DataWait> {
        let mut common: Vec<VolumePin> = Vec::new();
        for Mounted { name, is_read_only } in &self.mounted {
            let mut pins = self.binding_pins(name)?;
            if pins.is_empty() && *is_read_only && settings.backup.get() == Some(true) {
                pins.push(self.pin_on_only_keeper(name)?);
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
                Ok(vec![self.pin_on_only_keeper(name)?])
            }
            _ => Ok(common),
        }
    }

    /// Chooses one of the nodes that a volume is pinned to. A slot keeps the node that it had; new
    /// slots are distributed round-robin.
    fn choose(&self, pins: Vec<VolumePin>, labelled: Option<NodeId>) -> Option<NodeId> {
        let mut nodes: Vec<NodeId> =
            pins.iter().filter_map(|pin| pin.node_id.parse().ok()).collect();
        let first = *nodes.first()?;
        let constraints = self.constraints();
        nodes.retain(|id| self.tables.get::<Node>(id).is_none_or(|node| constraints.matches(node)));
        let earlier = [labelled, self.last_node(), self.recorded_node()];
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
            self.mounted.iter().filter(|volume| !pins::is_pinned(self.tables, &volume.name));
        unpinned.find_map(|volume| self.only_keeper(&volume.name))
    }

    fn pin_on_only_keeper(&self, name: &str) -> Result<VolumePin, DataWait> {
        let node = self.only_keeper(name).ok_or_else(|| DataWait::NotPinned(name.to_owned()))?;
        Ok(pins::new(self.tables, name, node.as_str()))
    }

    /// Returns the node that has the volume, if the constraints allow exactly one such node.
    fn only_keeper(&self, name: &str) -> Option<NodeId> {
        let constraints = self.constraints();
        copies::only_keeper(self.tables, name, |node| constraints.matches(node))
    }

    fn constraints(&self) -> Constraints {
        self.task.spec.as_deref().map(Constraints::of).unwrap_or_default()
    }
}
