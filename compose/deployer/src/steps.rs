//! The steps of `pre_start`: jobs that run before their service gets a new task spec.
//!
//! A label of the service lists the steps that have run for its spec. Every kind of rollback
//! restores that label with the rest, so the next deployment compares with what is really there.

use std::collections::{HashMap, HashSet};

use prost::Message as _;
use skep_objects::{
    labels::{self, PRE_START_DONE},
    service::one_off::{self, Purpose},
};
use skep_proto::{
    prost_types::Timestamp,
    skep::{ChangeAction, Deployment, StackService},
    swarmkit::{Service, ServiceSpec, TaskSpec},
};
use skep_store::Tables;

use crate::{
    Refused, Swarm,
    compare::{self, is_working, keep_what_files_lack, take_credentials, written_spec},
    content::{indexes, name},
    names::{IMAGE_LABEL, short_digest},
    references::container,
};

/// The notice that commands print for a rollback of a service that has steps.
pub const NOT_IN_ROLLBACKS: &str =
    "a rollback runs no pre_start step, and does not undo what one has changed";

/// Returns the name of the service that this step belongs to, or `None` if the spec is not a step.
pub(crate) fn service_of(spec: &ServiceSpec) -> Option<&str> {
    one_off::of(spec.annotations.as_ref())
        .and_then(|(purpose, service)| (purpose == Purpose::Step).then_some(service))
}

/// Whether a job with this spec is a step.
pub fn is_step(spec: &ServiceSpec) -> bool {
    service_of(spec).is_some()
}

/// Completes the steps of a file with what no file can say, and lists them in their services.
pub(crate) fn complete(swarm: Swarm<'_>, services: &mut [StackService]) -> Result<(), Refused> {
    // Pair each step with its service.
    let indexes = indexes(services);
    let mut pairs = Vec::new();
    for (index, spec) in
        services.iter().enumerate().filter_map(|(i, s)| Some((i, s.spec.as_ref()?)))
    {
        let Some(service) = service_of(spec) else { continue };
        let found = indexes.get(service).ok_or_else(|| {
            Refused(format!(
                "{} is a step of service {service}, which is not in the file; write it as pre_start of a service",
                name(Some(spec))
            ))
        })?;
        pairs.push((*found, index));
    }

    // Complete the steps of each service, and record them in its label.
    pairs.sort_unstable();
    for steps in pairs.chunk_by(|one, other| one.0 == other.0) {
        let mut service = services[steps[0].0].spec.clone().unwrap_or_default();
        keep_from_live(swarm, &mut service);
        for (_, index) in steps {
            let step = services[*index].spec.get_or_insert_default();
            share_image(&mut service, step);
            keep_from_live(swarm, step);
        }
        let done = label(steps.iter().map(|(_, index)| &services[*index]));
        let spec = services[steps[0].0].spec.get_or_insert_default();
        let labels = &mut spec.annotations.get_or_insert_default().labels;
        labels.insert(PRE_START_DONE.to_owned(), done);
    }
    Ok(())
}

/// Returns the steps in `all` that belong to `service`.
pub(crate) fn of<'s>(
    service: &str,
    all: &'s [StackService],
) -> impl Iterator<Item = &'s StackService> {
    all.iter().filter(move |step| step.spec.as_ref().and_then(service_of) == Some(service))
}

/// Builds the label value that records on a service that these steps have run.
pub(crate) fn label<'s>(steps: impl IntoIterator<Item = &'s StackService>) -> String {
    let specs = steps.into_iter().filter_map(|step| step.spec.as_ref());
    specs.map(digest).collect::<Vec<_>>().join(",")
}

/// Completes the steps of one service again, after it has got another digest.
pub(crate) fn follow_image(
    swarm: Swarm<'_>,
    service: &str,
    all: &mut [StackService],
) -> Result<(), Refused> {
    let is_concerned = |revision: &&mut StackService| {
        let spec = revision.spec.as_ref();
        spec.and_then(service_of).unwrap_or(name(spec)) == service
    };
    let mut concerned: Vec<_> = all.iter_mut().filter(is_concerned).collect();
    let mut completed: Vec<_> = concerned.iter().map(|revision| (**revision).clone()).collect();
    complete(swarm, &mut completed)?;
    for (revision, mut new) in concerned.iter_mut().zip(completed) {
        // The login that completing takes from the stored job is no part of a deployment's content.
        let login = revision.spec.as_mut().and_then(take_credentials);
        if let Some(container) = new.spec.as_mut().and_then(ServiceSpec::container_mut) {
            container.pull_options = login;
        }
        **revision = new;
    }
    Ok(())
}

/// Returns the new specs of the services that have steps, by name.
pub(crate) fn services_with_steps(
    swarm: Swarm<'_>,
    services: &[StackService],
) -> HashMap<String, ServiceSpec> {
    let specs = || services.iter().filter_map(|service| service.spec.as_ref());
    let names: HashSet<&str> = specs().filter_map(service_of).collect();
    let entry = |spec: &ServiceSpec| {
        let mut spec = spec.clone();
        keep_from_live(swarm, &mut spec);
        (name(Some(&spec)).to_owned(), spec)
    };
    specs().filter(|spec| names.contains(name(Some(spec)))).map(entry).collect()
}

fn keep_from_live(swarm: Swarm<'_>, spec: &mut ServiceSpec) {
    if let Some(live) = swarm.service(name(Some(spec))) {
        keep_what_files_lack(spec, &written_spec(swarm.tables, live));
    }
}

/// A step with the image of its service gets the same digest and the same login, also if the
/// service has kept these from an earlier deployment.
fn share_image(service: &mut ServiceSpec, step: &mut ServiceSpec) {
    let image = labels::text(step, IMAGE_LABEL);
    if image.is_none() || image != labels::text(service, IMAGE_LABEL) {
        return;
    }
    let (Some(from), Some(to)) = (service.task.as_deref_mut(), step.task.as_deref_mut()) else {
        return;
    };
    if let Some((from, to)) = from.placement.as_ref().zip(to.placement.as_mut()) {
        to.platforms.clone_from(&from.platforms);
    }
    if let Some((from, to)) = container(from).zip(container(to)) {
        to.image.clone_from(&from.image);
        to.pull_options = to.pull_options.take().or_else(|| from.pull_options.clone());
    }
}

/// Returns the task spec without the fields that change on every deployment: registry credentials
/// and `force_update`.
fn plain_task(spec: &ServiceSpec) -> TaskSpec {
    let mut spec = spec.clone();
    take_credentials(&mut spec);
    TaskSpec { force_update: 0, ..spec.task.as_deref().cloned().unwrap_or_default() }
}

fn digest(step: &ServiceSpec) -> String {
    let task = TaskSpec { placement: None, ..plain_task(step) };
    short_digest(&[name(Some(step)).as_bytes(), &task.encode_to_vec()].concat())
}

/// Removes the mark of [`Steps::action`], which is no part of a deployment's content.
pub(crate) fn unmark(step: &mut ServiceSpec) {
    step.task.iter_mut().for_each(|task| task.force_update = 0);
}

/// Decides about the steps of one deployment.
#[derive(Clone, Copy)]
pub(crate) struct Steps {
    is_rollback: bool,
    /// When the deployment was submitted, if the stack has worked before. A missing service may
    /// then have been removed with its data, so no earlier run of its steps counts.
    submitted_at: Option<Timestamp>,
}

impl Steps {
    pub fn new(tables: &Tables, stack: &str, is_rollback: bool, at: Option<Timestamp>) -> Steps {
        let mut all = skep_records::list::<Deployment>(tables, &[stack]);
        let may_have_worked = all.any(|earlier| earlier.map_or(true, |earlier| earlier.has_worked));
        Steps { is_rollback, submitted_at: at.filter(|_| may_have_worked) }
    }

    /// Returns the action that a plan shows for a step.
    pub fn planned(
        self,
        swarm: Swarm<'_>,
        step: &mut ServiceSpec,
        service: &ServiceSpec,
    ) -> ChangeAction {
        let skipped = self.skipped(swarm, step, service);
        let action = skipped.unwrap_or_else(|| self.action(swarm, step, service));
        unmark(step);
        action
    }

    /// `None` if the step must have run before its service gets the spec `service`. Otherwise what
    /// becomes of its job: one that has failed, or is of another revision, is removed.
    pub fn skipped(
        self,
        swarm: Swarm<'_>,
        step: &ServiceSpec,
        service: &ServiceSpec,
    ) -> Option<ChangeAction> {
        let has_run = |live: &Service| {
            let (live, mut wanted) = (written_spec(swarm.tables, live), service.clone());
            keep_what_files_lack(&mut wanted, &live);
            let mut done = labels::text(&live, PRE_START_DONE).unwrap_or_default().split(',');
            done.any(|done| done == digest(step)) && plain_task(&live) == plain_task(&wanted)
        };
        let live = swarm.service(name(Some(service)));
        if !self.is_rollback && !live.is_some_and(|live| has_run(live)) {
            return None;
        }
        let is_obsolete = swarm.service(name(Some(step))).is_some_and(|job| {
            digest(&written_spec(swarm.tables, job)) != digest(step) || !is_working(swarm, job)
        });
        Some(if is_obsolete { ChangeAction::Remove } else { ChangeAction::Keep })
    }

    /// Decides the action for the job of a step that is not skipped.
    ///
    /// The job's count of forced updates identifies the change of the service that it has run for.
    /// So it does not run again when that change is retried, as after the failure of a later step.
    pub fn action(
        self,
        swarm: Swarm<'_>,
        step: &mut ServiceSpec,
        service: &ServiceSpec,
    ) -> ChangeAction {
        let mut change = plain_task(service).encode_to_vec();
        match swarm.service(name(Some(service))) {
            Some(live) => {
                change.extend(live.id.bytes());
                for version in [live.spec_version, live.previous_spec_version] {
                    change.extend(version.unwrap_or_default().index.to_be_bytes());
                }
            }
            None => change.extend(self.submitted_at.unwrap_or_default().encode_to_vec()),
        }
        let mark = u64::from_str_radix(&short_digest(&change), 16).unwrap_or_default();
        let job = swarm.service(name(Some(step))).map(|job| &**job);
        let action = compare::action(swarm, step, job);
        let task = step.task.get_or_insert_default();
        let is_for_other_change = std::mem::replace(&mut task.force_update, mark) != mark;
        if action == ChangeAction::Keep && is_for_other_change {
            ChangeAction::Update
        } else {
            action
        }
    }
}
