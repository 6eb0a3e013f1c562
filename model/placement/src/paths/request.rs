//! The path check that a held task waits for, and the store writes that answer it.

use std::sync::Arc;

use skep_objects::{
    names,
    service::one_off::as_task_of_slot,
    task::status_error,
    volumes::{
        host_paths::{HostPath, is_compose},
        sticky::is_sticky,
    },
};
use skep_proto::{
    ids::NodeId,
    skep::StickySlot,
    sticky::{pin, pinned_node},
    swarmkit::{Node, Service, Task},
};
use skep_records::{ReadError, RecordError, blocked};
use skep_store::{Tables, Tx};

use super::{
    is_held,
    rules::{Host, Verdict},
};
use crate::{DataWait, Members, Question, Subject, locate, sticky_slots, waits_for_data};

/// A task that needs an answer.
pub struct Request {
    pub task: Arc<Task>,
    pub paths: Vec<HostPath>,
    /// The node that it must get anyway.
    pub required: Option<NodeId>,
    /// The node to ask first: the required one, or else the one that the scheduler proposed.
    pub first: Arc<Node>,
    /// Whether nodes other than `first` may be searched for the task's host paths. True for a task
    /// that `skep up` deployed and that has no node yet.
    pub looks_elsewhere: bool,
    /// The record of the task's own slot, or those of all slots of its data group.
    pub slots: Vec<StickySlot>,
}

impl Request {
    /// `None` if the scheduler must look at the task again.
    pub fn of(tables: &Tables, task: &Arc<Task>) -> Option<Request> {
        let service = tables.get_text::<Service>(&task.service_id)?;
        let spec = service.spec.as_ref().filter(|_| blocked::reason(tables, task).is_none())?;
        let required =
            task.node_id
                .parse()
                .ok()
                .or(locate(tables, Subject::TaskWithoutLabel(service, task)).ok()?);
        let first = tables.get::<Node>(&required.or(Question::Paths.node(task))?)?.clone();
        let looks_elsewhere = is_compose(spec) && task.node_id.is_empty();
        // Its node was only the scheduler's choice, and cannot take it any more.
        if required.is_none() && !looks_elsewhere && Question::Paths.open(task).is_none() {
            return None;
        }
        let slots = match Members::of(tables, spec) {
            Some(members) => members.slots(tables),
            // A one-off job must not create what its service has lost.
            None => match as_task_of_slot(tables, service, task) {
                Some((service, task)) => own_slot(tables, &service, &task),
                None => own_slot(tables, service, task),
            },
        };
        // The scheduler reports an unreadable record.
        let Ok(slots) = slots else { return None };
        let paths = super::needed(tables, service, task);
        let task = task.clone();
        let request = Request { task, paths, required, first, looks_elsewhere, slots };
        (!request.paths.is_empty()).then_some(request)
    }

    /// Returns whether this is a former node of one of the slots, whose host paths the operator has
    /// given up.
    pub fn has_left(&self, host: &Host) -> bool {
        self.slots.iter().any(|slot| slot.left_node_id == host.id)
    }
}

fn own_slot(tables: &Tables, service: &Service, task: &Task) -> Result<Vec<StickySlot>, ReadError> {
    if !is_sticky(tables, service) {
        return Ok(Vec::new());
    }
    sticky_slots::get(tables, names::service(service), task.slot).map(Vec::from_iter)
}

/// An answer is reconsidered if the scheduler cannot use its node. A request is not, if the
/// scheduler has found no node at all since.
pub fn needs_answer(tables: &Tables, task: &Task) -> bool {
    let is_stuck =
        !status_error(task).is_empty() && !waits_for_data(task) && pinned_node(task).is_some();
    let is_free = || {
        let service = tables.get_text::<Service>(&task.service_id);
        service.is_some_and(|service| {
            locate(tables, Subject::TaskWithoutLabel(service, task)) == Ok(None)
        })
    };
    Question::Paths.open(task).is_some() || is_stuck && is_free()
}

/// Stores the answer in the task, or why it has none.
pub fn write(tx: &mut Tx, (request, verdict): (Request, Verdict)) -> Result<(), RecordError> {
    // After any change, the next pass decides again.
    let current = tx.get_text::<Task>(&request.task.id).filter(|task| **task == request.task);
    let Some(mut task) = current.map(|task| Task::clone(task)) else { return Ok(()) };
    match &verdict {
        Verdict::Run { node_id, .. } | Verdict::Try { node_id } => {
            let Ok(node) = node_id.parse() else { return Ok(()) };
            if Question::Paths.open(&task).is_some() || Question::Paths.node(&task) != Some(node) {
                let is_checked = matches!(verdict, Verdict::Run { .. });
                Question::Paths.answer(&mut task, node, is_checked, tx.now());
                if task.node_id.is_empty() {
                    pin(&mut task, Some(node));
                }
            }
        }
        Verdict::Wait(why) => {
            let proposed = Question::Paths.node(&task).map(|node| node.to_string());
            Question::Paths.set(&mut task, proposed);
            DataWait::MissingPath(why.clone()).show_in(&mut task);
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

/// Returns the task with this ID to the scheduler without an answer.
pub fn withdraw(tx: &mut Tx, id: String) -> Result<(), RecordError> {
    let Some(task) = tx.get_text::<Task>(&id).filter(|task| is_held(task)) else { return Ok(()) };
    let mut task = Task::clone(task);
    Question::Paths.set(&mut task, None);
    pin(&mut task, None);
    task.status.get_or_insert_default().err.clear();
    tx.update(task)?;
    Ok(())
}
