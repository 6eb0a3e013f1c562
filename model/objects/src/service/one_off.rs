//! One-off jobs: the steps of `pre_start`, and the runs of `skep run`. Each is made from the spec
//! of a service, has what the service's tasks have, and gets none of their traffic.

use skep_proto::{
    skep::OneOffOptions,
    swarmkit::{
        Annotations, ContainerSpec, Driver, EndpointSpec, HealthConfig, ReplicatedJob,
        ReplicatedService, RestartPolicy, Service, ServiceSpec, Task, TaskSpec, TaskState,
        endpoint_spec::ResolutionMode, restart_policy::RestartCondition, service_spec::Mode,
    },
};
use skep_store::{By, Tables};

use crate::{
    labels::{self, API_ROLE, COMPOSE, DATA_GROUP, DATA_SLOT, LOCAL_DATA, PRE_START, RUN, STACK},
    settings::ServiceSettings,
    task::{ended_by_itself, state},
    volumes::{slots, spec_name, sticky},
};

/// The labels of a service that restrict or place its tasks. All others are dropped: no list could
/// name each label that a proxy, a scheduler or a monitor acts on.
const KEPT_LABELS: [&str; 7] =
    [STACK, API_ROLE, COMPOSE, DATA_GROUP, LOCAL_DATA, labels::LOST_AFTER, labels::MIN_ENGINE];

/// The log drivers whose logs end with the container.
const PRIVATE_LOG_DRIVERS: [&str; 3] = ["json-file", "local", "none"];

/// The longest name of a service.
const NAME_LENGTH_MAX: usize = 63;

/// The purpose of a one-off job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// A step of `pre_start`.
    Step,
    /// A command started with `skep run`.
    Run,
}

/// Builds the spec of a job with this name that runs one task of `service`, once.
pub fn job(
    service: &ServiceSpec,
    purpose: Purpose,
    name: String,
    options: &OneOffOptions,
) -> ServiceSpec {
    let mut task = service.task.as_deref().cloned().unwrap_or_default();
    let slot = *slots(service).start();
    if task.networks.is_empty() {
        task.networks.clone_from(&service.networks);
    }
    for network in &mut task.networks {
        network.aliases.clear();
        network.addresses.clear();
    }
    // The service may have reserved all that its node has.
    if let Some(reserved) = task.resources.as_mut().and_then(|all| all.reservations.as_mut()) {
        (reserved.nano_cpus, reserved.memory_bytes) = (0, 0);
    }
    if let Some(container) = task.container_mut() {
        fill_templates(container, spec_name(service), slot);
        isolate(container);
        apply(container, options);
    }
    let never = RestartPolicy { condition: RestartCondition::None.into(), ..Default::default() };
    let labels = job_labels(service, purpose, slot).into_iter().collect();
    ServiceSpec {
        annotations: Some(Annotations { name, labels, ..Default::default() }),
        task: Some(TaskSpec { restart: Some(never), force_update: 0, ..task }.into()),
        mode: Some(Mode::ReplicatedJob(ReplicatedJob { max_concurrent: 1, total_completions: 1 })),
        // The job needs no virtual IP address.
        endpoint: Some(EndpointSpec { mode: ResolutionMode::Dnsrr.into(), ports: Vec::new() }),
        ..Default::default()
    }
}

/// Builds the job spec for `skep run`. `key` distinguishes it from other runs of the service.
pub fn run(service: &ServiceSpec, key: &str, options: &OneOffOptions) -> ServiceSpec {
    let suffix = format!("-run-{key}");
    let start = spec_name(service).chars().take(NAME_LENGTH_MAX.saturating_sub(suffix.len()));
    let mut job = job(service, Purpose::Run, start.chain(suffix.chars()).collect(), options);
    // The output is only for the user. Other drivers, also a default one, would pass it on.
    if let Some(task) = &mut job.task
        && task
            .log_driver
            .as_ref()
            .is_none_or(|driver| !PRIVATE_LOG_DRIVERS.contains(&&*driver.name))
    {
        task.log_driver =
            Some(Driver { name: PRIVATE_LOG_DRIVERS[0].into(), ..Default::default() });
    }
    job
}

fn job_labels(service: &ServiceSpec, purpose: Purpose, slot: u64) -> Vec<(String, String)> {
    let kept = KEPT_LABELS.map(|label| (label, labels::text(service, label).map(str::to_owned)));
    let has_slots = matches!(service.mode, Some(Mode::Replicated(_) | Mode::ReplicatedJob(_)));
    // A step can be the first task on its network.
    let reserved =
        labels::text(service, labels::RESERVED_ADDRESSES).filter(|_| purpose == Purpose::Step);
    let added = [
        (if purpose == Purpose::Step { PRE_START } else { RUN }, Some(spec_name(service).into())),
        (labels::RESERVED_ADDRESSES, reserved.map(str::to_owned)),
        (DATA_SLOT, has_slots.then(|| slot.to_string())),
        (labels::STICKY, sticky::label(service).filter(|_| has_slots).map(|is| is.to_string())),
    ];
    let all = kept.into_iter().chain(added);
    all.filter_map(|(label, value)| Some((label.to_owned(), value?))).collect()
}

/// Fills in the name and the slot of a service, for a container that has others, and must get the
/// volumes of the service all the same.
pub fn fill_templates(container: &mut ContainerSpec, service: &str, slot: u64) {
    let fill = |text: &mut String| {
        let mut parts = text.split("{{");
        let mut filled = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let field = part.split_once("}}");
            filled += &match field.map(|(field, rest)| (field.trim_matches([' ', '-']), rest)) {
                Some((".Service.Name", rest)) => format!("{service}{rest}"),
                Some((".Task.Slot", rest)) if slot > 0 => format!("{slot}{rest}"),
                _ => format!("{{{{{part}"),
            };
        }
        *text = filled;
    };
    fill(&mut container.hostname);
    container.env.iter_mut().for_each(fill);
    for mount in &mut container.mounts {
        fill(&mut mount.source);
        fill(&mut mount.target);
    }
}

fn isolate(container: &mut ContainerSpec) {
    // A failing check of the image would kill the task.
    container.healthcheck = Some(HealthConfig { test: vec!["NONE".into()], ..Default::default() });
    // A host name resolves on the container's networks, like an alias.
    container.hostname.clear();
    // The names of the service must lead to the service.
    let own_names = container.labels.remove(labels::OWN_NAMES).unwrap_or_default();
    let is_own = |host: &str| own_names.split(',').any(|name| host == format!("127.0.0.1 {name}"));
    container.hosts.retain(|host| !is_own(host));
    let kept = [STACK, labels::FILES_DIGEST, crate::task::holder::LABEL];
    container.labels.retain(|label, _| kept.contains(&label.as_str()));
}

fn apply(container: &mut ContainerSpec, options: &OneOffOptions) {
    let OneOffOptions { command, entrypoint, env, user, working_dir, tty, stdin } = options;
    // As with `docker run`, the old arguments were meant for the old entrypoint.
    if entrypoint.is_some() || !command.is_empty() {
        container.args.clone_from(command);
    }
    if let Some(entrypoint) = entrypoint {
        container.command.clone_from(&entrypoint.words);
    }
    for entry in env {
        let name = entry.split('=').next();
        container.env.retain(|old| old.split('=').next() != name);
        container.env.push(entry.clone());
    }
    for (field, given) in [(&mut container.user, user), (&mut container.dir, working_dir)] {
        if let Some(given) = given {
            field.clone_from(given);
        }
    }
    (container.tty, container.open_stdin) = (*tty, *stdin);
}

/// Returns the purpose of the one-off job with these annotations, and the name of its service.
pub fn of(annotations: Option<&Annotations>) -> Option<(Purpose, &str)> {
    let labels = &annotations?.labels;
    let named = |purpose, label| Some((purpose, labels.get(label)?.trim()));
    named(Purpose::Run, RUN).or_else(|| named(Purpose::Step, PRE_START))
}

/// Returns the purpose of a job with this spec, or `None` if it is not a one-off job.
pub fn purpose(spec: &ServiceSpec) -> Option<Purpose> {
    of(spec.annotations.as_ref()).map(|(purpose, _)| purpose)
}

/// Returns the purpose of a stored service, or `None` if it is not a one-off job.
pub fn purpose_of_service(service: &Service) -> Option<Purpose> {
    service.spec.as_ref().and_then(purpose)
}

/// Returns the purpose of a task's job, or `None` if it is not a one-off job.
pub fn purpose_of_task(task: &Task) -> Option<Purpose> {
    of(task.service_annotations.as_ref()).map(|(purpose, _)| purpose)
}

/// Whether the task belongs to a one-off job, and no other may take its place. A node that has had
/// the task may have run it, unless it has reported that it could not.
pub fn is_only_attempt(task: &Task) -> bool {
    let was_refused = || state(task) == TaskState::Rejected as i32 && ended_by_itself(task);
    purpose_of_task(task).is_some_and(|purpose| {
        purpose == Purpose::Run || !task.node_id.is_empty() && !was_refused()
    })
}

/// A task of a one-off job as if it were the task of the slot whose data it uses, with that
/// service. The rules for sticky slots then place it, and record its node for the service. That
/// need not exist yet.
pub fn as_task_of_slot(tables: &Tables, job: &Service, task: &Task) -> Option<(Service, Task)> {
    let mut spec = job.spec.as_ref().filter(|spec| purpose(spec).is_some())?.clone();
    let slot = ServiceSettings::of(&spec).data_slot.get()?;
    let name = of(spec.annotations.as_ref())?.1.to_owned();
    let id = match tables.find_one::<Service>(By::Name(name.clone())) {
        Some(service) if labels::stack(service) != labels::stack(job) => return None,
        service => service.map_or(&job.id, |service| &service.id).clone(),
    };
    let annotations = spec.annotations.get_or_insert_default();
    annotations.name = name;
    annotations.labels.retain(|label, _| ![RUN, PRE_START].contains(&label.as_str()));
    if slot > 0 {
        spec.mode = Some(Mode::Replicated(ReplicatedService { replicas: slot }));
    }
    let task = Task {
        service_id: id.clone(),
        service_annotations: spec.annotations.clone(),
        slot,
        job_iteration: task.job_iteration.filter(|_| slot == 0),
        ..task.clone()
    };
    Some((Service { id, spec: Some(spec), ..Default::default() }, task))
}

#[cfg(test)]
mod tests;
