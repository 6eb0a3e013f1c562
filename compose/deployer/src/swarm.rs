//! The objects of the swarm, as deployments read them.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use skep_objects::{
    service::one_off::purpose_of_service,
    task::{
        is_alive, is_on_lost_node,
        slot_failures::{failure_times, is_recent_failure},
        state,
        task_end::run_time,
    },
};
use skep_proto::swarmkit::{Config, Node, Secret, Service, Task, TaskState};
use skep_store::{By, Object, Tables};

use crate::{
    convergence::{Observed, Operation, Progress, assess},
    names::STACK_LABEL,
    payload::StoredPayload,
};

/// The state of the swarm at one time.
#[derive(Clone, Copy)]
pub struct Swarm<'s> {
    /// The swarm's objects. Secrets lack their data if a client has listed them.
    pub tables: &'s Tables,
    /// Returns how many tasks a global service or job should have.
    pub desired_tasks: &'s (dyn Fn(&Service) -> u64 + Sync),
    /// Returns the state of a service's sites, as visitors see them.
    pub sites: &'s (dyn Fn(&Service) -> SiteState + Sync),
    /// Describes a port on one address of a service that its node has not opened.
    pub closed_port: &'s (dyn Fn(&Service) -> Option<String> + Sync),
}

/// The result of the nodes' requests to the sites of a service, through their proxies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SiteState {
    /// The service has no site, or no node requests it.
    Unchecked,
    /// The present tasks have not answered yet.
    Pending,
    /// The sites have answered from the current tasks.
    Answers,
    /// A node has confirmed this failure, such as `shop.example.org answers 500`.
    Fails(String),
}

impl<'s> Swarm<'s> {
    /// Finds a service by name, ignoring case.
    pub(crate) fn service(&self, name: &str) -> Option<&'s Arc<Service>> {
        self.tables.find_one(By::Name(name.to_owned()))
    }

    /// Whether a container of a service is running, also one that is being stopped.
    pub(crate) fn is_running(&self, service: &Service) -> bool {
        let runs = |task: &Task| {
            (TaskState::Starting as i32..=TaskState::Running as i32).contains(&state(task))
        };
        self.tasks(service).any(|task| runs(task) && !is_on_lost_node(self.tables, task))
    }

    /// Whether the service has tasks, and at `now` each has run for `duration` in a slot without a
    /// recent failure.
    pub(crate) fn has_run_for(
        &self,
        service: &Service,
        duration: Duration,
        now: SystemTime,
    ) -> bool {
        let has_failed =
            |task: &Task| failure_times(task).iter().any(|time| is_recent_failure(*time, now));
        let mut tasks = self.tasks(service).filter(|task| is_alive(task)).peekable();
        tasks.peek().is_some()
            && tasks.all(|task| run_time(task, now) >= duration && !has_failed(task))
    }

    fn tasks(&self, service: &Service) -> impl Iterator<Item = &'s Task> + use<'s> {
        let tasks = service.id.parse().ok().map(|id| self.tables.find::<Task>(By::Service(id)));
        tasks.into_iter().flatten().map(|task| &**task)
    }

    /// Assesses how far a service has converged.
    pub(crate) fn progress(&self, service: &Service, operation: Operation) -> Progress {
        let observed = Observed {
            service: Some(service),
            tasks: self.tasks(service).collect(),
            desired: &|| (self.desired_tasks)(service),
            node: &|id| self.tables.get_text::<Node>(id).map(|node| &**node),
        };
        assess(&observed, operation)
    }
}

/// Returns the name of the stack that an object belongs to.
pub fn stack_of(object: &impl Object) -> Option<&str> {
    object.annotations()?.labels.get(STACK_LABEL).map(String::as_str)
}

/// Lists the objects of type `T` in a stack, ordered by name.
pub(crate) fn of_stack<'t, T: Object>(tables: &'t Tables, stack: &str) -> Vec<&'t Arc<T>> {
    let is_own = |object: &&Arc<T>| stack_of(&***object) == Some(stack);
    let mut objects: Vec<_> = tables.all::<T>().filter(is_own).collect();
    objects.sort_by(|a, b| name_of(&***a).cmp(name_of(&***b)));
    objects
}

/// Lists the services of a stack, ordered by name. One-off jobs are left out, because they are not
/// part of the stack's state.
pub(crate) fn lasting_services<'t>(tables: &'t Tables, stack: &str) -> Vec<&'t Arc<Service>> {
    let mut services = of_stack::<Service>(tables, stack);
    services.retain(|service| purpose_of_service(service).is_none());
    services
}

/// Lists the secrets and configs of a stack.
pub(crate) fn payloads_of_stack(tables: &Tables, stack: &str) -> Vec<StoredPayload> {
    let secrets = of_stack::<Secret>(tables, stack).into_iter().map(|s| Secret::clone(s).into());
    let configs = of_stack::<Config>(tables, stack).into_iter().map(|c| Config::clone(c).into());
    secrets.chain(configs).collect()
}

/// Returns the name of an object, or an empty string if it has none.
pub(crate) fn name_of(object: &impl Object) -> &str {
    object.annotations().map_or("", |annotations| &annotations.name)
}
