//! Finds the current problems of a stack's services. A deployment's record says only how the
//! deployment ended.

use std::{collections::BTreeSet, fmt};

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    objects::Stored as _,
};
use skep_ctl_operations::{task, wait::kill_warning};
use skep_objects::{
    labels::STACK,
    service::one_off::purpose_of_service,
    task::task_end::{status_time, system_time},
};
use skep_proto::{
    skep::{Deployment, service_health::Level},
    swarmkit::list_tasks_request::Filters,
};

use super::list::services;
use crate::project::ps::{health, status};

/// A service that has a problem.
pub struct Problem {
    pub service: String,
    /// The service's status, as `skep ps` shows it, or the container that writes to its data.
    pub status: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (service, status) = (one_line(&self.service), one_line(&self.status));
        write!(
            out,
            "service {service} has a problem: {status}; see 'skep service explain {service}'"
        )
    }
}

/// Lists the current problems of a stack's services. Returns none if the leader cannot report
/// health.
pub async fn problems(connection: &Connection, stack: &str) -> Vec<Problem> {
    let Ok((services, all)) =
        tokio::try_join!(services(connection, stack), health(connection, stack))
    else {
        return Vec::new();
    };
    let mut problems = Vec::new();
    for service in services.iter().filter(|service| purpose_of_service(service).is_none()) {
        let health = all.services.iter().find(|health| health.service_id == service.id);
        if let Some(health) = health.filter(|health| health.level() == Level::Problem) {
            problems.push(Problem {
                service: service.name().to_owned(),
                status: health
                    .foreign_writers
                    .first()
                    .cloned()
                    .unwrap_or_else(|| status(service, health)),
            });
        }
    }
    problems
}

/// Refuses to start one of the named services while only Compose runs it. A leader that cannot
/// report health knows no such container.
pub async fn refuse_second_writers(
    connection: &Connection,
    stack: &str,
    names: &[&str],
) -> Result<(), Failure> {
    let mut all = health(connection, stack).await.unwrap_or_default().services;
    all.retain(|it| {
        it.has_compose_copy && it.running_tasks == 0 && names.contains(&&*it.service_name)
    });
    let copies = Vec::from_iter(all.iter().filter_map(|it| it.foreign_writers.first().cloned()));
    if copies.is_empty() {
        return Ok(());
    }
    Err(Failure::Invalid(one_line(&format!(
        "{}. A task would be a second writer, so nothing was changed; run 'docker compose down' there, without --volumes, and repeat the command",
        copies.join("; ")
    ))))
}

/// Returns a warning for each service of which the deployment had to kill a task.
pub async fn kills(connection: &Connection, deployment: &Deployment) -> BTreeSet<String> {
    if !deployment.applied.iter().any(|service| service.replaces_tasks) {
        return BTreeSet::new();
    }
    let labels = [(STACK.to_owned(), deployment.stack.clone())].into();
    let tasks = task::list(connection, Filters { labels, ..Default::default() }).await;
    let since = system_time(deployment.submitted_at);
    let recent = tasks.iter().flatten().filter(|task| status_time(task) >= since);
    recent.filter_map(kill_warning).collect()
}
