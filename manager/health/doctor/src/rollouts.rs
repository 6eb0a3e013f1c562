//! Updates that are paused, blocked or rolled back, though their service may have all its tasks.

use std::sync::Arc;

use skep_diagnosis::{ActionKind, Finding, Id, Risk, title};
use skep_objects::{
    labels, names,
    service::update_phase::{self, UpdatePhase, last_error},
    task::{containers::tasks_of, is_alive, successor::REPLACES_LABEL},
};
use skep_proto::swarmkit::{Service, Task};
use skep_records::image_updates::update_may_have_migrated;
use skep_store::{By, Tables};

use super::{Facts, LISTED_MAX, actions, deployments, objects, services::shortfall};

/// Updates and rollbacks that wait for the operator.
pub fn paused_updates(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |service: &Arc<Service>| {
        let phase = UpdatePhase::of(service);
        let update = service.update_status.as_ref().filter(|_| phase.has_failed())?;
        // A rollback is not safe then. The image update has a finding of its own.
        if update_may_have_migrated(facts.tables?, service) {
            return None;
        }
        let name = names::service(service);
        let tasks = facts.tables?.find::<Task>(By::Service(service.id.parse().ok()?));
        let cause =
            last_error(service, tasks.map(|task| &**task)).map(|error| format!(": {error}"));
        let what = format!("service {name}: {}{}", update.message, cause.unwrap_or_default());
        let title = if shortfall(facts.tables?, service, facts.now).is_none() {
            title!("the update is paused, but all tasks run")
        } else {
            title!("the update is paused")
        };
        let finding = Finding::problem(Id::ServiceUpdate, title, what)
            .advice(Risk::None, "Find out why, then update it again or roll it back:");
        // A second rollback would return to the spec that the first one has left.
        let next = if phase.is_rollback() {
            actions::show_service("history", service)
        } else {
            actions::on_service(Risk::None, ActionKind::RollBackService, &["rollback"], service)
        };
        let commands = [actions::show_service("ps", service), next];
        let version = service.spec_version.unwrap_or_default().index;
        let finding = finding.parts([format!("version {version} of {name}")]);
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
        let title = title!("the new tasks of an update cannot start");
        let finding = Finding::warning(Id::ServiceUpdate, title, what).advice(Risk::None, advice);
        Some(
            finding
                .actions([actions::show_service("explain", service)])
                .objects([objects::service(service)]),
        )
    };
    tables.all::<Service>().filter_map(finding).take(LISTED_MAX).collect()
}

/// Reports the services that have returned to their previous spec by themselves.
pub fn rolled_back_updates(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let finding = |service: &Arc<Service>| {
        let cause = unresolved_rollback(tables, service)?;
        let what =
            format!("the update of service {} was rolled back: {cause}", names::service(service));
        Some(
            Finding::warning(Id::UpdateRolledBack, title!("the update was rolled back"), what)
                .advice(Risk::None, "Find out why, and then update it again:")
                .actions([actions::show_service("ps", service)])
                .objects([objects::service(service)]),
        )
    };
    tables.all::<Service>().filter_map(finding).take(LISTED_MAX).collect()
}

/// Returns the cause of an automatic rollback that is still the last change of a service. If the
/// update was part of a deployment, or one has followed, the stack has the finding instead.
pub fn unresolved_rollback<'t>(tables: &'t Tables, service: &'t Service) -> Option<&'t str> {
    // Only a rollback by hand keeps the spec that it has left.
    if UpdatePhase::of(service) != UpdatePhase::RolledBack || service.previous_spec.is_some() {
        return None;
    }
    let started_at = service.update_status.as_ref()?.started_at?.seconds;
    let last = labels::stack(service).and_then(|stack| deployments::last(tables, stack));
    if last.is_some_and(|last| last.finished_at.is_none_or(|at| at.seconds >= started_at)) {
        return None;
    }
    rollback_cause(tables, service)
}

/// Returns the error of the update that a service has rolled back.
pub fn rollback_cause<'t>(tables: &'t Tables, service: &'t Service) -> Option<&'t str> {
    let tasks = tasks_of(tables, service);
    let abandoned = tasks.filter(|task| task.spec_version != service.spec_version);
    service.update_status.as_ref()?;
    last_error(service, abandoned).or(update_phase::cause(service))
}

/// Returns the error of a new task that holds up an update, while the old task waits for it.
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
