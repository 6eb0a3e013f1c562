//! Running tasks whose DNS names their engine has not published.

use std::collections::BTreeSet;

use skep_diagnosis::{ActionKind, Finding, Id, Risk, title};
use skep_objects::{
    names,
    task::{is_wanted, state},
};
use skep_proto::swarmkit::{Service, Task, TaskState};

use super::{Facts, LISTED_MAX, actions, objects};

/// Reports each service with a running task whose DNS name its engine has not published.
pub fn unnamed_tasks(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let reported = facts.reports().flat_map(|(_, report)| &report.unnamed_tasks);
    // A task that began to stop after the report has lost its name for that reason.
    let service_ids: BTreeSet<&str> = reported
        .filter_map(|id| tables.get_text::<Task>(id))
        .filter(|task| is_wanted(task) && state(task) == TaskState::Running as i32)
        .map(|task| task.service_id.as_str())
        .collect();
    let services = service_ids.into_iter().filter_map(|id| tables.get_text::<Service>(id));
    services.take(LISTED_MAX).map(|service| finding(service)).collect()
}

fn finding(service: &Service) -> Finding {
    let what = format!(
        "a task of {} runs, but its engine has not published its name, so it gets no requests by \
         that name",
        names::service(service)
    );
    let replace = &["update", "--force"];
    Finding::warning(Id::TaskName, title!("a running task has no DNS name"), what)
        .advice(Risk::StopsTasks, "If this lasts for a minute, replace the service's tasks:")
        .actions([actions::on_service(
            Risk::StopsTasks,
            ActionKind::RestartService,
            replace,
            service,
        )])
        .objects([objects::service(service)])
}
