//! Services that may have all their tasks at this moment, but keep restarting them.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use skep_diagnosis::{Finding, Id, Risk, title};
use skep_objects::{
    names,
    slot_failures::{FAILURES_MAX, failure_times, keeps_failing},
    task::{created_at, is_alive, state},
    task_end::{elapsed, has_crashed, status_time},
};
use skep_proto::swarmkit::{Service, Task, TaskState};
use skep_store::{By, Tables};

use super::{Facts, LISTED_MAX, actions, objects};

/// The failures of different slots add up within this time.
const FAILURE_WINDOW: Duration = Duration::from_secs(5 * 60);

/// The failures of a service that keeps restarting.
pub struct RepeatedFailures<'t> {
    /// How many of the failures were within [`FAILURE_WINDOW`].
    recent: usize,
    /// The last task that has failed, unless the history has deleted it.
    last: Option<&'t Task>,
}

/// Services and jobs whose tasks fail again and again.
pub fn failing_tasks(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let finding = |service: &Arc<Service>| {
        let RepeatedFailures { recent, last } = repeated_failures(tables, service, facts.now)?;
        let failures = if recent >= FAILURES_MAX {
            format!("at least {recent} tasks failed within five minutes")
        } else {
            format!("at least {FAILURES_MAX} tasks failed, one after the other")
        };
        let cause = match last.and_then(|task| task.status.as_ref()) {
            Some(status) if status.state() == TaskState::Complete => {
                ": the container exits at once, with code 0".to_owned()
            }
            Some(status) if !status.err.is_empty() => format!(": {}", status.err),
            _ => String::new(),
        };
        let what = format!("service {}: {failures}{cause}", names::service(service));

        let (advice, action) = if last.is_some_and(|task| state(task) == TaskState::Rejected as i32)
        {
            (
                "The last task failed before its container started. See why:",
                actions::show_service("explain", service),
            )
        } else {
            ("Read its logs:", actions::show_logs(service))
        };

        let title = title!("tasks keep failing");
        let finding = Finding::problem(Id::ServiceFailures, title, what).advice(Risk::None, advice);
        Some(finding.actions([action]).objects([objects::service(service)]))
    };

    tables.all::<Service>().filter_map(finding).take(LISTED_MAX).collect()
}

/// `None` if the service does not keep restarting. Only specs that are still tried count.
pub fn repeated_failures<'t>(
    tables: &'t Tables,
    service: &Service,
    now: SystemTime,
) -> Option<RepeatedFailures<'t>> {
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
    (recent >= FAILURES_MAX || alive.iter().any(|task| keeps_failing(task, now)))
        .then_some(RepeatedFailures { recent, last })
}
