//! The node that a task or a new volume must get. The first rule that applies decides:
//!
//! 1. A task of a global service comes with its node.
//! 2. A one-off job goes where the slot of its service would, else to that service's files.
//! 3. A member of a data group goes to the node of the group.
//! 4. Any other task follows its sticky slot and the pins of its volumes.
//! 5. Without those, a task with data waits for a machine that has shut down in an orderly way.

use skep_objects::{
    service::{is_global, one_off::as_task_of_slot},
    task::{containers::tasks_of, is_alive},
    volumes::{data_group::DataGroup, host_paths, of_task, sticky::is_sticky},
};
use skep_proto::{
    ids::NodeId,
    sticky::pinned_node,
    swarmkit::{Service, ServiceSpec, Task},
};
use skep_store::Tables;

use crate::{DataWait, Members, pins};

mod one_off;
mod slot;
mod stopped_machine;

/// The task or the services to find a node for.
#[derive(Clone, Copy, Debug)]
pub enum Subject<'a> {
    /// A task. It keeps the node that its label names, where that is possible.
    Task(&'a Service, &'a Task),
    /// A task, whatever its label names.
    TaskWithoutLabel(&'a Service, &'a Task),
    /// All tasks of these services, or a new volume that they share.
    Services(&'a Members),
}

/// Returns the only node on which the subject may run, or `None` if any will do.
pub fn locate(tables: &Tables, subject: Subject<'_>) -> Result<Option<NodeId>, DataWait> {
    match subject {
        Subject::Task(service, task) => locate_task(tables, service, task, pinned_node(task)),
        Subject::TaskWithoutLabel(service, task) => locate_task(tables, service, task, None),
        Subject::Services(members) => Ok(members.node(tables)?),
    }
}

fn locate_task(
    tables: &Tables,
    service: &Service,
    task: &Task,
    labelled: Option<NodeId>,
) -> Result<Option<NodeId>, DataWait> {
    if !task.node_id.is_empty() {
        Ok(labelled)
    } else if let Some((service, task)) = as_task_of_slot(tables, service, task) {
        let node = locate_task(tables, &service, &task, labelled)?;
        Ok(node.or_else(|| one_off::node_with_files(tables, &service, &task)))
    } else if let Some(members) = Members::of_service(tables, service) {
        Ok(members.node(tables)?.or(labelled))
    } else {
        let node = slot::node(tables, service, task, labelled)?;
        Ok(node.or_else(|| stopped_machine::node(tables, service, task)))
    }
}

/// Returns whether the task's replacement would get the same node because of its data. That holds
/// if the service is sticky or in a data group, is not global and has a volume pinned there, or has
/// data on a stopped machine.
pub fn stays_on_node(tables: &Tables, task: &Task) -> bool {
    let has_pin = || {
        of_task(task).iter().any(|volume| pins::is_pinned_on(tables, &volume.name, &task.node_id))
    };
    let service = tables.get_text::<Service>(&task.service_id);
    service.is_some_and(|service| {
        is_sticky(tables, service)
            || DataGroup::of_service(service).is_some()
            || !is_global(service) && has_pin()
            || stopped_machine::keeps(tables, service, &task.node_id)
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
