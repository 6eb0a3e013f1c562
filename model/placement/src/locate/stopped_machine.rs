//! A task with local data waits for a machine that reboots, also if its service is not sticky.

use skep_objects::{
    service::{is_global, is_job},
    task::created_at,
    volumes::sticky,
};
use skep_proto::{
    ids::NodeId,
    local_data::spec_needs_local_data,
    sticky::required_node,
    swarmkit::{Service, Task},
};
use skep_records::reboots::is_stopped;
use skep_store::{By, Tables};

/// Returns whether the service has data and this node's machine is stopped. Its tasks then stay on
/// the node.
pub(super) fn keeps(tables: &Tables, service: &Service, node_id: &str) -> bool {
    has_data(service) && is_stopped(tables, node_id)
}

/// Returns the node of the slot's last task, if the service has data and that machine is stopped.
/// The `new` task then stays on that node.
pub(super) fn node(tables: &Tables, service: &Service, new: &Task) -> Option<NodeId> {
    let service_id = service.id.parse().ok().filter(|_| has_data(service))?;
    let earlier = tables.find::<Task>(By::Slot(service_id, new.slot));
    let nodes = earlier.filter_map(|task| Some((created_at(task), required_node(task)?)));
    nodes.max().map(|(_, node)| node).filter(|node| is_stopped(tables, node.as_str()))
}

fn has_data(service: &Service) -> bool {
    let needs_data = |spec| spec_needs_local_data(spec) && sticky::label(spec) != Some(false);
    !is_global(service) && !is_job(service) && service.spec.as_ref().is_some_and(needs_data)
}
