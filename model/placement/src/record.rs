//! Records on which node the data of a task is: its sticky slot, its pins and its copies.

use std::sync::Arc;

use skep_objects::{
    names,
    node::is_down_or_removed,
    service::one_off::as_task_of_slot,
    task::{is_on_worker, is_wanted, state, task_source::TaskSource},
    volumes::{
        host_paths::{self, had_paths, is_compose, lacked_path},
        must_stop, of_slot, of_task,
        sticky::is_sticky,
    },
};
use skep_proto::{
    ids::NodeId,
    local_data::{local_data, spec_needs_local_data},
    skep::VolumePin,
    swarmkit::{Service, Task, TaskState},
};
use skep_records::RecordError;
use skep_store::{Tables, Tx};

use crate::{Members, Question, Subject, copies, locate, paths::is_on_trial, pins, sticky_slots};

/// Records the data of a task in the transaction that assigns it, unless the node gets it on trial.
pub fn assignment(
    tx: &mut Tx,
    service: &Service,
    task: &Task,
    node: NodeId,
) -> Result<(), RecordError> {
    if Question::Paths.is_skipped_on(task, node) { Ok(()) } else { record(tx, service, task, node) }
}

/// Records the data of the task with this ID, whose engine has accepted its unchecked paths.
pub fn after_trial(tx: &mut Tx, id: &str) -> Result<(), RecordError> {
    let task = tx.get_text::<Task>(id).filter(|task| Question::Paths.was_skipped(task)).cloned();
    let Some(task) = task else { return Ok(()) };
    let service = tx.get_text::<Service>(&task.service_id).cloned();
    if let (Some(service), Ok(node)) = (service, task.node_id.parse()) {
        // The slot may have been freed or moved since.
        let unassigned = Task { node_id: String::new(), ..Task::clone(&task) };
        let required = locate(tx, Subject::TaskWithoutLabel(&service, &unassigned));
        if required.is_ok_and(|required| required.is_none_or(|required| required == node)) {
            record(tx, &service, &task, node)?;
        }
    }
    let mut task = Task::clone(&task);
    Question::Paths.set(&mut task, None);
    tx.update(task)?;
    Ok(())
}

fn record(tx: &mut Tx, service: &Service, task: &Task, node: NodeId) -> Result<(), RecordError> {
    if let Some((service, task)) = as_task_of_slot(tx, service, task) {
        return record(tx, &service, &task, node);
    }
    if let Some(members) = Members::of_service(tx, service) {
        members.pin_volumes(tx, task, node.as_str())?;
    }
    if let Some(spec) = service.spec.as_ref().filter(|_| is_sticky(tx, service)) {
        // An unreadable record stays as it is. The task's label names the node.
        if sticky_slots::get(tx, names::service(service), task.slot).is_ok() {
            sticky_slots::set(tx, names::service(service), task.slot, Some(node))?;
            let paths = host_paths::of_task(spec, task.spec.as_deref());
            sticky_slots::add_paths(tx, names::service(service), task.slot, paths)?;
        }
        pins::add_for_task(tx, task, node.as_str())?;
    }
    of_task(task).iter().try_for_each(|volume| copies::record(tx, &volume.name, node.as_str()))
}

/// Records the node of a sticky slot from its `tasks`, which may have run before the service became
/// sticky, and pins its volumes.
pub fn slot(
    tx: &mut Tx,
    source: TaskSource<'_>,
    slot: u64,
    tasks: &[&Arc<Task>],
) -> Result<(), RecordError> {
    let service = source.service();
    // An unreadable record stays as it is, and must not prevent the slot's other changes.
    if sticky_slots::get(tx, names::service(service), slot).is_err() {
        return Ok(());
    }
    let Some(node) = last_node(tx, service, slot, tasks) else { return Ok(()) };
    let is_there = |task: &&Arc<Task>| {
        occupies(tx, task) && task.node_id == node.as_str() && shows_data(service, task)
    };
    let running = tasks.iter().copied().find(is_there).cloned();
    // The slot of a member follows its group, and must not pin a volume anywhere else.
    if let Some(members) = Members::of_service(tx, service) {
        return match running.filter(|task| had_paths(task) && members.node(tx) == Ok(Some(node))) {
            Some(task) => record(tx, service, &task, node),
            None => Ok(()),
        };
    }
    sticky_slots::set(tx, names::service(service), slot, Some(node))?;
    if let Some(task) = running {
        if let Some(spec) = source.spec().filter(|_| had_paths(&task)) {
            let paths = host_paths::of_task(spec, task.spec.as_deref());
            sticky_slots::add_paths(tx, names::service(service), slot, paths)?;
        }
        return pins::add_for_task(tx, &task, node.as_str());
    }
    for volume in source.spec().into_iter().flat_map(|spec| of_slot(spec, slot)) {
        if !pins::is_pinned(tx, &volume.name) {
            let pin = pins::new(tx, &volume.name, node.as_str());
            let service_name = names::service(service).into();
            pins::add(tx, &VolumePin { service_name, slot, ..pin })?;
        }
    }
    Ok(())
}

/// Returns the node that has the data of a sticky slot: the one that runs its task, else the
/// recorded one, else that of the last of its `tasks`, which are sorted by age.
pub fn last_node(
    tables: &Tables,
    service: &Service,
    slot: u64,
    tasks: &[&Arc<Task>],
) -> Option<NodeId> {
    let tasks = tasks.iter().filter(|task| shows_data(service, task));
    let running =
        tasks.clone().filter(|task| occupies(tables, task)).max_by_key(|task| state(task));
    if let Some(task) = running {
        return task.node_id.parse().ok();
    }
    // The scheduler keeps an unpinned task pending while its slot's record cannot be read.
    let Ok(record) = sticky_slots::get(tables, names::service(service), slot) else { return None };
    if let Some(record) = record {
        return record.node_id.parse().ok();
    }
    let assigned = tasks.filter(|task| !task.node_id.is_empty());
    assigned.max_by_key(|task| state(task) != TaskState::Rejected as i32)?.node_id.parse().ok()
}

/// Whether the node of a task says where the data of its slot is. A service of a Compose project
/// that gets its first data must be free to go where that exists.
fn shows_data(service: &Service, task: &Task) -> bool {
    let had_none = || task.spec.as_deref().is_none_or(|spec| local_data(spec).is_empty());
    let is_misplaced = service.spec.as_ref().is_some_and(|spec| {
        is_compose(spec) && (lacked_path(task) || spec_needs_local_data(spec) && had_none())
    });
    !is_misplaced && !is_on_trial(task)
}

/// Whether the task is wanted, and a node that is up has it.
pub(crate) fn occupies(tables: &Tables, task: &Task) -> bool {
    is_wanted(task)
        && is_on_worker(task)
        && !must_stop(task)
        && !is_down_or_removed(tables, &task.node_id)
}
