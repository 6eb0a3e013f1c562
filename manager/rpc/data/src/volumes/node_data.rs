//! Describes how draining or removing nodes affects data outside of named local volumes. Named
//! local volumes are covered by the list of volumes.

use skep_objects::{
    names,
    node::machines,
    quote::bare,
    service::is_global,
    task::{
        containers::{service, tasks_of},
        is_alive, is_on_worker,
    },
    volumes::{other_data, sticky::is_sticky},
};
use skep_placement::sticky_slots;
use skep_proto::{
    local_data::needs_local_data,
    skep::{ListNodeDataRequest, NodeData, StickySlot},
    swarmkit::{Node, Service, Task, Volume},
};
use skep_resource_usage::Samples;
use skep_scheduler::{can_attach, placement::node_accepts_tasks};
use skep_store::{By, Tables};
use skep_volumes::anonymous::{self, AnonymousData};

pub fn list(tables: &Tables, samples: &Samples, request: &ListNodeDataRequest) -> Vec<NodeData> {
    let is_asked = |node: &Node| request.node_ids.contains(&node.id);
    let has_target = |volume: &Volume| {
        machines(tables)
            .any(|node| !is_asked(node) && node_accepts_tasks(node) && can_attach(volume, node))
    };
    let slots = Vec::from_iter(sticky_slots::readable(tables));
    let mut found = Vec::new();
    for node in machines(tables).filter(|node| is_asked(node)) {
        let mut lost = anonymous::on_node(tables, samples, node);
        // Many agents declare a volume for a cache, and all of them stop with the node.
        lost.retain(|data| !is_global(data.service) || data.mount_above().is_some());
        found.extend(lost.iter().map(of_anonymous_volume));
        let here = slots.iter().filter(|slot| slot.node_id == node.id);
        found.extend(here.filter_map(|slot| of_idle_slot(tables, node, slot)));
        if request.is_removal {
            found.extend(of_bind_mounts(tables, node));
            found.extend(skep_csi::node_data::of_removal(tables, node));
        } else {
            found.extend(skep_csi::node_data::of_drain(tables, node, has_target));
        }
    }
    found
}

fn of_anonymous_volume(data: &AnonymousData<'_>) -> NodeData {
    let left_behind = format!("the anonymous volume at {}", bare(data.path));
    NodeData {
        service_name: names::service(data.service).to_owned(),
        task_id: data.task.id.clone(),
        warning: format!(
            "{} loses the data in {left_behind}, which its image declares",
            names::task(data.task)
        ),
        left_behind,
        ..Default::default()
    }
}

/// A sticky slot that has no task on its node now, and data that no pin shows.
fn of_idle_slot(tables: &Tables, node: &Node, slot: &StickySlot) -> Option<NodeData> {
    let owner = service(tables, &slot.service_name).filter(|owner| is_sticky(tables, owner))?;
    let mount = other_data(owner.spec.as_ref()?.task.as_deref())?;
    let runs = tasks_of(tables, owner)
        .any(|task| task.slot == slot.slot && is_alive(task) && is_on_worker(task));
    let (name, host) = (names::service(owner), names::hostname(node));
    (!runs).then(|| NodeData {
        service_name: name.to_owned(),
        warning: format!(
            "{name}.{} is sticky, and has its data in {} on {host}; its next task waits for that \
             node until you release it",
            slot.slot,
            bare(&mount.source)
        ),
        ..Default::default()
    })
}

fn of_bind_mounts(tables: &Tables, node: &Node) -> Vec<NodeData> {
    let tasks = node.id.parse().into_iter().flat_map(|id| tables.find::<Task>(By::Node(id)));
    let found = tasks.filter(|task| is_alive(task) && task.slot > 0).filter_map(|task| {
        let owner = tables.get_text::<Service>(&task.service_id)?;
        let mount = other_data(task.spec.as_deref()).filter(|_| needs_local_data(owner))?;
        let (source, host) = (bare(&mount.source), names::hostname(node));
        Some(NodeData {
            service_name: names::service(owner).to_owned(),
            task_id: task.id.clone(),
            warning: format!("{} leaves its data in {source} behind on {host}", names::task(task)),
            left_behind: source,
            ..Default::default()
        })
    });
    found.collect()
}
