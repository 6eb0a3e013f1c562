//! `skep stack rm`.

use std::time::Duration;

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    name_arg::NameArg,
    objects::{Selection, Stored},
    remote,
    session::Session,
    stored::all_done,
};
use skep_ctl_operations::{dry_run::DryRun, payloads, task};
use skep_deployer::{history::is_copy, payload::Kind};
use skep_input::duration::duration;
use skep_proto::{
    roles::Permission,
    swarmkit::{Network, Node, Service, Task, list_tasks_request::Filters, task_spec::Runtime},
};
use skep_shapes::words;
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

use super::{
    deployments,
    list::{of_stack, services},
};

/// Pause before the managers are asked again whether something is still used.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const FIRST_POLL_DELAY: Duration = Duration::from_millis(20);
/// Time for which secrets, configs and networks may stay in use after their services were removed,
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
        let mut failures = Vec::new();
        for stack in &self.stacks {
            if let Err(failure) = self.remove(&mut session, stack).await {
                failures.push(failure);
            }
        }
        all_done(failures)
    }

    async fn remove(&self, session: &mut Session, stack: &str) -> Result<(), Failure> {
        let Session { connection, output } = session;
        let cancelled = if self.dry_run.is_asked() {
            Vec::new()
        } else {
            check_permission(connection, stack).await?;
            deployments::cancel(connection, stack).await?
        };
        let services = services(connection, stack).await?;
        let mut payloads = payloads::list(connection, Kind::Secret, of_stack(stack)).await?;
        payloads.extend(payloads::list(connection, Kind::Config, of_stack(stack)).await?);
        let networks = Network::list(connection, of_stack(stack)).await;
        let networks = networks.map_err(Failure::call("list networks"))?;
        if services.is_empty() && payloads.is_empty() && networks.is_empty() && cancelled.is_empty()
        {
            return Err(Failure::NotFound { noun: "stack", name: stack.to_owned() });
        }
        if self.dry_run.is_asked() {
            let objects = payloads.iter().map(|own| [own.id.as_str(), &own.payload.name]);
            let objects = Vec::from_iter(
                objects.chain(networks.iter().map(|own| [own.id.as_str(), own.name()])),
            );
            warn_of_other_users(connection, &services, &objects).await?;
            for service in &services {
                crate::service::remove::preview(session, service).await?;
            }
            let payloads = payloads.iter().map(|own| [own.payload.kind.noun(), &own.payload.name]);
            let mut others = payloads.chain(networks.iter().map(|own| ["network", own.name()]));
            return others.try_for_each(|[noun, name]| {
                session.output.line(format!("Would remove {noun} {}", one_line(name)))
            });
        }
        for service in &services {
            output.line(format!("Removing service {}", one_line(service.name())))?;
            let removed = Service::remove(connection, &service.id, false).await;
            ignore_missing(removed)
                .map_err(Failure::call(format!("remove service {}", service.name())))?;
        }
        let ids: Vec<String> = services.iter().map(|service| service.id.clone()).collect();
        if self.detach != Some(true) && !ids.is_empty() {
            self.wait_for_tasks(connection, stack, ids).await?;
        }
        let deadline = Instant::now() + RELEASE_TIMEOUT;
        // The history goes last.
        payloads.sort_by_key(|stored| is_copy(&stored.payload));
        for stored in &payloads {
            let noun = stored.payload.kind.noun();
            let name = one_line(&stored.payload.name);
            output.line(format!("Removing {noun} {name}"))?;
            let removed =
                when_released(deadline, async || payloads::remove(connection, stored).await).await;
            removed.map_err(Failure::call(format!("remove {noun} {name}")))?;
        }
        for network in &networks {
            let name = one_line(network.name());
            output.line(format!("Removing network {name}"))?;
            let remove = async || Network::remove(connection, &network.id, false).await;
            let removed = when_released(deadline, remove).await;
            removed.map_err(Failure::call(format!("remove network {name}")))?;
        }
        deployments::clear(connection, stack).await
    }

    async fn wait_for_tasks(
        &self,
        connection: &Connection,
        stack: &str,
        service_ids: Vec<String>,
    ) -> Result<(), Failure> {
        let started = Instant::now();
        loop {
            let filters = Filters { service_ids: service_ids.clone(), ..Filters::default() };
            let mut tasks = task::list(connection, filters).await?;
            if !tasks.is_empty() {
                let nodes = Node::list(connection, Selection::default()).await;
                let nodes = nodes.map_err(Failure::call("list nodes"))?;
                // What runs on a node that is down stops when the node comes back.
                let is_down = |task: &Task| {
                    let node = nodes.iter().find(|node| node.id == task.node_id);
                    node.is_some_and(|node| words::node_state(node) == "down")
                };
                tasks.retain(|task| !is_down(task));
            }
            let left = tasks.len();
            if left == 0 {
                return Ok(());
            }
            if let Some(limit) = self.wait.filter(|limit| started.elapsed() >= *limit) {
                return Err(Failure::NotConverged {
                    what: format!("{left} tasks of stack {stack} did not stop"),
                    limit,
                    hint: format!("run 'skep stack rm {stack}' again to remove the rest"),
                });
            }
            // Most tasks stop at once, so the first pauses are short.
            sleep((started.elapsed() / 2).clamp(FIRST_POLL_DELAY, POLL_INTERVAL)).await;
        }
    }
}

/// Names the services outside the stack that use its `objects`, given by ID and name.
async fn warn_of_other_users(
    connection: &Connection,
    own: &[Service],
    objects: &[[&str; 2]],
) -> Result<(), Failure> {
    let all = Service::list(connection, Selection::default()).await;
    for service in all.map_err(Failure::call("list services"))? {
        let task = service.spec.as_ref().and_then(|spec| spec.task.as_deref());
        let Some(task) = task.filter(|_| own.iter().all(|own| own.id != service.id)) else {
            continue;
        };
        let mut used = Vec::from_iter(task.networks.iter().map(|network| network.target.as_str()));
        if let Some(Runtime::Container(container)) = &task.runtime {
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
        Ok(own) if !own.grants.iter().any(|grant| grant.gives(Permission::Deploy, Some(stack))) => {
            deployments::clear(connection, stack).await
        }
        // Older daemons have no users.
        _ => Ok(()),
    }
}

/// Removes an object again and again until nothing uses it.
async fn when_released(
    deadline: Instant,
    remove: impl AsyncFn() -> Result<(), Status>,
) -> Result<(), Status> {
    loop {
        let removed = ignore_missing(remove().await);
        let is_used = |status: &Status| {
            matches!(status.code(), Code::InvalidArgument | Code::FailedPrecondition)
        };
        match removed {
            Err(status) if is_used(&status) && Instant::now() < deadline => {
                sleep(POLL_INTERVAL).await
            }
            removed => return removed,
        }
    }
}

fn ignore_missing(removed: Result<(), Status>) -> Result<(), Status> {
    match removed {
        Err(status) if status.code() == Code::NotFound => Ok(()),
        removed => removed,
    }
}
