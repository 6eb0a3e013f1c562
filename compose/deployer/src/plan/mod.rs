//! Plans the changes that a request makes to a stack. A dry run shows this plan, and a deployment
//! begins with its writes.

pub(crate) mod check;
pub(crate) mod data_groups;
pub(crate) mod images;
mod kind;
pub(crate) mod networks;
mod protection;
pub(crate) mod queue;
mod replacements;
mod restarts;
mod reuse;
mod source;
mod versions;
mod warnings;
pub(crate) mod writers;

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use prost::Message as _;
use rand::Rng;
use skep_objects::{
    https::{https_route, project_networks},
    service::spec_change::{first_spec, stored_spec},
};
use skep_proto::{
    prost_types::Timestamp,
    skep::{
        ChangeAction, Deployment, DeploymentPlan, DeploymentRequest, NetworkChange,
        RegistryCredentials, ServiceChange, SpecChange, StackService, Submitter,
        deployment_request::Source,
    },
    swarmkit::{NetworkSpec, Service, ServiceSpec},
};
use skep_records::{ReadResult as _, proxy_networks};
use skep_store::Tables;

use self::{
    check::check,
    source::{from_file, from_history},
    versions::{Planner, Version},
};
use crate::{
    Refused, Swarm, Write,
    cleanup::{Unused, removes_all_unused},
    compare::{action, take_credentials, written_spec},
    content::{name, start_order},
    files,
    history::{CONTENT_BYTES_MAX, FILE_ORIGIN, History, Record},
    payload::{Kind, Payload},
    references::{Lookup, Target, by_id},
    revision::{self, Revisions},
    steps::{self, Steps},
    swarm::name_of,
};

/// The longest name of a service. That of its stack is a part of it.
const STACK_NAME_MAX: usize = 63;

/// A planned deployment.
pub struct Plan {
    /// The changes that the deployment makes.
    pub changes: DeploymentPlan,
    /// Creates its networks, secrets and configs, and queues it; no service changes by these. They
    /// require that the writes of [`remove_stale`](crate::remove_stale) were made before the plan.
    pub writes: Vec<Write>,
    new_objects: NewObjects,
    /// The registry credentials that were removed from the specs, by the index in
    /// `changes.services`.
    pub credentials: Vec<RegistryCredentials>,
}

/// Placeholders for the IDs of the objects that a deployment creates.
#[derive(Default)]
struct NewObjects(HashMap<(Target, String), String>);

/// The objects of the swarm as they are once the plan is written.
struct Planned<'p>(&'p Tables, &'p NewObjects);

impl Lookup for Planned<'_> {
    fn id(&self, target: Target, name: &str) -> Option<&str> {
        let new = || self.1.0.get(&(target, name.to_owned())).map(String::as_str);
        self.0.id(target, name).or_else(new)
    }

    fn name(&self, target: Target, id: &str) -> Option<&str> {
        self.0.name(target, id)
    }
}

impl NewObjects {
    fn add(&mut self, target: Target, name: &str) {
        let id = format!("planned{}", self.0.len());
        self.0.insert((target, name.to_owned()), id);
    }
}

impl Plan {
    /// Returns the specs of the networks that the deployment replaces when it has its turn.
    pub fn replacing_networks(&self) -> impl Iterator<Item = &NetworkSpec> {
        let all = self.changes.networks.iter();
        all.filter(|change| change.action() == ChangeAction::Replace).flat_map(|change| &change.new)
    }

    /// A spec of the plan as managers would get it, for validation. Objects that do not exist yet
    /// have placeholder IDs.
    pub fn with_ids(&self, tables: &Tables, spec: &ServiceSpec) -> Result<ServiceSpec, Refused> {
        by_id(spec, &Planned(tables, &self.new_objects))
    }
}

/// Checks a request against the swarm, and compares it with the stack. `rng` gives the salts of new
/// secrets.
pub fn plan(
    swarm: Swarm<'_>,
    request: DeploymentRequest,
    now: Timestamp,
    rng: &mut dyn Rng,
) -> Result<Plan, Refused> {
    plan_for(Author::default(), swarm, request, now, rng)
}

/// The user who submits a deployment. The default is root.
#[derive(Clone, Debug, Default)]
pub struct Author {
    /// The user's name. Empty for root.
    pub name: String,
    /// Whether each spec must pass the policy of the stack.
    pub is_restricted: bool,
}

/// Plans a deployment like [`plan`], on behalf of `author`.
pub fn plan_for(
    author: Author,
    swarm: Swarm<'_>,
    request: DeploymentRequest,
    now: Timestamp,
    rng: &mut dyn Rng,
) -> Result<Plan, Refused> {
    plan_as(Planner::Client, author, None, swarm, request, now, rng)
}

/// Plans a deployment like [`plan_for`], but on the leader. The deployment depends on the
/// permissions of `submitter`.
pub fn plan_submitted(
    author: Author,
    submitter: Option<Submitter>,
    swarm: Swarm<'_>,
    request: DeploymentRequest,
    now: Timestamp,
    rng: &mut dyn Rng,
) -> Result<Plan, Refused> {
    plan_as(Planner::Leader, author, submitter, swarm, request, now, rng)
}

fn plan_as(
    planner: Planner,
    author: Author,
    submitter: Option<Submitter>,
    swarm: Swarm<'_>,
    request: DeploymentRequest,
    now: Timestamp,
    rng: &mut dyn Rng,
) -> Result<Plan, Refused> {
    let DeploymentRequest {
        stack,
        source,
        prune,
        progress_deadline,
        converts,
        mut files,
        reused,
        project,
        is_undo,
        kept_images,
        file_changes,
        seen_project,
        one_off: _,
        left_out,
    } = request;
    if stack.is_empty() || stack.len() > STACK_NAME_MAX {
        return Err(Refused(format!(
            "the name of a stack must have 1 to {STACK_NAME_MAX} characters"
        )));
    }
    let tables = swarm.tables;
    let mut history = History::read(tables, &stack)?;
    let revisions = Revisions::new(tables, &stack, &history);
    let mut changes = DeploymentPlan::default();
    let mut deployment = Deployment {
        stack: stack.clone(),
        created_at: Some(now),
        submitted_at: Some(now),
        prune,
        progress_deadline,
        author: author.name,
        is_restricted: author.is_restricted,
        submitter,
        left_out,
        reverts_shared_code: true,
        ..Deployment::default()
    };
    let mut left_in_target = Vec::new();
    let (mut content, versions) = match source {
        Some(Source::File(mut file)) => {
            reuse::fill(tables, &stack, &history, &reused.unwrap_or_default(), &mut file)?;
            let (mut content, versions) = from_file(planner, tables, &stack, file, rng)?;
            FILE_ORIGIN.clone_into(&mut deployment.origin);
            deployment.kept_images = Revisions::kept_images(swarm, &content.services, &kept_images);
            deployment.file_changes = file_changes;
            revision::files::attach(&mut deployment.file_changes, &mut content.services);
            (content, versions)
        }
        Some(Source::RollbackTo(number)) => {
            let (target, mut content) = from_history(tables, &stack, &history, number)?;
            files = files::stored(tables, target).unreadable_as_absent();
            left_in_target.clone_from(&target.left);
            changes.rollback_to = target.number;
            deployment.origin = format!("rollback to {}", target.number);
            (deployment.prune, deployment.is_undo) = (true, is_undo || number == 0);
            changes.warnings = revisions.return_to(swarm, target, &mut deployment, &mut content)?;
            (content, Vec::new())
        }
        None => {
            return Err(Refused(
                "the request has neither a file nor a deployment to return to".into(),
            ));
        }
    };
    let prune = deployment.prune;
    start_order(&content.services)?;
    revisions.resolve(swarm, &mut deployment, &mut content.services)?;
    let may_convert = converts || changes.rollback_to != 0;
    changes.warnings.extend(kind::check(tables, &stack, &content.services, may_convert)?);
    changes.networks = replacements::of_networks(tables, &stack, &content, prune)?;
    let (mut writes, new_objects) = plan_objects(&versions, &mut changes);
    let checked =
        check(swarm, &stack, content.services.iter(), &Planned(tables, &new_objects), prune)?;
    let others: Vec<_> = checked.others.into_iter().cloned().collect();
    let old_steps: Vec<_> = checked.old_steps.into_iter().cloned().collect();

    if changes.rollback_to == 0 {
        steps::complete(swarm, &mut content.services)?;
    } else if !old_steps.is_empty()
        || content.services.iter().flat_map(|service| &service.spec).any(steps::is_step)
    {
        changes.warnings.push(steps::NOT_IN_ROLLBACKS.to_owned());
    }
    let steps = Steps::new(tables, &stack, changes.rollback_to != 0, Some(now));
    let credentials = plan_services(swarm, steps, &mut content.services, &mut changes)?;
    restarts::predict(swarm, &deployment, &content.services, &mut changes.services)?;
    replacements::mark_services(swarm, &content.services, &mut changes);
    changes.older_images = revisions.older_images(swarm, &content.services);
    changes.warnings.extend(changes.older_images.iter().cloned());
    changes.changes_files =
        planner == Planner::Leader && skep_objects::node::stock_manager(tables).is_none();
    writers::check_rollback(tables, changes.rollback_to, &content.services, &left_in_target)?;
    if !prune {
        let specs = content.services.iter().filter_map(|service| service.spec.as_ref());
        writers::check_left(tables, &deployment, specs, &others)?;
    }
    changes.warnings.extend(warnings::warnings(swarm, &stack, &changes.services));
    let removal = |service: &Arc<Service>| ServiceChange {
        action: ChangeAction::Remove.into(),
        name: name_of(&**service).to_owned(),
        ..ServiceChange::default()
    };
    revisions.carry_over(swarm, &mut deployment, &mut content);
    for carried in &content.services[changes.services.len()..] {
        let name = name(carried.spec.as_ref()).to_owned();
        changes.services.push(ServiceChange { name, ..ServiceChange::default() });
    }
    if prune {
        changes.services.extend(others.iter().map(removal));
    } else {
        changes.left = others.iter().map(|service| name_of(&**service).to_owned()).collect();
    }
    changes.services.extend(old_steps.iter().map(removal));
    changes.warnings.extend(protection::warnings(swarm, &changes.services));
    changes.warnings.extend(warnings::lost_sites(swarm, &changes.services));
    if content.encoded_len() > CONTENT_BYTES_MAX {
        return Err(Refused(format!(
            "the stack takes more than {} MiB; split it",
            CONTENT_BYTES_MAX >> 20
        )));
    }

    deployment.credentials.clone_from(&credentials);
    deployment.group_members = data_groups::changed_members(&changes.services)?;
    let options = queue::Options {
        cancels: changes.rollback_to != 0,
        changes_services: changes
            .services
            .iter()
            .any(|change| change.action() != ChangeAction::Keep),
        has_replaced_volume: revision::files::has_replaced_volume(tables, &deployment)?,
    };

    if changes.rollback_to != 0 {
        writes.extend(crate::project::restore_inputs(tables, &stack, files.as_ref())?);
    } else if let Some(record) = project {
        files.iter_mut().for_each(|files| files.inputs.clone_from(&record.inputs));
        writes.extend(crate::project::write(tables, &stack, record, seen_project.as_ref())?);
    }
    writes.extend(queue::queue(
        swarm,
        &mut history,
        Record::new(deployment, content),
        options,
        now,
    )?);
    writes.extend(files::write(tables, &history.records[0].deployment, files));
    let queued = history.records[0].deployment.clone();
    changes.deployment =
        Some(Deployment { credentials: Vec::new(), file_changes: Vec::new(), ..queued });
    let earlier = history.records[1..].iter().find(|record| record.is_active());
    changes.waits_for = earlier.map_or(0, |record| record.deployment.number);
    plan_removals(tables, &mut history, &versions, &mut changes);
    Ok(Plan { changes, writes, new_objects, credentials })
}

/// Returns whether the plan applies its specs as an update or, in a rollback, as a revert.
pub fn spec_change(plan: &DeploymentPlan) -> SpecChange {
    if plan.rollback_to == 0 { SpecChange::Update } else { SpecChange::Revert }
}

/// Builds the writes for the networks, secrets and configs of a plan.
fn plan_objects(versions: &[Version], changes: &mut DeploymentPlan) -> (Vec<Write>, NewObjects) {
    let (mut writes, mut new_objects) = (Vec::new(), NewObjects::default());
    let created = changes.networks.iter().filter(|change| change.action() == ChangeAction::Create);
    for spec in created.filter_map(|change| change.new.as_ref()) {
        new_objects.add(Target::Network, networks::name(spec));
        writes.push(Write::CreateNetwork(spec.clone()));
    }
    for version in versions {
        if version.is_unverified {
            changes.warnings.push(format!(
                "secret {} was not compared with the file, which this daemon can do only in a real deployment",
                version.payload.name
            ));
        }
        let Some(write) = version.write() else { continue };
        if version.is_new() {
            let target =
                if version.payload.kind == Kind::Secret { Target::Secret } else { Target::Config };
            new_objects.add(target, &version.payload.name);
        }
        changes.payloads.push(version.change());
        writes.push(write);
    }
    (writes, new_objects)
}

/// Compares the services, and completes their specs. Takes the credentials out of them, which are
/// not kept in the history.
fn plan_services(
    swarm: Swarm<'_>,
    steps: Steps,
    services: &mut [StackService],
    changes: &mut DeploymentPlan,
) -> Result<Vec<RegistryCredentials>, Refused> {
    let with_steps = steps::services_with_steps(swarm, services);
    let mut credentials: BTreeMap<String, Vec<u32>> = BTreeMap::new();
    let kind = spec_change(changes);
    for (index, service) in (0..).zip(services) {
        let spec = service.spec.get_or_insert_default();
        let live = swarm.service(name(Some(spec))).map(|live| &**live);
        if kind == SpecChange::Revert {
            protection::keep(swarm.tables, spec);
            if let Some(live) = live {
                project_networks::keep_own(spec, &written_spec(swarm.tables, live));
            }
        }
        // The plan must show what the leader will store.
        let current = live.and_then(|live| live.spec.as_ref());
        *spec = current.map_or_else(|| first_spec(spec), |it| stored_spec(it, spec, kind));
        if let Some(current) = current {
            proxy_networks::keep_off_shared(swarm.tables, current, spec);
        }
        // A rollback is not refused for a site that was unreachable at that time too.
        let joined = proxy_networks::join(swarm.tables, spec, skep_objects::names::network);
        if let (Err(why), SpecChange::Update) = (joined, kind) {
            return Err(Refused(why.to_string()));
        }
        // Other updates leave such a port open, if it is open already.
        if kind == SpecChange::Update {
            https_route::close_ports(None, spec);
        }

        let service = steps::service_of(spec).and_then(|name| with_steps.get(name));
        let action = match service {
            Some(service) => steps.planned(swarm, spec, service),
            None => action(swarm, spec, live),
        };
        if let Some(options) = take_credentials(spec) {
            credentials.entry(options.registry_auth).or_default().push(index);
        }
        let mut change = ServiceChange {
            has_hidden_changes: false,
            action: action.into(),
            name: name(Some(spec)).to_owned(),
            old: None,
            new: None,
        };
        if !matches!(action, ChangeAction::Keep | ChangeAction::Remove) {
            change.old = live.map(|live| written_spec(swarm.tables, live));
            change.old.as_mut().and_then(take_credentials);
            change.old.iter_mut().filter(|_| service.is_some()).for_each(steps::unmark);
            change.new = Some(spec.clone());
        }
        changes.services.push(change);
    }
    let entry = |(registry_auth, services)| RegistryCredentials { registry_auth, services };
    Ok(credentials.into_iter().map(entry).collect())
}

/// Lists what is removed when the first deployment of the history succeeds.
fn plan_removals(
    tables: &Tables,
    history: &mut History,
    versions: &[Version],
    changes: &mut DeploymentPlan,
) {
    history.records[0].deployment.has_worked = true;
    history.take_oldest(tables);
    let record = &history.records[0];
    let Some(content) = record.content(tables) else { return };
    let created: Vec<&Payload> = versions.iter().map(|version| &version.payload).collect();
    let (stack, prune) = (&record.deployment.stack, removes_all_unused(&record.deployment));
    let unused = Unused::find(tables, stack, history, content, &created, prune);
    changes
        .payloads
        .extend(unused.payloads.iter().map(|stored| versions::removal(&stored.payload)));
    changes.networks.extend(unused.networks.iter().map(|network| NetworkChange {
        action: ChangeAction::Remove.into(),
        old: network.spec.clone(),
        new: None,
    }));
}
