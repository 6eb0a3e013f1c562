//! How a volume passes from a removed service to its next writer: the old tasks stop first, and a
//! sticky successor gets their node.
//!
//! Both are decided from the stored tasks. So they hold for a new controller, and for the
//! deployment or rollback that follows a failed one.

use std::{cell::OnceCell, collections::BTreeMap, sync::Arc, time::Duration};

use skep_objects::{
    cluster,
    node::{constraint::Constraints, is_lost},
    service::{is_global, is_job},
    task::{containers::tasks_of, is_alive, is_on_worker, is_wanted},
    volumes::{
        sticky::is_sticky_in,
        writers::{written_by_task, written_volumes},
    },
};
use skep_placement::{copies, pins};
use skep_proto::swarmkit::{Node, Service, ServiceSpec, Task, TaskSpec};
use skep_store::Tables;

use super::item::Item;
use crate::{Write, swarm::name_of};

/// A volume whose earlier writer has not stopped yet.
#[derive(Clone)]
pub struct BusyVolume {
    pub name: String,
    /// The time that the earlier writer may take to stop.
    pub grace_period: Duration,
}

/// The volumes that removed or stopped services may still write to.
pub struct BusyVolumes<'a> {
    tables: &'a Tables,
    pruned: &'a [Arc<Service>],
    /// The grace period for each volume. Most steps do not need it, and it reads all tasks.
    found: OnceCell<BTreeMap<String, Duration>>,
}

impl<'a> BusyVolumes<'a> {
    /// Creates the lookup of busy volumes. The `pruned` services count as removed, even while they
    /// are still in `tables`.
    pub fn new(tables: &'a Tables, pruned: &'a [Arc<Service>]) -> BusyVolumes<'a> {
        BusyVolumes { tables, pruned, found: OnceCell::new() }
    }

    /// Returns the first busy volume that `spec` writes to and the `live` service does not yet.
    pub fn first_of(&self, spec: &ServiceSpec, live: Option<&Service>) -> Option<BusyVolume> {
        let current = live.and_then(|live| live.spec.as_ref()).map(written_volumes);
        let current = current.unwrap_or_default();
        written_volumes(spec).into_iter().filter(|name| !current.contains(name)).find_map(|name| {
            let grace_period = *self.found.get_or_init(|| self.find()).get(&name)?;
            Some(BusyVolume { name, grace_period })
        })
    }

    fn find(&self) -> BTreeMap<String, Duration> {
        let tables = self.tables;
        let mut found: BTreeMap<String, Duration> = BTreeMap::new();
        let mut add = |name: String, spec: Option<&TaskSpec>| {
            let longest = found.entry(name).or_default();
            *longest = grace_period(spec).max(*longest);
        };
        let stored = self.pruned.iter().filter_map(|old| tables.get_text::<Service>(&old.id));
        for service in stored {
            // A pruned service can get a new task until it is removed.
            if let Some(spec) = &service.spec {
                written_volumes(spec).into_iter().for_each(|name| add(name, spec.task.as_deref()));
            }
            for task in tasks_of(tables, service).filter(|task| may_write(tables, task)) {
                written_by_task(task).into_iter().for_each(|name| add(name, task.spec.as_deref()));
            }
        }
        for task in tables.all::<Task>().filter(|task| may_write(tables, task)) {
            let service = tables.get_text::<Service>(&task.service_id);
            if service.is_some() && is_wanted(task) {
                continue;
            }
            let kept = service.and_then(|service| service.spec.as_ref()).map(written_volumes);
            for name in &written_by_task(task) - &kept.unwrap_or_default() {
                add(name, task.spec.as_deref());
            }
        }
        found
    }
}

/// Whether the task runs or can still start. One on a lost node must not hold up the deployment: if
/// its volume is pinned, the orchestrator holds back the next task on that node.
fn may_write(tables: &Tables, task: &Task) -> bool {
    let is_node_up = || tables.get_text::<Node>(&task.node_id).is_some_and(|node| !is_lost(node));
    (is_alive(task) || is_on_worker(task)) && (task.node_id.is_empty() || is_node_up())
}

fn grace_period(spec: Option<&TaskSpec>) -> Duration {
    let period =
        spec.and_then(TaskSpec::container).and_then(|container| container.stop_grace_period);
    period.and_then(|period| Duration::try_from(period).ok()).unwrap_or_default()
}

/// Pins the volumes that sticky items take over from `pruned` services that are not sticky. Only
/// their tasks show which of several nodes has the current data.
pub fn pins(tables: &Tables, pruned: &[Arc<Service>], items: &[Item]) -> Vec<Write> {
    let is_pruned = |name: &str| pruned.iter().any(|service| name_of(&**service) == name);
    let is_undecided = |name: &str| {
        // A controller may have stopped between two of these pins.
        let Ok(pins) = pins::of_volume(tables, name) else { return false };
        let is_free = pins.iter().all(|pin| is_pruned(&pin.service_name));
        is_free && copies::keepers(tables, name).nth(1).is_some()
    };
    let mut pins = BTreeMap::new();
    let replicated = pruned.iter().filter(|service| !is_global(service) && !is_job(service));
    let tasks = replicated.flat_map(|service| tasks_of(tables, service));
    for task in tasks.filter(|task| is_alive(task) && is_on_worker(task)) {
        let Some(node) = tables.get_text::<Node>(&task.node_id) else { continue };
        for name in written_by_task(task) {
            if is_undecided(&name)
                && !pins::is_pinned_on(tables, &name, &node.id)
                && items.iter().any(|item| stays_with(tables, &item.spec, &name, node))
            {
                let pin = pins::new_for_task(tables, &name, task, &node.id);
                pins.entry((name, node.id.as_str())).or_insert(pin);
            }
        }
    }
    let writes = pins.values().filter_map(|pin| skep_records::put(tables, pin).ok());
    // The volume may get a pin from somebody else meanwhile.
    writes.map(Write::Resource).map(Write::optional).collect()
}

/// Whether a service with this spec is sticky, writes to the volume, and may run on the node.
fn stays_with(tables: &Tables, spec: &ServiceSpec, volume: &str, node: &Node) -> bool {
    is_sticky_in(|| cluster::get(tables).map(|cluster| &**cluster), spec)
        && written_volumes(spec).contains(volume)
        && spec.task.as_deref().is_some_and(|task| Constraints::of(task).matches(node))
}
