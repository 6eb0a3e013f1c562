//! Finds the node of a data group.

use std::collections::BTreeSet;

use skep_objects::{
    node::{constraint::Constraints, is_drained, is_lost},
    task::{is_alive, is_of_job, is_on_worker, state},
    volumes::{data_group::is_of_member, host_paths, of_task, service_name, spec_name},
};
use skep_proto::{
    ids::NodeId,
    local_data::local_data,
    skep::StickySlot,
    swarmkit::{Node, Task, TaskState},
};
use skep_store::Tables;

use super::{
    Members,
    split::{Data, Place, Split},
};
use crate::{copies, pins};

impl Members {
    /// Returns the node on which all tasks of the group must run, or `None` if any will do.
    pub(crate) fn node(&self, tables: &Tables) -> Result<Option<NodeId>, Split> {
        let slots = self.slots(tables)?;
        let mut places = self.recorded_places(tables, &slots)?;
        let is_freed = places.is_empty() && slots.iter().any(|slot| slot.node_id.is_empty());
        if !is_freed && self.sticky(tables).next().is_some() {
            places.extend(self.unpinned_places(tables));
        }
        if let Some(node_id) = common_node(tables, &places)? {
            return Ok(node_id.parse().ok());
        }
        // Nothing shows data, so the first member that has got a node leads the others.
        let leads = |task: &&Task| {
            (is_of_member(task) || has_data(task)) && keeps_tasks(tables, &task.node_id)
        };
        let running = self.tasks(tables).filter(|task| is_on_worker(task)).filter(leads);
        let running = running.min_by_key(|task| !is_alive(task));
        let recorded = slots.iter().map(|slot| &slot.node_id).find(|id| !id.is_empty());
        let has_completed = |task: &&Task| {
            !is_freed && is_of_job(task) && state(task) == TaskState::Complete as i32
        };
        let completed = || self.tasks(tables).filter(has_completed).find(leads);
        let node_id = running.map(|task| &task.node_id).or(recorded);
        Ok(node_id.or_else(|| Some(&completed()?.node_id)).and_then(|id| id.parse().ok()))
    }

    /// Checks that they can become a group: it has one node, and no task uses its data on another.
    pub fn check(&self, tables: &Tables) -> Result<(), Split> {
        self.node(tables)?;
        let mut places = self.recorded_places(tables, &self.slots(tables)?)?;
        let names = self.volumes();
        let paths = self.host_paths();
        for task in self.tasks(tables).filter(|task| is_alive(task) && is_on_worker(task)) {
            let mounted = of_task(task).into_iter().filter(|volume| names.contains(&volume.name));
            let binds = skep_objects::volumes::mounts(task.spec.as_deref()).iter();
            let written = binds.filter(|mount| {
                paths.iter().any(|path| path.is_written && path.path == mount.source)
            });
            let service = service_name(task);
            let data =
                mounted.map(|volume| Data::Volume(volume.name)).chain(written.map(|mount| {
                    Data::Path { service: service.into(), path: mount.source.clone() }
                }));
            places.extend(data.map(|data| Place { data, node_ids: [task.node_id.clone()].into() }));
        }
        if self.sticky(tables).next().is_some() {
            common_node(tables, &places).map(drop)
        } else {
            Ok(())
        }
    }

    /// Returns the recorded locations of the group's data: its pins, and the host paths that sticky
    /// slots have written to.
    fn recorded_places(&self, tables: &Tables, slots: &[StickySlot]) -> Result<Vec<Place>, Split> {
        let mut places = Vec::new();
        for slot in slots.iter().filter(|slot| !slot.host_paths.is_empty()) {
            let is_owner = |name: &str| name.eq_ignore_ascii_case(&slot.service_name);
            let owner = self.0.iter().filter(|spec| is_owner(spec_name(spec)));
            let mut paths = owner.flat_map(host_paths::of_spec);
            if let Some(written) =
                paths.find(|bind| bind.is_written && slot.host_paths.contains(&bind.path))
            {
                let data = Data::Path { service: slot.service_name.clone(), path: written.path };
                places.push(Place { data, node_ids: [slot.node_id.clone()].into() });
            }
        }
        for name in self.volumes() {
            let pins = pins::of_volume(tables, &name)?;
            if !pins.is_empty() {
                let node_ids = pins.into_iter().map(|pin| pin.node_id).collect();
                places.push(Place { data: Data::Volume(name), node_ids });
            }
        }
        Ok(places)
    }

    /// Returns the locations of the volumes that exist without a pin, on nodes that the constraints
    /// allow. If tasks use some of several copies, only those count.
    fn unpinned_places(&self, tables: &Tables) -> Vec<Place> {
        let tasks = self.0.iter().filter_map(|spec| spec.task.as_deref());
        let is_allowed =
            |node: &&Node| tasks.clone().all(|task| Constraints::of(task).matches(node));
        let place = |name: String| {
            let keepers = copies::keepers(tables, &name).filter(is_allowed);
            let mut node_ids = BTreeSet::from_iter(keepers.map(|node| node.id.clone()));
            let uses = |task: &&Task| {
                node_ids.contains(&task.node_id)
                    && is_on_worker(task)
                    && of_task(task).iter().any(|volume| volume.name == name)
            };
            let used = BTreeSet::from_iter(
                self.tasks(tables).filter(uses).map(|task| task.node_id.clone()),
            );
            if !used.is_empty() {
                node_ids = used;
            }
            (!node_ids.is_empty()).then_some(Place { data: Data::Volume(name), node_ids })
        };
        let unpinned = self.volumes().into_iter().filter(|name| !pins::is_pinned(tables, name));
        unpinned.filter_map(place).collect()
    }
}

/// Returns the one node that has all of this data, or `None` if there is no data.
fn common_node(tables: &Tables, places: &[Place]) -> Result<Option<String>, Split> {
    let Some(narrowest) = places.iter().min_by_key(|place| place.node_ids.len()) else {
        return Ok(None);
    };
    let mut common = narrowest.node_ids.clone();
    for place in places {
        common.retain(|id| place.node_ids.contains(id));
        if common.is_empty() {
            return Err(Split::apart(tables, narrowest, place));
        }
    }
    if common.len() > 1 { Err(Split::several(tables, narrowest)) } else { Ok(common.pop_first()) }
}

fn has_data(task: &Task) -> bool {
    task.spec.as_deref().is_some_and(|spec| !local_data(spec).is_empty())
}

/// Returns whether the node exists and is neither lost nor drained, so that its tasks are not about
/// to be replaced elsewhere.
fn keeps_tasks(tables: &Tables, node_id: &str) -> bool {
    tables.get_text::<Node>(node_id).is_some_and(|node| !is_lost(node) && !is_drained(node))
}
