//! Services that may have all their tasks at this moment, but have had to restart some.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use skep_diagnosis::{Finding, Id, Risk, finding::counted, title};
use skep_objects::{
    names,
    service::one_off::purpose_of_service,
    task::{
        created_at, is_alive,
        slot_failures::{FAILURES_MAX, failure_times, keeps_failing},
        state,
        task_end::{elapsed, has_crashed, status_time},
    },
};
use skep_proto::swarmkit::{Service, Task, TaskState};
use skep_store::{By, Tables};

use super::{Facts, LISTED_MAX, actions, objects};

/// The failures of different slots add up within this time.
const FAILURE_WINDOW: Duration = Duration::from_secs(5 * 60);

/// The crashes of a service's tasks.
pub struct Failures<'t> {
    /// How many were within [`FAILURE_WINDOW`].
    recent: usize,
    /// The last task that has failed, unless the history has deleted it.
    last: Option<&'t Task>,
    /// Whether the service keeps restarting.
    is_repeated: bool,
}

impl Failures<'_> {
    /// Returns the error of the last task after a colon, or an empty string.
    fn cause(&self) -> String {
        match self.last.and_then(|task| task.status.as_ref()) {
            Some(status) if status.state() == TaskState::Complete => {
                ": the container exits at once, with code 0".to_owned()
            }
            Some(status) if !status.err.is_empty() => format!(": {}", status.err),
            _ => String::new(),
        }
    }

    /// Adds the service to a finding, and says where to look for the cause.
    fn add_to(&self, finding: Finding, service: &Service) -> Finding {
        let is_rejected = self.last.is_some_and(|task| state(task) == TaskState::Rejected as i32);
        let (advice, action) = if is_rejected {
            (
                "The last task failed before its container started. See why:",
                actions::show_service("explain", service),
            )
        } else {
            ("Read its logs:", actions::show_logs(service))
        };
        finding.advice(Risk::None, advice).actions([action]).objects([objects::service(service)])
    }
}

/// Services and jobs whose tasks fail again and again.
pub fn failing_tasks(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let finding = |service: &Arc<Service>| {
        let failures = repeated_failures(tables, service, facts.now)?;
        let count = if failures.recent >= FAILURES_MAX {
            format!("at least {} tasks failed within five minutes", failures.recent)
        } else {
            format!("at least {FAILURES_MAX} tasks failed, one after the other")
        };
        let what = format!("service {}: {count}{}", names::service(service), failures.cause());
        let finding = Finding::problem(Id::ServiceFailures, title!("tasks keep failing"), what);
        Some(failures.add_to(finding, service))
    };

    tables.all::<Service>().filter_map(finding).take(LISTED_MAX).collect()
}

/// Reports the services whose tasks have just failed, but not often enough for a problem.
pub fn first_failures(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let finding = |service: &Arc<Service>| {
        let failures = first_failure(tables, service, facts.now)?;
        let (name, count) = (names::service(service), counted(failures.recent, "task"));
        let what =
            format!("service {name}: {count} failed within five minutes{}", failures.cause());
        let finding = Finding::warning(Id::TaskFailed, title!("a task has just failed"), what);
        Some(failures.add_to(finding, service))
    };

    tables.all::<Service>().filter_map(finding).take(LISTED_MAX).collect()
}

/// Returns the failures of a service that keeps restarting.
pub fn repeated_failures<'t>(
    tables: &'t Tables,
    service: &Service,
    now: SystemTime,
) -> Option<Failures<'t>> {
    failures(tables, service, now).filter(|failures| failures.is_repeated)
}

/// Returns the failures of a service that has just had one or two. The command that has started a
/// one-off job reports its failures.
pub fn first_failure<'t>(
    tables: &'t Tables,
    service: &Service,
    now: SystemTime,
) -> Option<Failures<'t>> {
    if purpose_of_service(service).is_some() {
        return None;
    }
    failures(tables, service, now).filter(|failures| failures.recent > 0 && !failures.is_repeated)
}

/// Counts the crashes of the specs that are still tried.
fn failures<'t>(tables: &'t Tables, service: &Service, now: SystemTime) -> Option<Failures<'t>> {
    let tasks = tables.find::<Task>(By::Service(service.id.parse().ok()?)).map(|task| &**task);
    let (alive, mut crashed): (Vec<&Task>, Vec<&Task>) =
        tasks.filter(|task| is_alive(task) || has_crashed(task)).partition(|task| is_alive(task));
    let mut tried = Vec::from_iter(alive.iter().map(|task| task.spec_version));
    tried.sort_unstable_by_key(|version| version.map(|version| version.index));
    tried.dedup();
    crashed.retain(|task| tried.contains(&task.spec_version));

    let is_recent = |time: &SystemTime| elapsed(*time, now) < FAILURE_WINDOW;
    let stored = crashed.iter().map(|task| status_time(task)).filter(is_recent).count();
    let inherited = alive.iter().flat_map(|task| failure_times(task)).filter(is_recent).count();
    let recent = stored.max(inherited);
    let last = crashed.into_iter().max_by_key(|task| created_at(task));
    let is_repeated = recent >= FAILURES_MAX || alive.iter().any(|task| keeps_failing(task, now));
    Some(Failures { recent, last, is_repeated })
}
