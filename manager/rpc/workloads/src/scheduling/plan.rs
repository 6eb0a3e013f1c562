//! Predicts where the tasks of a created or updated service would run. The orchestrator's rules say
//! which tasks are created and stopped, the scheduler's where the new ones go. Nothing is written.

use std::{collections::HashMap, sync::Arc, time::SystemTime};

use rand::{SeedableRng as _, rngs::StdRng};
use skep_objects::{
    names,
    service::update_config,
    settings::ServiceSettings,
    task::{state, successor, task_source::TaskSource},
    volumes::data_group::DataGroup,
};
use skep_orchestrator::{
    PredictedSlot, SlotChange, predict, sticky,
    task::{Slot, new_task},
};
use skep_proto::{
    ids::{NodeId, TaskId},
    prost_types::Timestamp,
    skep::{PlacementExplanation, PlanResponse, PlannedAction, PlannedTask},
    sticky::{pin, pinned_node},
    swarmkit::{Node, Service, Task, TaskState, TaskStatus, update_config::UpdateOrder},
};
use skep_scheduler::{
    Decision, GroupKey, GroupSpec, STOP_FIRST, SchedulerState, explain_placement,
    waits_for_predecessor, without_tasks,
};
use skep_store::Tables;

use super::explain::reach;
use crate::workloads;

/// Tasks listed in one plan.
const TASKS_LISTED_MAX: usize = 1_000;
/// Maximum number of simulated update steps; with more tasks each step replaces more of them.
const PASSES_MAX: usize = 200;
/// The most scheduling decisions that one call makes.
const DECISIONS_MAX: usize = 10_000;

/// Waiting tasks that are checked for a blocked start; each check evaluates every node.
const BLOCKED_ASKED_MAX: usize = 100;

/// One task of the plan.
struct Step {
    change: SlotChange,
    slot: Slot,
    /// The task that is there.
    old: Option<Arc<Task>>,
    /// The new task.
    new: Option<(TaskId, Task)>,
}

impl Step {
    fn old_id(&self) -> Option<TaskId> {
        self.old.as_ref()?.id.parse().ok()
    }

    /// Whether the old task runs until the new one is prepared.
    fn has_successor(&self) -> bool {
        self.new.as_ref().is_some_and(|(_, new)| successor::predecessor(new).is_some())
    }

    /// Whether the new task needs something that only the old one has.
    fn is_blocked(&self, state: &mut SchedulerState, now: SystemTime) -> bool {
        let new = self.new.as_ref().map(|(_, task)| task);
        new.is_some_and(|new| waits_for_predecessor(state, new, self.old.as_slice(), now))
    }
}

/// Predicts the tasks as if `service` were stored.
pub fn plan(tables: &Tables, service: &Service, now: SystemTime) -> PlanResponse {
    let mut steps: Vec<Step> = steps(tables, service);
    let mut state = SchedulerState::load(tables, now);
    // Other waiting tasks must not take the resources.
    state.forget_waiting();
    for step in steps.iter().filter(|step| step.change == SlotChange::Stop) {
        step.old_id().into_iter().for_each(|old| state.revert(old));
    }
    if DataGroup::of_service(service).is_some() {
        keep_together(&mut state, &mut steps, now);
    }
    let placed = place(&mut state, service, &steps, now);
    let waits = |step: &&Step| step.new.as_ref().is_some_and(|(id, _)| !placed.contains_key(id));
    let waiting: Vec<&Step> = steps.iter().filter(waits).collect();
    let never_starts = starts_first(service)
        && waiting.iter().take(BLOCKED_ASKED_MAX).any(|step| step.is_blocked(&mut state, now));
    let count =
        |change: SlotChange| steps.iter().filter(|step| step.change == change).count() as u64;
    let mut response = PlanResponse {
        created: count(SlotChange::Create),
        replaced: count(SlotChange::Replace),
        stopped: count(SlotChange::Stop),
        kept: count(SlotChange::Keep),
        waiting: waiting.len() as u64,
        placement: waiting.first().and_then(|step| {
            let old = if step.has_successor() { step.old.as_slice() } else { &[] };
            without_tasks(&mut state, old, now, |state| explanation(state, &step.new.as_ref()?.1))
        }),
        notes: notes(&state, service, waiting.len(), never_starts),
        keeps_previous_spec: tables
            .get_text::<Service>(&service.id)
            .is_some_and(|stored| stored.previous_spec == service.previous_spec),
        tasks: Vec::new(),
    };
    response.notes.extend(workloads::notes::of_plan(tables, service, response.replaced, now));
    steps.truncate(TASKS_LISTED_MAX);
    response.tasks = steps.iter().map(|step| planned(tables, step, &placed)).collect();
    response
}

fn steps(tables: &Tables, service: &Service) -> Vec<Step> {
    // The ids are not shown: any will do.
    let mut rng = StdRng::seed_from_u64(0);
    let source = TaskSource::current(service);
    let predicted = predict(tables, service).into_iter();
    let step = predicted.map(|predicted| {
        let makes = matches!(predicted.change, SlotChange::Create | SlotChange::Replace);
        let new = makes.then(|| {
            let mut task = new_task(None, source, predicted.slot, Timestamp::default(), &mut rng);
            task.status =
                Some(TaskStatus { state: TaskState::Pending.into(), ..Default::default() });
            sticky::pin(tables, source, &mut task);
            let old = predicted.task.as_ref().filter(|old| state(old) == TaskState::Running as i32);
            if let Some(old) = old.filter(|_| prepares_first(service)) {
                successor::mark(&mut task, old);
            }
            Some((task.id.parse().ok()?, task))
        });
        let PredictedSlot { change, slot, task: old } = predicted;
        Step { change, slot, old, new: new.flatten() }
    });
    step.collect()
}

/// Places all tasks of a data group that has no node yet on the node of its first task.
fn keep_together(state: &mut SchedulerState, steps: &mut [Step], now: SystemTime) {
    let new = steps.iter_mut().filter_map(|step| step.new.as_mut());
    let mut free = new.filter(|(_, task)| pinned_node(task).is_none());
    let Some((id, first)) = free.next() else { return };
    let mut placed = HashMap::new();
    state.put_task(*id, first, now);
    settle(state, &mut placed, now);
    state.revert(*id);
    let node = placed.get(id).copied();
    free.map(|(_, task)| task).chain([first]).for_each(|task| pin(task, node));
}

/// Schedules the new tasks: first the additional ones, then the replacements, as many at a time as
/// the update would.
fn place(
    state: &mut SchedulerState,
    service: &Service,
    steps: &[Step],
    now: SystemTime,
) -> HashMap<TaskId, NodeId> {
    let mut placed = HashMap::new();
    let put = |state: &mut SchedulerState, step: &Step| {
        if let Some((id, task)) = &step.new {
            state.put_task(*id, task, now);
        }
    };

    steps.iter().filter(|step| step.change == SlotChange::Create).for_each(|step| put(state, step));
    settle(state, &mut placed, now);

    // Simulate the rolling update in batches. Large services get larger batches, which limits the
    // number of scheduling passes.
    let replaced: Vec<&Step> =
        steps.iter().filter(|step| step.change == SlotChange::Replace).collect();
    let at_once = match update_config(service).map_or(1, |update| update.parallelism) {
        0 => replaced.len(),
        some => usize::try_from(some).unwrap_or(usize::MAX),
    };
    let at_once = at_once.max(replaced.len().div_ceil(PASSES_MAX)).max(1);
    for some in replaced.chunks(at_once) {
        if !starts_first(service) {
            let stopped = some.iter().filter(|step| !step.has_successor());
            stopped.filter_map(|step| step.old_id()).for_each(|old| state.revert(old));
        }
        some.iter().for_each(|step| put(state, step));
        settle(state, &mut placed, now);
        if !starts_first(service) {
            some.iter().for_each(|step| move_volumes(state, step, &mut placed, now));
        }
        stop_replaced(state, some, &mut placed, now);
    }
    placed
}

/// Stops the old task first, if the new one can then have its cluster volumes on another node.
fn move_volumes(
    state: &mut SchedulerState,
    step: &Step,
    placed: &mut HashMap<TaskId, NodeId>,
    now: SystemTime,
) {
    let (Some(old), Some(old_id), Some((new_id, _))) = (&step.old, step.old_id(), &step.new) else {
        return;
    };
    if old.volumes.is_empty() || placed.contains_key(new_id) {
        return;
    }
    state.stop_and_detach(old_id, old);
    settle(state, placed, now);
    if !placed.contains_key(new_id) && step.has_successor() {
        state.put_task(old_id, old, now);
    }
}

fn starts_first(service: &Service) -> bool {
    update_config(service).is_some_and(|config| config.order() == UpdateOrder::StartFirst)
}

fn prepares_first(service: &Service) -> bool {
    !starts_first(service) && ServiceSettings::of_service(service).prepares_first()
}

/// Stops the old tasks whose replacements found a node, which may make room for more. The others
/// keep running.
fn stop_replaced(
    state: &mut SchedulerState,
    steps: &[&Step],
    placed: &mut HashMap<TaskId, NodeId>,
    now: SystemTime,
) {
    let mut left = steps.to_vec();
    loop {
        let found = |step: &&Step| step.new.as_ref().is_some_and(|(id, _)| placed.contains_key(id));
        let (done, waiting): (Vec<&Step>, Vec<&Step>) = left.into_iter().partition(found);
        if done.is_empty() {
            return;
        }
        done.iter().filter_map(|step| step.old_id()).for_each(|old| state.revert(old));
        settle(state, placed, now);
        left = waiting;
    }
}

/// Lets the scheduler decide until it has nothing more to decide.
fn settle(state: &mut SchedulerState, placed: &mut HashMap<TaskId, NodeId>, now: SystemTime) {
    loop {
        let decisions = state.decide(now, DECISIONS_MAX);
        if decisions.is_empty() {
            return;
        }
        for decision in decisions {
            if let Decision::Assign { task, node, .. } = decision {
                placed.insert(task, node);
            }
        }
    }
}

fn explanation(state: &SchedulerState, task: &Task) -> Option<PlacementExplanation> {
    let key = GroupKey::of(task, task.id.parse().ok().filter(|_| pinned_node(task).is_none())?);
    let only = task.node_id.parse().ok().and_then(|node| state.nodes().index_of(&node));
    Some(explain_placement(state, &GroupSpec::of(task, key), only))
}

fn notes(
    state: &SchedulerState,
    service: &Service,
    waiting: usize,
    never_starts: bool,
) -> Vec<String> {
    let mut notes: Vec<String> = reach(state, service).into_iter().collect();
    if waiting > 0 {
        notes.push(format!(
            "{waiting} of the new tasks would stay pending, because no node is suitable"
        ));
    }
    if never_starts {
        notes.push(format!(
            "the update would fail, because a new task could not start: {STOP_FIRST}"
        ));
    }
    let spec = service.spec.as_ref();
    let networks = spec.is_some_and(|spec| {
        !spec.networks.is_empty()
            || spec.task.as_ref().is_some_and(|task| !task.networks.is_empty())
    });
    if networks {
        notes.push("addresses and drivers of the service's networks are not checked".to_owned());
    }
    notes
}

fn planned(tables: &Tables, step: &Step, placed: &HashMap<TaskId, NodeId>) -> PlannedTask {
    let hostname =
        |id: &str| tables.get_text::<Node>(id).map_or("", |node| names::hostname(node)).to_owned();
    let from = step.old.as_ref().map(|task| task.node_id.clone()).unwrap_or_default();
    let to = match (step.change, &step.new) {
        (SlotChange::Keep, _) => from.clone(),
        (_, Some((id, _))) => placed.get(id).map(ToString::to_string).unwrap_or_default(),
        _ => String::new(),
    };
    let action = match step.change {
        SlotChange::Keep => PlannedAction::Keep,
        SlotChange::Create => PlannedAction::Create,
        SlotChange::Replace => PlannedAction::Replace,
        SlotChange::Stop => PlannedAction::Stop,
    };
    PlannedTask {
        action: action.into(),
        slot: match step.slot {
            Slot::Number(slot) => slot,
            Slot::Node(_) => 0,
        },
        task_id: step.old.as_ref().map(|old| old.id.clone()).unwrap_or_default(),
        from_hostname: hostname(&from),
        from_node_id: from,
        hostname: hostname(&to),
        node_id: to,
    }
}

#[cfg(test)]
mod tests;
