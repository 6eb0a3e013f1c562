//! Services that may have all their tasks at this moment, and still do not work.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use skep_diagnosis::{ActionKind, Finding, Id, Severity, title};
use skep_objects::{
    names,
    successor::REPLACES_LABEL,
    task::{created_at, ended_by_itself, has_failed, is_alive, state},
    update_phase::{UpdatePhase, last_error},
};
use skep_proto::swarmkit::{Service, Task, TaskState};
use skep_store::{By, Tables};

use super::{Facts, LISTED_MAX, actions, objects};

/// A service keeps failing if so many of its tasks have failed …
pub const FAILURES_MIN: usize = 3;
/// … within this time.
const FAILURE_WINDOW: Duration = Duration::from_secs(5 * 60);

/// Updates and rollbacks that wait for the operator.
pub fn paused_updates(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |service: &Arc<Service>| {
        let phase = UpdatePhase::of(service);
        let update = service.update_status.as_ref().filter(|_| phase.has_failed())?;
        let name = names::service(service);
        let tasks = facts.tables?.find::<Task>(By::Service(service.id.parse().ok()?));
        let cause =
            last_error(service, tasks.map(|task| &**task)).map(|error| format!(": {error}"));
        let what = format!("service {name}: {}{}", update.message, cause.unwrap_or_default());
        let finding = Finding::new(
            Id::ServiceUpdate,
            Severity::Problem,
            title!("the update is paused"),
            what,
            "Find out why, then update it again or roll it back:",
        );
        // A second rollback would return to the spec that the first one has left.
        let next = if phase.is_rollback() {
            actions::on_service(ActionKind::ShowService, &["history"], service)
        } else {
            actions::on_service(ActionKind::RollBackService, &["rollback"], service)
        };
        let commands = [actions::on_service(ActionKind::ShowService, &["ps"], service), next];
        Some(finding.actions(commands).objects([objects::service(service)]))
    };
    let services = facts.tables.iter().flat_map(|tables| tables.all::<Service>());
    services.filter_map(finding).take(LISTED_MAX).collect()
}

/// Updates that are not paused, but whose old tasks keep running because the new ones cannot start.
pub fn blocked_updates(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let finding = |service: &Arc<Service>| {
        let error = update_obstacle(tables, service)?;
        let name = names::service(service);
        let what = format!(
            "service {name}: old tasks keep running, because a new one cannot start: {error}"
        );
        let advice = "Find out why, then update it again or roll it back:";
        let finding = Finding::new(
            Id::ServiceUpdate,
            Severity::Warning,
            title!("the new tasks of an update cannot start"),
            what,
            advice,
        );
        Some(
            finding
                .actions([actions::on_service(ActionKind::ShowService, &["explain"], service)])
                .objects([objects::service(service)]),
        )
    };
    tables.all::<Service>().filter_map(finding).take(LISTED_MAX).collect()
}

/// The error of a new task for which an old one waits.
pub fn update_obstacle<'t>(tables: &'t Tables, service: &Service) -> Option<&'t String> {
    let phase = UpdatePhase::of(service);
    if phase == UpdatePhase::None || phase.has_failed() {
        return None;
    }
    tables.find::<Task>(By::Service(service.id.parse().ok()?)).find_map(|task| {
        let old =
            tables.get_text::<Task>(task.annotations.as_ref()?.labels.get(REPLACES_LABEL)?)?;
        let error = &task.status.as_ref()?.err;
        (is_alive(old) && task.spec_version == service.spec_version && !error.is_empty())
            .then_some(error)
    })
}

/// Services and jobs whose tasks fail again and again.
pub fn failing_tasks(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let finding = |service: &Arc<Service>| {
        let failed = recent_failures(tables, service, facts.now);
        let last = failed
            .iter()
            .max_by_key(|task| created_at(task))
            .filter(|_| failed.len() >= FAILURES_MIN)?;
        let (name, error) =
            (names::service(service), last.status.as_ref().map_or("", |status| &status.err));
        let what = format!(
            "service {name}: at least {} tasks failed within five minutes: {error}",
            failed.len()
        );
        let (advice, action) = if state(last) == TaskState::Rejected as i32 {
            (
                "The last one never ran; see whether its successor does:",
                actions::on_service(ActionKind::ShowService, &["explain"], service),
            )
        } else {
            ("Read its logs:", actions::on_service(ActionKind::ShowLogs, &["logs"], service))
        };
        let finding = Finding::new(
            Id::ServiceFailures,
            Severity::Problem,
            title!("tasks keep failing"),
            what,
            advice,
        );
        Some(finding.actions([action]).objects([objects::service(service)]))
    };
    tables.all::<Service>().filter_map(finding).take(LISTED_MAX).collect()
}

/// The recently failed tasks of the current spec; empty if the service has stopped retrying.
pub fn recent_failures<'t>(
    tables: &'t Tables,
    service: &Service,
    now: SystemTime,
) -> Vec<&'t Arc<Task>> {
    let Ok(id) = service.id.parse() else { return Vec::new() };
    let current = || {
        tables
            .find::<Task>(By::Service(id))
            .filter(|task| task.spec_version == service.spec_version)
    };
    let is_recent = |task: &Task| {
        let at = task
            .status
            .as_ref()
            .and_then(|status| SystemTime::try_from(status.applied_at.or(status.timestamp)?).ok());
        at.is_some_and(|at| now.duration_since(at).unwrap_or_default() <= FAILURE_WINDOW)
    };
    // A container that exits with code 0 and is restarted is a common way to run something
    // regularly.
    let failed = |task: &&Arc<Task>| {
        has_failed(task)
            && ended_by_itself(task)
            && state(task) != TaskState::Complete as i32
            && is_recent(task)
    };
    if current().any(|task| is_alive(task)) {
        current().filter(failed).collect()
    } else {
        Vec::new()
    }
}
