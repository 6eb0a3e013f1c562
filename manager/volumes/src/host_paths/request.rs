//! What a held task needs, and the writes that answer it.

use std::sync::Arc;

use skep_objects::{
    data_wait,
    host_paths::{HostPath, is_compose},
    names,
    one_off::as_task_of_slot,
    sticky::is_sticky,
};
use skep_proto::{
    ids::NodeId,
    skep::StickySlot,
    sticky::{pin, pinned_node},
    swarmkit::{Node, Service, Task},
};
use skep_resources::{blocked, data_groups::Members, sticky};
use skep_scheduler::{data::node_without_label, path_check};
use skep_store::{Tables, Tx};

use super::{
    is_held,
    rules::{Host, Verdict},
};
use crate::error::Result;

/// A task that needs an answer.
pub struct Request {
    pub task: Arc<Task>,
    pub paths: Vec<HostPath>,
    /// The node that it must get anyway.
    pub required: Option<NodeId>,
    /// That node, or else the scheduler's.
    pub first: Arc<Node>,
    /// Whether another node may be the one with its data.
    pub looks_elsewhere: bool,
    /// Its own slot, or all of its group.
    pub slots: Vec<StickySlot>,
}

impl Request {
    /// `None` if the scheduler must look at the task again.
    pub fn of(tables: &Tables, task: &Arc<Task>) -> Option<Request> {
        let service = tables.get_text::<Service>(&task.service_id)?;
        let spec = service.spec.as_ref().filter(|_| blocked::reason(tables, task).is_none())?;
        let required =
            task.node_id.parse().ok().or(node_without_label(tables, service, task).ok()?);
        let first = tables.get::<Node>(&required.or(path_check::node(task))?)?.clone();
        let looks_elsewhere = is_compose(spec) && task.node_id.is_empty();
        // Its node was only the scheduler's choice, and cannot take it any more.
        if required.is_none() && !looks_elsewhere && !path_check::is_waiting(task) {
            return None;
        }
        let slots = match Members::of(tables, spec) {
            Some(members) => members.slots(tables).ok()?,
            // A one-off job must not create what its service has lost.
            None => match as_task_of_slot(tables, service, task) {
                Some((service, task)) => own_slot(tables, &service, &task),
                None => own_slot(tables, service, task),
            },
        };
        let paths = path_check::paths(tables, service, task);
        let task = task.clone();
        (!paths.is_empty()).then_some(Request {
            task,
            paths,
            required,
            first,
            looks_elsewhere,
            slots,
        })
    }

    /// Whether the operator has given up what this node has.
    pub fn has_left(&self, host: &Host) -> bool {
        self.slots.iter().any(|slot| slot.left_node_id == host.id)
    }
}

fn own_slot(tables: &Tables, service: &Service, task: &Task) -> Vec<StickySlot> {
    let record = sticky::get(tables, names::service(service), task.slot).ok().flatten();
    Vec::from_iter(record.filter(|_| is_sticky(tables, service)))
}

/// An answer is reconsidered if the scheduler cannot use its node. A request is not, if the
/// scheduler has found no node at all since.
pub fn needs_answer(tables: &Tables, task: &Task) -> bool {
    let is_stuck = task.status.as_ref().is_some_and(|status| !status.err.is_empty())
        && !data_wait::is_waiting(task)
        && pinned_node(task).is_some();
    let is_free = || {
        let service = tables.get_text::<Service>(&task.service_id);
        service.is_some_and(|service| node_without_label(tables, service, task) == Ok(None))
    };
    path_check::is_waiting(task) || is_stuck && is_free()
}

pub fn write(tx: &mut Tx, (request, verdict): (Request, Verdict)) -> Result<()> {
    // After any change, the next pass decides again.
    let current = tx.get_text::<Task>(&request.task.id).filter(|task| **task == request.task);
    let Some(mut task) = current.map(|task| Task::clone(task)) else { return Ok(()) };
    match &verdict {
        Verdict::Run { node_id, .. } | Verdict::Try { node_id } => {
            let Ok(node) = node_id.parse() else { return Ok(()) };
            if path_check::is_waiting(&task) || path_check::node(&task) != Some(node) {
                let is_checked = matches!(verdict, Verdict::Run { .. });
                path_check::answer(&mut task, node, is_checked, tx.now());
            }
        }
        Verdict::Wait(why) => {
            path_check::keep_waiting(&mut task, why);
            if task.node_id.is_empty() {
                pin(&mut task, request.required);
            }
        }
    }
    if task != *request.task {
        tx.update(task)?;
    }
    Ok(())
}

pub fn withdraw(tx: &mut Tx, id: String) -> Result<()> {
    let Some(task) = tx.get_text::<Task>(&id).filter(|task| is_held(task)) else { return Ok(()) };
    let mut task = Task::clone(task);
    path_check::clear(&mut task);
    pin(&mut task, None);
    task.status.get_or_insert_default().err.clear();
    tx.update(task)?;
    Ok(())
}
