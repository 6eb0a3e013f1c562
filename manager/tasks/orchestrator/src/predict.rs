//! Predicts what another spec would do to a service's tasks. Applies the orchestrator's rules
//! without writing anything.

use std::{collections::BTreeMap, sync::Arc, time::SystemTime};

use skep_objects::{
    service::cron::{as_job, is_scheduled},
    task::{
        ended_by_itself, has_ended, is_wanted,
        slot_failures::{failure_times, is_recent_failure},
        state,
        task_end::{has_crashed, status_time},
    },
};
use skep_proto::{
    ids::ServiceId,
    swarmkit::{Node, Service, Task, TaskState, service_spec::Mode},
};
use skep_store::{By, Tables};

use super::{
    dirty::{has_same_containers, is_dirty},
    nodes::{Eligibility, eligibility, job_eligibility},
    occupants::last_task,
    replicated::{Occupied, scale},
    restart::{NoRestartReason, delay_after, no_restart_reason, node_of},
    slot::split_by_run,
    task::{Slot, SlotId, slot_of, sort_by_age, tasks_at},
    unix_micros::UnixMicros,
};

/// The predicted change of a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlotChange {
    /// The slot's task stays.
    Keep,
    /// The slot gets its first task.
    Create,
    /// The slot's task is replaced.
    Replace,
    /// The slot's task is stopped.
    Stop,
}

/// A slot and what would happen to it.
#[derive(Clone, Debug)]
pub struct PredictedSlot {
    /// What would happen to the slot.
    pub change: SlotChange,
    /// The slot.
    pub slot: Slot,
    /// The task that is there now.
    pub task: Option<Arc<Task>>,
}

/// Predicts each slot as if `service` were stored, in the order of the slots.
pub fn predict(tables: &Tables, service: &Service) -> Vec<PredictedSlot> {
    if is_scheduled(service) {
        return Vec::new();
    }

    let mut slots = by_slot(tables, service);
    let mut all = Vec::new();
    match service.spec.as_ref().and_then(|spec| spec.mode.as_ref()) {
        Some(Mode::Replicated(mode)) => {
            replicated(tables, service, mode.replicas, &slots, &mut all)
        }
        Some(Mode::ReplicatedJob(job)) => {
            stop_other_runs(service, &mut slots, &mut all);
            let at_once = job.max_concurrent.min(job.total_completions);
            let taken = |slot: u64| slots.contains_key(&Slot::Number(slot));
            let free = (0..job.total_completions).filter(|slot| !taken(*slot));
            let free = free.take(usize::try_from(at_once).unwrap_or(usize::MAX));
            all.extend(free.map(|slot| predicted(SlotChange::Create, Slot::Number(slot), None)));
            all.extend(slots.iter().filter_map(|(at, tasks)| {
                Some(predicted(SlotChange::Keep, *at, Some(tasks.last()?)))
            }));
        }
        Some(Mode::Global(_)) => per_node(tables, service, eligibility, &slots, &mut all),
        Some(Mode::GlobalJob(_)) => {
            stop_other_runs(service, &mut slots, &mut all);
            per_node(tables, service, job_eligibility, &slots, &mut all);
        }
        None => {}
    }

    all.sort_by_key(|predicted| predicted.slot);
    all
}

/// Returns why an ended task is not replaced, or `None` if it has been or will be.
pub fn empty_slot_reason(tables: &Tables, task: &Task) -> Option<NoRestartReason> {
    let service = &as_job(tables.get_text::<Service>(&task.service_id)?);
    let at = SlotId { service: service.id.parse().ok()?, slot: slot_of(service, task)? };
    let (tasks, _) = split_by_run(service, tasks_at(tables, at));
    let is_last = last_task(&tasks).is_some_and(|last| last.id == task.id);
    if is_last && !tasks.iter().any(|task| is_wanted(task)) {
        no_restart_reason(task, &tasks)
    } else {
        None
    }
}

/// The restart that a task stands for.
#[derive(Clone, Debug)]
pub struct Restart<'t> {
    /// The task before it in its slot, which has ended by itself.
    pub failed: &'t Task,
    /// The end of the restart delay.
    pub due_at: SystemTime,
}

/// Describes the restart that created a task, as long as the task is not running yet. Returns
/// `None` for the first task of a spec.
pub fn restart_of<'t>(tables: &'t Tables, task: &Task) -> Option<Restart<'t>> {
    if !is_wanted(task) || state(task) >= TaskState::Running as i32 {
        return None;
    }
    let service = &as_job(tables.get_text::<Service>(&task.service_id)?);
    let at = SlotId { service: service.id.parse().ok()?, slot: slot_of(service, task)? };
    let (tasks, _) = split_by_run(service, tasks_at(tables, at));
    let failed = tasks.into_iter().rfind(|other| other.id != task.id)?;
    if !ended_by_itself(failed) || !has_same_containers(&failed.spec, &task.spec) {
        return None;
    }
    let due_at = UnixMicros::created(task).after(delay_after(failed, task, tables));
    Some(Restart { failed, due_at: due_at.into() })
}

/// The tasks of one spec that have recently crashed in a slot.
#[derive(Clone, Debug)]
pub struct Crashes<'t> {
    /// There were at least so many.
    pub count: usize,
    /// When the last crashed task ended.
    pub last_at: SystemTime,
    /// The task that crashed last, unless it has been pruned from the task history.
    pub last: Option<&'t Task>,
}

/// Returns the recent crashes of the task's spec in its slot, or `None` if there are none.
pub fn crashes_before<'t>(tables: &'t Tables, task: &Task, now: SystemTime) -> Option<Crashes<'t>> {
    let service = tables.get_text::<Service>(&task.service_id)?;
    let at = SlotId { service: service.id.parse().ok()?, slot: slot_of(service, task)? };
    let mut stored = tasks_at(tables, at);
    stored.retain(|other| {
        other.spec == task.spec
            && other.job_iteration == task.job_iteration
            && has_crashed(other)
            && is_recent_failure(status_time(other), now)
    });
    let mut inherited = failure_times(task);
    inherited.retain(|time| is_recent_failure(*time, now));
    let last = stored.last().map(|last| &***last);
    let last_at = inherited.last().copied().max(last.map(status_time))?;
    Some(Crashes { count: stored.len().max(inherited.len()), last_at, last })
}

fn predicted(change: SlotChange, slot: Slot, task: Option<&Arc<Task>>) -> PredictedSlot {
    PredictedSlot { change, slot, task: task.cloned() }
}

fn by_slot<'a>(tables: &'a Tables, service: &Service) -> BTreeMap<Slot, Vec<&'a Arc<Task>>> {
    let mut slots: BTreeMap<Slot, Vec<&Arc<Task>>> = BTreeMap::new();
    let Ok(id) = service.id.parse::<ServiceId>() else { return slots };
    for task in tables.find::<Task>(By::Service(id)) {
        if let Some(at) = slot_of(service, task) {
            slots.entry(at).or_default().push(task);
        }
    }
    slots.values_mut().for_each(|tasks| sort_by_age(tasks));
    slots
}

/// Predicts what would happen to the running task of a slot, or else to its newest wanted task.
fn occupied(
    tables: &Tables,
    service: &Service,
    at: Slot,
    tasks: &[&Arc<Task>],
) -> Option<PredictedSlot> {
    let wanted = tasks.iter().filter(|task| is_wanted(task));
    let Some(task) = wanted.max_by_key(|task| state(task) == TaskState::Running as i32) else {
        // A slot that has used up its attempts gets a new task with a new spec.
        let is_outdated = is_dirty(service, last_task(tasks)?, None);
        return is_outdated.then(|| predicted(SlotChange::Create, at, None));
    };
    let change = if is_dirty(service, task, node_of(task, tables)) {
        SlotChange::Replace
    } else {
        SlotChange::Keep
    };
    Some(predicted(change, at, Some(task)))
}

fn replicated(
    tables: &Tables,
    service: &Service,
    replicas: u64,
    slots: &BTreeMap<Slot, Vec<&Arc<Task>>>,
    all: &mut Vec<PredictedSlot>,
) {
    let numbered: Vec<Occupied<'_>> = slots
        .iter()
        .filter_map(|(at, tasks)| match at {
            Slot::Number(slot) => Some((*slot, tasks.clone())),
            Slot::Node(_) => None,
        })
        .collect();
    let scale = scale(tables, service, replicas, &numbered);
    let tasks_at = |at: &Slot| slots.get(at).map_or(&[][..], Vec::as_slice);
    all.extend(scale.fill.iter().map(|at| predicted(SlotChange::Create, *at, None)));
    all.extend(scale.keep.iter().filter_map(|at| occupied(tables, service, *at, tasks_at(at))));
    all.extend(scale.vacate.iter().filter_map(|at| {
        let task = tasks_at(at).iter().rev().find(|task| is_wanted(task))?;
        Some(predicted(SlotChange::Stop, *at, Some(task)))
    }));
}

fn per_node(
    tables: &Tables,
    service: &Service,
    eligibility: fn(&Service, Option<&Node>) -> Eligibility,
    slots: &BTreeMap<Slot, Vec<&Arc<Task>>>,
    all: &mut Vec<PredictedSlot>,
) {
    for node in tables.all::<Node>() {
        let Ok(at) = node.id.parse().map(Slot::Node) else { continue };
        let present = slots.get(&at).and_then(|tasks| occupied(tables, service, at, tasks));
        let present = present.filter(|slot| slot.task.is_some());
        all.extend(match (eligibility(service, Some(node)), present) {
            (Eligibility::Eligible, None) => Some(predicted(SlotChange::Create, at, None)),
            (Eligibility::Eligible | Eligibility::KeepsTask, present) => present,
            (Eligibility::Ineligible | Eligibility::NodeRemoved, present) => {
                present.map(|present| PredictedSlot { change: SlotChange::Stop, ..present })
            }
        });
    }
}

/// Tasks of earlier runs are stopped and do not count.
fn stop_other_runs(
    service: &Service,
    slots: &mut BTreeMap<Slot, Vec<&Arc<Task>>>,
    all: &mut Vec<PredictedSlot>,
) {
    for (at, tasks) in slots.iter_mut() {
        let (of_run, other) = split_by_run(service, std::mem::take(tasks));
        let running = other.into_iter().filter(|task| is_wanted(task) && !has_ended(task));
        all.extend(running.map(|task| predicted(SlotChange::Stop, *at, Some(task))));
        *tasks = of_run;
    }
    slots.retain(|_, tasks| !tasks.is_empty());
}
