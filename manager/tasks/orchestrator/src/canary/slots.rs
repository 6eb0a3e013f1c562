//! Which slots are canaries, which become ones, and which return to the stable spec.

use std::sync::Arc;

use skep_objects::task::{
    created_at, ended_by_itself, is_alive, label, state, task_source::TaskSource,
};
use skep_proto::swarmkit::{Node, Service, Task, TaskState};
use skep_records::ReadResult as _;
use skep_store::Tables;

use crate::{
    dirty::{differs_from, has_other_socket, is_dirty},
    nodes::is_unavailable,
    occupants::{occupants, retried_task},
    restart::node_of,
    task::Slot,
    update::UpdatePlan,
};

/// Marks a task of the last good spec that serves until the canary of its slot runs. It is newer
/// than the canary, but does not return the slot to the stable spec.
pub(crate) const UNTIL_CANARY_LABEL: &str = "skep.until-canary";

/// Whether the newest task that holds the slot, or is tried again, has the service's new spec.
pub(crate) fn is_canary(tables: &Tables, service: &Service, tasks: &[&Arc<Task>]) -> bool {
    let occupants = occupants(service, tasks);
    // A task that is unchanged since before the update is older, also if a clock was set back.
    let record = (occupants.len() > 1)
        .then(|| skep_records::canary::get(tables, service).unreadable_as_absent());
    let began = record.flatten().map_or(0, |record| record.since_version);
    let age = |task: &&Arc<Task>| {
        let written = task.meta.and_then(|meta| meta.version).unwrap_or_default().index;
        let is_temporary = label(task, UNTIL_CANARY_LABEL).is_some();
        let spec_version = task.spec_version.map(|version| version.index);
        (!is_temporary, written > began, created_at(task), spec_version)
    };
    let newest = occupants.into_iter().max_by_key(age).or_else(|| retried_task(service, tasks));
    newest.is_some_and(|task| !is_dirty(service, task, node_of(task, tables)))
}

/// The changes to slots that one step of a canary update makes.
#[derive(Debug, Default)]
pub(crate) struct StepPlan {
    /// The slots that are canaries, or become ones, in order.
    pub canaries: Vec<Slot>,
    /// The slots that return to the stable spec now.
    pub revert: Vec<Slot>,
    /// Whether more will follow these.
    pub is_unfinished: bool,
}

/// The kind of task that a slot has. Slots become canaries in the order of the variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Content {
    /// The slot has a task of the new spec.
    Canary,
    /// Neither the new nor the stable spec, so it needs a new task anyway.
    Abandoned,
    /// A task of the stable spec that has failed, so a canary costs no running task.
    Failed,
    /// The slot has a task of the stable spec.
    Stable,
}

/// A slot that could be a canary. The first ones in this order are.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    content: Content,
    /// Whether no task runs in the slot.
    is_down: bool,
    slot: Slot,
}

/// Plans a step with `limit` canaries. `slots` are those that the service keeps, and `updatable`,
/// in order, those of them that can get a new task.
pub(crate) fn plan(
    tables: &Tables,
    service: &Service,
    limit: usize,
    slots: &[&(Slot, Vec<&Arc<Task>>)],
    updatable: &[Slot],
) -> StepPlan {
    let stable = TaskSource::previous(service);
    // A task of a spec that came after the stable one, and was superseded.
    let is_abandoned = |task: &&Arc<Task>| {
        let version =
            |version: Option<skep_proto::swarmkit::Version>| version.unwrap_or_default().index;
        version(task.spec_version) > version(stable.version())
            && differs_from(stable, task, node_of(task, tables))
    };
    let runs = |tasks: &[&Arc<Task>]| {
        tasks.iter().any(|task| is_alive(task) && state(task) == TaskState::Running as i32)
    };
    let has_node = |slot: &Slot| match slot {
        Slot::Node(node) => !is_unavailable(tables.get::<Node>(node).map(|node| &**node)),
        Slot::Number(_) => true,
    };

    let mut ranked = Vec::new();
    let mut starting = 0;
    for (slot, tasks) in slots.iter().filter(|(slot, _)| has_node(slot)) {
        let is_canary = is_canary(tables, service, tasks);
        let has_wrong_rights = |task: &&Arc<Task>| {
            is_alive(task)
                && task.spec_version == stable.version()
                && has_other_socket(stable, task)
        };
        // A task that has used up its restarts still holds the slot.
        let occupants = occupants(service, tasks);
        let is_off_stable =
            is_canary || occupants.iter().any(|task| is_abandoned(task) || has_wrong_rights(task));
        if is_canary || updatable.binary_search(slot).is_ok() && !occupants.is_empty() {
            let is_down = !runs(tasks);
            let content = if is_canary {
                Content::Canary
            } else if is_off_stable {
                Content::Abandoned
            } else if is_down && tasks.iter().any(|task| ended_by_itself(task)) {
                Content::Failed
            } else {
                Content::Stable
            };
            ranked.push(Candidate { content, is_down, slot: *slot });
        }
        let is_starting = |task: &&Arc<Task>| {
            is_alive(task) && task.desired_state <= TaskState::Ready as i32
                || is_alive(task)
                    && (TaskState::Assigned as i32..TaskState::Running as i32)
                        .contains(&state(task))
        };
        starting += usize::from(!is_off_stable && tasks.iter().any(is_starting));
    }
    ranked.sort_unstable();
    let rest = ranked.split_off(limit.min(ranked.len()));
    let mut plan = StepPlan {
        canaries: ranked.into_iter().map(|candidate| candidate.slot).collect(),
        ..StepPlan::default()
    };
    plan.canaries.sort_unstable();

    let mut room = UpdatePlan::of(service).parallelism.saturating_sub(starting);
    let off_stable = rest.into_iter().filter(|candidate| candidate.content <= Content::Abandoned);
    for Candidate { is_down, slot, .. } in off_stable {
        if is_down || room > 0 {
            room -= usize::from(!is_down);
            plan.revert.push(slot);
        } else {
            plan.is_unfinished = true;
        }
    }
    plan
}
