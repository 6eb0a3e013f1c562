//! `skep stack rm`. After an interruption, the same command removes the rest.
//!
//! 1. Cancel the stack's deployments.
//! 2. Remove its services, each when the tasks of those that depend on it have stopped, and wait
//!    for the last tasks.
//! 3. Remove its secrets, configs and networks, each when nothing uses it; then its history.

use std::{collections::BTreeSet, time::Duration};

use futures::TryFutureExt as _;
use skep_ctl_base::{
    concurrent::try_concurrently,
    connect::Connection,
    console::was_interrupted,
    errors::{Failure, one_line},
    name_arg::NameArg,
    objects::{Selection, Stored},
    output::Output,
    remote,
    session::Session,
    stored::all_done,
    wait::{Messages, Progress, Stop, Wait, is_transient},
};
use skep_ctl_operations::{dry_run::DryRun, payloads, task, wait::KillWatch};
use skep_deployer::{
    history::is_copy,
    payload::{Kind, StoredPayload},
};
use skep_diagnosis::finding::counted;
use skep_docker_json::words;
use skep_input::duration::duration;
use skep_objects::task::is_on_worker;
use skep_proto::{
    roles::Permission,
    skep::StackService,
    swarmkit::{Network, Node, Service, Task, list_tasks_request::Filters},
};
use tokio::time::Instant;
use tonic::{Code, Status};

use super::{
    deployments,
    follow::PAYLOAD_LINES_MAX,
    left_data,
    list::{of_stack, services},
    order,
};

/// Time for which a secret, config or network may stay in use after its services were removed,
/// because the tasks stop asynchronously.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// Remove stacks: services, networks, secrets, configs and history
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep stack rm --dry-run shop")]
pub struct Remove {
    /// Exit without waiting until all tasks have stopped
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    detach: Option<bool>,
    /// Timeout for tasks to stop; exit code 3 on timeout
    #[arg(long, value_name = "DURATION", value_parser = duration, conflicts_with = "detach")]
    wait: Option<Duration>,
    #[command(flatten)]
    dry_run: DryRun,
    /// Names of stacks
    #[arg(required = true, add = NameArg::OF_GROUP)]
    stacks: Vec<String>,
}

impl Remove {
    /// Removes the stacks. One that fails does not keep the others.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let removal = Removal {
            is_dry_run: self.dry_run.is_asked(),
            is_detached: self.detach == Some(true),
            wait: self.wait,
            names_left_data: true,
        };
        let mut failures = Vec::new();
        for stack in &self.stacks {
            if let Err(failure) = removal.remove(&mut session, stack).await {
                failures.push(failure);
            }
            if was_interrupted() {
                break;
            }
        }
        all_done(failures)
    }
}

/// How a stack is removed.
pub struct Removal {
    pub is_dry_run: bool,
    pub is_detached: bool,
    /// The timeout for the tasks to stop.
    pub wait: Option<Duration>,
    /// Whether to say where the data of the services stays.
    pub names_left_data: bool,
}

impl Removal {
    /// A removal that waits until the tasks have stopped, and prints nothing about their data.
    pub const WHOLE: Removal =
        Removal { is_dry_run: false, is_detached: false, wait: None, names_left_data: false };

    /// Removes a stack like [`Removal::remove`], but succeeds if the stack does not exist.
    pub async fn remove_if_present(
        &self,
        session: &mut Session,
        stack: &str,
    ) -> Result<(), Failure> {
        match self.remove(session, stack).await {
            Err(Failure::NotFound { noun: "stack", .. }) => Ok(()),
            removed => removed,
        }
    }

    /// Removes the services, networks, secrets, configs and history of a stack.
    pub async fn remove(&self, session: &mut Session, stack: &str) -> Result<(), Failure> {
        let Session { connection, output } = session;
        let cancelled = if self.is_dry_run {
            Vec::new()
        } else {
            check_permission(connection, stack).await?;
            deployments::cancel(connection, stack).await?
        };
        let labels = of_stack(stack).labels.into_iter().collect();
        let (services, mut payloads, configs, networks, tasks, deployed) = tokio::try_join!(
            services(connection, stack),
            payloads::list(connection, Kind::Secret, of_stack(stack)),
            payloads::list(connection, Kind::Config, of_stack(stack)),
            Network::list(connection, of_stack(stack)).map_err(Failure::call("list networks")),
            task::list(connection, Filters { labels, ..Filters::default() }),
            deployed_services(connection, stack),
        )?;
        payloads.extend(configs);
        let stopping = stopping_services(&tasks, &services);
        let has_objects = !services.is_empty() || !payloads.is_empty() || !networks.is_empty();
        if !has_objects && cancelled.is_empty() && stopping.is_empty() {
            return Err(Failure::NotFound { noun: "stack", name: stack.to_owned() });
        }
        if self.is_dry_run {
            let objects = payloads.iter().map(|stored| [stored.id.as_str(), &stored.payload.name]);
            let objects = Vec::from_iter(
                objects.chain(networks.iter().map(|network| [network.id.as_str(), network.name()])),
            );
            warn_of_other_users(connection, &services, &objects).await?;
            for service in &services {
                if self.names_left_data {
                    skep_ctl_services::service::remove::preview(session, service).await?;
                } else {
                    session
                        .output
                        .line(format!("Would remove service {}", one_line(service.name())))?;
                }
            }
            let payloads =
                payloads.iter().map(|stored| [stored.payload.kind.noun(), &stored.payload.name]);
            let mut others =
                payloads.chain(networks.iter().map(|network| ["network", network.name()]));
            others.try_for_each(|[noun, name]| {
                session.output.line(format!("Would remove {noun} {}", one_line(name)))
            })?;
            if self.names_left_data {
                left_data::warn(&session.connection, stack, &services).await;
            }
            return Ok(());
        }
        if self.names_left_data {
            left_data::warn(connection, stack, &services).await;
        }
        let kills = if self.is_detached { None } else { KillWatch::open(connection, &tasks).await };
        let mut wait = Wait::new(self.wait, false);
        self.wait_for_tasks(connection, stack, &mut wait, stopping).await?;
        for wave in order::waves(&deployed, services).into_iter().rev() {
            remove_services(connection, output, &wave).await?;
            let ids = wave.into_iter().map(|service| service.id).collect();
            self.wait_for_tasks(connection, stack, &mut wait, ids).await?;
        }
        if let Some(kills) = kills {
            kills.warnings().await.iter().for_each(|warning| eprintln!("Warning: {warning}"));
        }

        // The history goes last.
        let (history, used): (Vec<_>, Vec<_>) =
            payloads.iter().partition(|stored| is_copy(&stored.payload));
        if used.len() > PAYLOAD_LINES_MAX {
            output.line(format!("Removing {} configs and secrets", payloads.len()))?;
        } else {
            for stored in used.iter().chain(&history) {
                let (noun, name) = (stored.payload.kind.noun(), one_line(&stored.payload.name));
                output.line(format!("Removing {noun} {name}"))?;
            }
        }
        for group in [used, history] {
            let removals =
                group.into_iter().map(|stored| remove_payload(connection, stack, stored));
            try_concurrently(removals).await?;
        }

        for network in &networks {
            let name = one_line(network.name());
            output.line(format!("Removing network {name}"))?;
            let remove = async || Network::remove(connection, &network.id, false).await;
            when_released(stack, &format!("remove network {name}"), remove).await?;
        }
        deployments::clear(connection, stack).await
    }

    async fn wait_for_tasks(
        &self,
        connection: &Connection,
        stack: &str,
        wait: &mut Wait,
        service_ids: Vec<String>,
    ) -> Result<(), Failure> {
        if self.is_detached || service_ids.is_empty() {
            return Ok(());
        }
        let mut left = 0;
        let poll = async || {
            let filters = Filters { service_ids: service_ids.clone(), ..Filters::default() };
            let mut tasks = task::list(connection, filters).await?;
            if !tasks.is_empty() {
                let nodes = Node::list(connection, Selection::default()).await;
                let nodes = nodes.map_err(Failure::call("list nodes"))?;
                // Tasks on a node that is down stop only when the node comes back.
                let is_down = |task: &Task| {
                    let node = nodes.iter().find(|node| node.id == task.node_id);
                    node.is_some_and(|node| words::node_state(node) == "down")
                };
                tasks.retain(|task| !is_down(task));
            }
            left = tasks.len();
            Ok(if left == 0 { Progress::Done(()) } else { Progress::Running(String::new()) })
        };
        let stopped = wait.poll(poll).await;
        // No poll may have been answered.
        let tasks = if left == 0 { "the tasks".to_owned() } else { counted(left, "task") };
        let timed_out = format!("{tasks} of stack {stack} did not stop");
        stopped.map_err(|stop| unfinished(stop, stack, timed_out))
    }
}

/// Fetches the dependencies. A stack with a damaged history must still be removable, in any order.
async fn deployed_services(
    connection: &Connection,
    stack: &str,
) -> Result<Vec<StackService>, Failure> {
    match order::last_deployed(connection, stack).await {
        Err(failure) if !failure.code().is_some_and(is_transient) => Ok(Vec::new()),
        read => read,
    }
}

/// Returns the IDs of the services that are removed already, and whose tasks still run.
fn stopping_services(tasks: &[Task], existing: &[Service]) -> Vec<String> {
    let running = tasks.iter().filter(|task| is_on_worker(task));
    let mut ids = BTreeSet::from_iter(running.map(|task| task.service_id.clone()));
    for service in existing {
        ids.remove(&service.id);
    }
    ids.into_iter().collect()
}

async fn remove_services(
    connection: &Connection,
    output: &mut Output,
    services: &[Service],
) -> Result<(), Failure> {
    for service in services {
        output.line(format!("Removing service {}", one_line(service.name())))?;
    }
    let removals = services.iter().map(|service| remove_service(connection, service));
    try_concurrently(removals).await.map(drop)
}

async fn remove_service(connection: &Connection, service: &Service) -> Result<(), Failure> {
    let remove = async || {
        ignore_missing(Service::remove(connection, &service.id, false).await)
            .map_err(Failure::call(format!("remove service {}", service.name())))
    };
    Wait::new(None, false).retry(remove).await
}

async fn remove_payload(
    connection: &Connection,
    stack: &str,
    stored: &StoredPayload,
) -> Result<(), Failure> {
    let doing = format!("remove {} {}", stored.payload.kind.noun(), one_line(&stored.payload.name));
    when_released(stack, &doing, async || payloads::remove(connection, stored).await).await
}

fn unfinished(stop: Stop, stack: &str, timed_out: String) -> Failure {
    let hint = format!("run the command again to remove the rest of stack {stack}");
    stop.into_failure(Messages { timed_out, interrupted: format!("interrupted; {hint}"), hint })
}

/// Names the services outside the stack that use its `objects`, given by ID and name.
async fn warn_of_other_users(
    connection: &Connection,
    removed: &[Service],
    objects: &[[&str; 2]],
) -> Result<(), Failure> {
    let all = Service::list(connection, Selection::default()).await;
    for service in all.map_err(Failure::call("list services"))? {
        let task = service.task_spec();
        let Some(task) = task.filter(|_| removed.iter().all(|removed| removed.id != service.id))
        else {
            continue;
        };
        let mut used = Vec::from_iter(task.networks.iter().map(|network| network.target.as_str()));
        if let Some(container) = task.container() {
            used.extend(container.secrets.iter().map(|secret| secret.secret_id.as_str()));
            used.extend(container.configs.iter().map(|config| config.config_id.as_str()));
        }
        for [_, name] in objects.iter().filter(|[id, _]| used.contains(id)) {
            let text = format!("{name} cannot be removed while service {} uses it", service.name());
            eprintln!("Warning: {}", one_line(&text));
        }
    }
    Ok(())
}

/// An operator may cancel deployments, which is the first step, and nothing after it. So it is
/// refused beforehand, by the last step.
async fn check_permission(connection: &Connection, stack: &str) -> Result<(), Failure> {
    match remote::identity(connection).await {
        Ok(identity)
            if !identity
                .grants
                .iter()
                .any(|grant| grant.gives(Permission::Deploy, Some(stack))) =>
        {
            deployments::check_reachable(connection).await?;
            deployments::clear(connection, stack).await
        }
        _ => Ok(()),
    }
}

/// Removes an object as soon as nothing uses it. A removal by ID is safe to repeat.
async fn when_released(
    stack: &str,
    doing: &str,
    remove: impl AsyncFn() -> Result<(), Status>,
) -> Result<(), Failure> {
    let mut used_since = None;
    let poll = async || match ignore_missing(remove().await) {
        Ok(()) => Ok(Progress::Done(Ok(()))),
        Err(status)
            if matches!(status.code(), Code::InvalidArgument | Code::FailedPrecondition) =>
        {
            if used_since.get_or_insert_with(Instant::now).elapsed() < RELEASE_TIMEOUT {
                Ok(Progress::Running(String::new()))
            } else {
                Ok(Progress::Done(Err(status)))
            }
        }
        Err(status) => {
            // The tasks get the whole time again after an outage.
            used_since = None;
            Err(Failure::call(doing)(status))
        }
    };
    let removed = Wait::new(None, false).poll(poll).await;
    let removed = removed.map_err(|stop| unfinished(stop, stack, format!("cannot {doing}")))?;
    removed.map_err(Failure::call(doing))
}

fn ignore_missing(removed: Result<(), Status>) -> Result<(), Status> {
    match removed {
        Err(status) if status.code() == Code::NotFound => Ok(()),
        removed => removed,
    }
}
