//! Shows why the services of a deployment do not converge: the last output of a task that has
//! exited, and that of a health check that keeps failing. Each is shown once for each service.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use skep_ctl_base::{connect::Connection, errors::one_line, resolve::resolve};
use skep_ctl_operations::{
    task,
    wait::{Display, LastLines},
};
use skep_ctl_services::container::health_check_failure;
use skep_objects::task::{created_at, state};
use skep_proto::{
    skep::{Deployment, ServiceProgress},
    swarmkit::{Service, Task, TaskState, list_tasks_request::Filters},
};
use tokio::time::{Instant, timeout};

use crate::project::choice::key;

/// The most services that are looked at in one go, and the time for all of them.
const SERVICES_MAX: usize = 3;
const TIMEOUT: Duration = Duration::from_secs(6);
/// The interval between two looks at a service that has shown nothing yet.
const INTERVAL: Duration = Duration::from_secs(3);
/// The first checks of a server that starts usually fail.
const HEALTH_DELAY: Duration = Duration::from_secs(20);

/// All maps and sets have the names of services.
#[derive(Default)]
pub struct Causes {
    with_output: BTreeSet<String>,
    with_check: BTreeSet<String>,
    starting_since: BTreeMap<String, Instant>,
    looked_at: BTreeMap<String, Instant>,
}

impl Causes {
    /// Shows the causes that are new, while the deployment runs.
    pub async fn show_new(
        &mut self,
        connection: &Connection,
        deployment: &Deployment,
        display: &mut Display,
    ) {
        let mut due = Vec::new();
        for progress in unfinished(deployment) {
            let name = &progress.name;
            let is_unhealthy = progress.state() == TaskState::Starting
                && self.starting_since.entry(name.clone()).or_insert_with(Instant::now).elapsed()
                    >= HEALTH_DELAY
                && !self.with_check.contains(name);
            let has_failed = !progress.trouble.is_empty() && !self.with_output.contains(name);
            if (is_unhealthy || has_failed)
                && self.looked_at.get(name).is_none_or(|at| at.elapsed() >= INTERVAL)
            {
                due.push((name, is_unhealthy));
            }
        }
        due.sort_by_key(|(name, _)| self.looked_at.get(*name).copied());
        self.show(connection, deployment, due, display).await;
    }

    /// Shows what is left to show, when the wait has ended.
    pub async fn show_rest(
        &mut self,
        connection: &Connection,
        deployment: &Deployment,
        display: &mut Display,
    ) {
        let mut due = Vec::from_iter(unfinished(deployment).map(|progress| (&progress.name, true)));
        due.sort_by_key(|(name, _)| !deployment.error.contains(&format!(" {name}: ")));
        self.show(connection, deployment, due, display).await;
    }

    /// Prints the last log lines and the failed health check of the services in `due`, each at most
    /// once. The flag beside a service's name says whether the health check of a starting task
    /// counts.
    async fn show(
        &mut self,
        connection: &Connection,
        deployment: &Deployment,
        due: Vec<(&String, bool)>,
        display: &mut Display,
    ) {
        let print = async {
            for (name, with_starting) in due.into_iter().take(SERVICES_MAX) {
                self.looked_at.insert(name.clone(), Instant::now());
                let Ok(service) = resolve::<Service>(connection, name).await else { continue };
                if !self.with_output.contains(name)
                    && let Some(lines) =
                        LastLines::read(connection, &service, deployment.submitted_at).await
                {
                    display.end();
                    lines.print();
                    warn_of_missing_names(deployment, name, &lines);
                    self.with_output.insert(name.clone());
                }
                if !self.with_check.contains(name)
                    && let Some(text) = failed_check(connection, &service, with_starting).await
                {
                    display.end();
                    eprintln!("{}: {text}", one_line(name));
                    self.with_check.insert(name.clone());
                }
            }
        };
        // The progress and the error matter more.
        let _ = timeout(TIMEOUT, print).await;
    }
}

/// Under Compose, a name resolves as soon as its container starts.
fn warn_of_missing_names(deployment: &Deployment, service: &str, lines: &LastLines) {
    let starting = unfinished(deployment).filter(|other| other.state() == TaskState::Starting);
    for other in starting.filter(|other| other.name != service) {
        let name = key(&deployment.stack, &other.name);
        if lines.mention(name) {
            let text = format!(
                "{service} has failed with a message about {name}. In a swarm, that name resolves only when {} is healthy. Add 'condition: service_healthy' to depends_on; and if the health check of {name} needs {service}, let it check only its own container",
                other.name
            );
            eprintln!("Warning: {}", one_line(&text));
        }
    }
}

fn unfinished(deployment: &Deployment) -> impl Iterator<Item = &ServiceProgress> {
    deployment
        .progress
        .iter()
        .filter(|service| !service.has_converged && !service.summary.is_empty())
}

/// Returns the health check failure of the newest task that was stopped as unhealthy or, with
/// `with_starting`, is still starting.
async fn failed_check(
    connection: &Connection,
    service: &Service,
    with_starting: bool,
) -> Option<String> {
    let filters = Filters { service_ids: vec![service.id.clone()], ..Default::default() };
    let is_unhealthy = |task: &Task| {
        with_starting && state(task) == TaskState::Starting as i32
            || task.spec_version == service.spec_version
                && skep_objects::task::status_error(task).contains("unhealthy")
    };
    let tasks = task::list(connection, filters).await.ok()?;
    health_check_failure(
        connection,
        &tasks.into_iter().filter(is_unhealthy).max_by_key(created_at)?.id,
    )
    .await
}
