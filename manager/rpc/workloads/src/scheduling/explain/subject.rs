//! The subject of an explanation: its tasks, and notes on the service as a whole.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use skep_control::control::service_status;
use skep_objects::{
    service::{
        cron::is_scheduled,
        update_phase::{UpdatePhase, last_error},
    },
    task::{created_at, is_wanted},
};
use skep_orchestrator::{
    NoRestartReason, empty_slot_reason, is_current_run,
    task::{Slot, slot_of},
};
use skep_proto::{
    ids::{ServiceId, TaskId},
    leaving::is_leaving,
    swarmkit::{Service, Task, list_service_statuses_response::ServiceStatus, service_spec::Mode},
};
use skep_store::{By, Tables};

use super::reason::restart_command;

/// One task, or the tasks of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// All wanted and leaving tasks, and the newest task of each slot without one.
    Service(ServiceId),
    /// One task.
    Task(TaskId),
}

impl Subject {
    /// Returns the service to explain, or that of the task, if it still exists.
    pub fn service<'a>(&self, tables: &'a Tables) -> Option<&'a Arc<Service>> {
        match self {
            Subject::Service(id) => tables.get::<Service>(id),
            Subject::Task(id) => tables.get_text::<Service>(&tables.get::<Task>(id)?.service_id),
        }
    }

    /// Returns the tasks to explain.
    pub fn tasks<'a>(&self, tables: &'a Tables) -> Vec<&'a Arc<Task>> {
        match self {
            Subject::Task(id) => tables.get::<Task>(id).into_iter().collect(),
            Subject::Service(id) => of_service(tables, *id),
        }
    }
}

/// All wanted and leaving tasks, and the newest task of each slot without one.
fn of_service(tables: &Tables, id: ServiceId) -> Vec<&Arc<Task>> {
    let Some(service) = tables.get::<Service>(&id) else { return Vec::new() };
    let mut slots: BTreeMap<Slot, Vec<&Arc<Task>>> = BTreeMap::new();
    let mut leaving = Vec::new();
    for task in tables.find::<Task>(By::Service(id)).filter(|t| is_current_run(service, t)) {
        // A task of a global service that has lost its node belongs nowhere.
        let Some(place) = slot_of(service, task) else { continue };
        let shown = slots.entry(place).or_default();
        match shown.last() {
            _ if is_leaving(task) => leaving.push(task),
            Some(other) if is_wanted(other) && !is_wanted(task) => {}
            Some(other) if is_wanted(other) && is_wanted(task) => shown.push(task),
            Some(other) if !is_wanted(task) && created_at(other) > created_at(task) => {}
            _ => *shown = vec![task],
        }
    }
    slots.into_values().flatten().chain(leaving).collect()
}

/// Notes on the whole service. The numbers are those of service lists.
pub fn notes(tables: &Tables, service: &Service) -> Vec<String> {
    let Ok(id) = service.id.parse::<ServiceId>() else { return Vec::new() };
    let ServiceStatus { desired_tasks, running_tasks: running, completed_tasks: done, .. } =
        service_status(tables, &service.id);
    let mode = service.spec.as_ref().and_then(|spec| spec.mode.as_ref());
    let mut notes = vec![match mode {
        Some(Mode::Replicated(mode)) => {
            format!("{running} of {} replicas are running", mode.replicas)
        }
        Some(Mode::ReplicatedJob(job)) => {
            format!("{done} of {} runs are complete, {running} are running", job.total_completions)
        }
        Some(Mode::GlobalJob(_)) => format!(
            "{done} of {} nodes have completed it, {running} are running it",
            desired_tasks.max(done)
        ),
        Some(Mode::Global(_)) | None => {
            format!("{running} of {desired_tasks} tasks are running, one per node")
        }
    }];
    // Its runs say more than the tasks of the last one.
    if is_scheduled(service) {
        notes.clear();
    }
    let tasks = of_service(tables, id);
    let (wanted, last): (Vec<&Arc<Task>>, Vec<&Arc<Task>>) =
        tasks.into_iter().partition(|task| is_wanted(task));
    let given_up = last.iter().filter(|task| is_given_up(tables, task)).count() as u64;
    if given_up > 0 {
        notes.push(format!(
            "{given_up} of its tasks ended, and its restart policy does not replace them \
             (to start them again, run `{}`)",
            restart_command(service)
        ));
    }
    if let Some(Mode::Replicated(mode)) = mode {
        let slots: HashSet<u64> = wanted.iter().map(|task| task.slot).collect();
        let missing = mode.replicas.saturating_sub(slots.len() as u64 + given_up);
        if mode.replicas == 0 {
            notes.push("it is scaled to 0, so it has no tasks".to_owned());
        } else if missing > 0 {
            notes.push(format!("{missing} tasks are not created yet"));
        }
    }
    let phase = UpdatePhase::of(service);
    let tasks = tables.find::<Task>(By::Service(id)).map(|task| &**task);
    match (update(service), last_error(service, tasks).filter(|_| phase.has_failed())) {
        (Some(update), Some(error)) => {
            notes.insert(0, format!("a new task failed: {error}; {update}"))
        }
        (update, _) => notes.extend(update),
    }
    notes
}

/// Returns whether the task will not be restarted although its work is not done, so that its slot
/// stays empty.
fn is_given_up(tables: &Tables, task: &Task) -> bool {
    empty_slot_reason(tables, task).is_some_and(|why| why != NoRestartReason::Done)
}

fn update(service: &Service) -> Option<String> {
    let status = service.update_status.as_ref()?;
    let what = match UpdatePhase::of(service) {
        UpdatePhase::CanaryStarting | UpdatePhase::CanaryHolding | UpdatePhase::AwaitsPromotion => {
            return Some(status.message.clone());
        }
        UpdatePhase::None | UpdatePhase::Completed | UpdatePhase::RolledBack => return None,
        UpdatePhase::Updating => "an update is in progress",
        UpdatePhase::Failed => "its update is paused",
        UpdatePhase::RollingBack => "it is being rolled back",
        UpdatePhase::RollbackFailed => "its rollback is paused",
    };
    Some(match status.message.as_str() {
        "" => what.to_owned(),
        message => format!("{what}: {message}"),
    })
}
