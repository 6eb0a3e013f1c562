//! The state machine of one deployment: it applies the services in their order, and decides how the
//! deployment ends.

mod handover;
mod hold;
mod item;
mod networks;
mod order;
mod prune;
mod report;
mod site;

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::{Duration, SystemTime},
};

use skep_input::duration::duration_text;
use skep_objects::{
    service::{cron::is_scheduled, is_job, update_phase::UpdatePhase},
    task::task_end::system_time,
};
use skep_proto::{
    prost_types::Timestamp,
    skep::{AppliedService, ChangeAction, Deployment, DeploymentState, StackContent},
    swarmkit::{NetworkSpec, Service, ServiceSpec},
};
use tokio::time::Instant;

pub use self::report::describe;
use self::{
    handover::BusyVolumes,
    item::{Item, State},
};
use crate::{
    Refused, Swarm, Write, compare,
    convergence::PROGRESS_DEADLINE,
    history::is_rollback,
    plan::{check::check, networks::Scope, writers::check_left},
    ports,
    references::by_id,
    steps::Steps,
    swarm::name_of,
};

/// The time for which a service may be failing or unschedulable while a later deployment waits.
/// That one is probably the fix.
const TROUBLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The time for a node to open a port on one address, also one that a removed service has had.
const PORT_TIMEOUT: Duration = Duration::from_secs(15);

/// A deployment that is running.
pub struct Rollout {
    /// The services to roll out, each after those that it depends on.
    items: Vec<Item>,
    /// The services that it removes.
    pruned: Vec<Arc<Service>>,
    /// The IDs of the networks that it replaces, each with its new spec.
    outdated_networks: Vec<(String, NetworkSpec)>,
    steps: Steps,
    submitted_at: SystemTime,
    progress_at: Instant,
    /// Since when a closed port is all that it waits for.
    awaits_ports_since: Option<Instant>,
    /// The reason why a write was refused. If it is set, the rollout ends at its next step.
    refusal: Option<String>,
}

/// How a deployment ends.
pub struct Outcome {
    pub state: DeploymentState,
    pub error: String,
}

/// Marks a deployment as finished, and removes what only a running one needs.
pub fn finished(
    deployment: &mut Deployment,
    state: DeploymentState,
    error: String,
    now: Timestamp,
) {
    deployment.set_state(state);
    deployment.has_worked |= state == DeploymentState::Complete;
    deployment.error = error;
    deployment.finished_at = Some(now);
    deployment.credentials.clear();
    deployment.file_changes.clear();
}

impl Rollout {
    /// Starts or continues a deployment. Fails if the swarm has changed so that its content no
    /// longer fits.
    pub fn new(
        swarm: Swarm<'_>,
        deployment: &Deployment,
        content: &StackContent,
        now: Instant,
    ) -> Result<Rollout, Refused> {
        let mut items = order::items(deployment, content)?;
        let services: Vec<_> =
            items.iter().map(|item| &content.services[item.index as usize]).collect();
        let checked =
            check(swarm, &deployment.stack, services.into_iter(), swarm.tables, deployment.prune)?;
        order::add_port_moves(&mut items, &checked.port_moves);
        let others: Vec<Arc<Service>> = checked.others.into_iter().cloned().collect();
        if !deployment.prune {
            check_left(swarm.tables, deployment, items.iter().map(|item| &item.spec), &others)?;
        }
        let mut pruned = if deployment.prune { others } else { Vec::new() };
        pruned.extend(checked.old_steps.into_iter().cloned());
        // Services that others create after the deployment has started are not pruned.
        if deployment.state() != DeploymentState::Queued {
            let pending: HashSet<&str> =
                deployment.pending_removals.iter().map(String::as_str).collect();
            pruned.retain(|service| pending.contains(name_of(&**service)));
        }
        let is_rollback = is_rollback(deployment);
        let steps =
            Steps::new(swarm.tables, &deployment.stack, is_rollback, deployment.submitted_at);
        let submitted_at = system_time(deployment.submitted_at);
        let scope = Scope::new(&deployment.stack, items.iter().map(|item| &item.spec), &pruned);
        let outdated_networks = if deployment.applied.is_empty() {
            networks::outdated(swarm.tables, content, &scope)?
        } else {
            Vec::new()
        };
        Ok(Rollout {
            items,
            pruned,
            outdated_networks,
            steps,
            submitted_at,
            progress_at: now,
            awaits_ports_since: None,
            refusal: None,
        })
    }

    /// Ends the deployment at its next step, because managers have refused a write.
    pub fn refuse(&mut self, why: String) {
        self.refusal = Some(why);
    }

    /// Returns whether a write was refused, so that the rollout ends at its next step.
    pub fn is_refused(&self) -> bool {
        self.refusal.is_some()
    }

    /// Lets the time without progress begin now.
    pub fn restart_deadline(&mut self, now: Instant) {
        self.progress_at = now;
    }

    /// Adds the next writes to `writes`, and records them and the progress in `deployment`, which
    /// must be stored after them. `successor` is the number of a later deployment that waits.
    /// Returns the outcome when the deployment has ended.
    pub fn step(
        &mut self,
        swarm: Swarm<'_>,
        deployment: &mut Deployment,
        successor: Option<u64>,
        now: Instant,
        writes: &mut Vec<Write>,
    ) -> Option<Outcome> {
        // Bring each item up to date with the stored record and with its service.
        let applied: HashMap<u32, AppliedService> =
            deployment.applied.iter().map(|applied| (applied.index, *applied)).collect();
        for item in &mut self.items {
            let applied = applied.get(&item.index);
            item.applied = applied.map(AppliedService::action);
            item.replaces_tasks = applied.is_some_and(|applied| applied.replaces_tasks);
            item.site.must_answer = applied.is_some_and(|applied| applied.had_working_sites);
            if applied.is_some_and(|applied| applied.is_skipped) {
                item.skip();
            }
            if item.assess(swarm, self.submitted_at, now) {
                self.progress_at = now;
            }
        }

        // Make the next changes. Networks are replaced before any service is applied.
        let mut outcome = self.failure(deployment, successor, now);
        if outcome.is_none() && self.has_old_network(swarm.tables) {
            self.prune(swarm, deployment, false, writes);
            self.replace_networks(swarm.tables, writes);
        } else if outcome.is_none() {
            let before = deployment.applied.len();
            self.skip_steps(swarm, deployment, writes);
            let waits_for_steps = hold::update(&mut self.items);
            self.prune(swarm, deployment, waits_for_steps, writes);
            outcome = self
                .apply_ready(swarm, deployment, now, writes)
                .err()
                .map(|Refused(why)| failed(why));
            if deployment.applied.len() > before {
                self.progress_at = now;
            }
        }

        deployment.set_state(DeploymentState::Started);
        report::set_progress(deployment, &self.items);
        report::set_broken_sites(deployment, &self.items);

        // The deployment ends when no service is pending and nothing is left to remove.
        let has_ended = self.items.iter().all(|item| item.state != State::Pending)
            && deployment.pending_removals.is_empty();
        if outcome.is_some() || !has_ended {
            return outcome;
        }
        if let Some(failures) =
            report::failures(&self.items, |item| !(item.is_optional && item.is_job()))
        {
            return Some(failed(failures));
        }
        // Ports come last, because another service of the deployment may have had them.
        if let Some(closed) = self.closed_port(swarm) {
            let waited = now - *self.awaits_ports_since.get_or_insert(now);
            return (waited >= PORT_TIMEOUT).then(|| failed(closed));
        }
        deployment.warnings.extend(report::warnings(&self.items));
        Some(Outcome { state: DeploymentState::Complete, error: String::new() })
    }

    fn closed_port(&self, swarm: Swarm<'_>) -> Option<String> {
        self.items.iter().find_map(|item| {
            let closed = (swarm.closed_port)(swarm.service(item.name())?)?;
            Some(format!("service {}: {}", item.name(), item::shortened(&closed)))
        })
    }

    /// Returns a failed outcome if the deployment must end before all services have had their turn.
    fn failure(
        &self,
        deployment: &Deployment,
        successor: Option<u64>,
        now: Instant,
    ) -> Option<Outcome> {
        if let Some(why) =
            self.refusal.clone().or_else(|| report::failures(&self.items, |item| !item.is_optional))
        {
            return Some(failed(why));
        }

        // A deadline of zero is disabled. The pauses that services are allowed extend it.
        let deadline =
            deployment.progress_deadline.map(|given| given.try_into().unwrap_or_default());
        let deadline = deadline.unwrap_or(PROGRESS_DEADLINE);
        let pause = || self.items.iter().map(Item::allowed_pause).max().unwrap_or_default();
        let idle = now - self.progress_at;
        if !deadline.is_zero() && idle >= deadline && idle >= deadline.saturating_add(pause()) {
            return Some(failed(format!(
                "no progress for {}: {}{}",
                duration_text(deadline),
                report::unfinished(&self.items),
                report::not_removed(deployment)
            )));
        }

        let successor = successor?;
        self.is_replaceable(now).then(|| {
            failed(format!(
                "deployment {successor} has replaced it: {}",
                report::unfinished(&self.items)
            ))
        })
    }

    /// Returns whether a later deployment may end this rollout: a service has been failing or
    /// unschedulable for `TROUBLE_TIMEOUT` or waits for the promotion of its canaries, and no job
    /// is at work.
    pub fn is_replaceable(&self, now: Instant) -> bool {
        self.items.iter().any(|item| item.is_in_trouble(now, TROUBLE_TIMEOUT) || item.is_holding())
            && !self.items.iter().any(Item::is_working_job)
    }

    /// Ends the steps that need not run. They do not wait for their dependencies, so that they hold
    /// nothing back.
    fn skip_steps(
        &mut self,
        swarm: Swarm<'_>,
        deployment: &mut Deployment,
        writes: &mut Vec<Write>,
    ) {
        for position in 0..self.items.len() {
            let item = &self.items[position];
            let Some(service) = item.step_of.filter(|_| item.applied.is_none()) else { continue };
            let skipped = self.steps.skipped(swarm, &item.spec, &self.items[service].spec);
            let Some(action) = skipped else { continue };
            let item = &mut self.items[position];
            let job = swarm.service(item.name()).filter(|_| action == ChangeAction::Remove);
            item.waits_for_earlier_run = job.is_some_and(|job| swarm.is_running(job));
            if !item.waits_for_earlier_run {
                writes.extend(job.cloned().map(Write::RemoveService));
                item.applied = Some(action);
                item.skip();
                let (index, action) = (item.index, action.into());
                deployment.applied.push(AppliedService {
                    index,
                    action,
                    is_skipped: true,
                    ..Default::default()
                });
            }
        }
    }

    /// Applies each service whose dependencies are far enough, and whose ports and volumes are
    /// free.
    fn apply_ready(
        &mut self,
        swarm: Swarm<'_>,
        deployment: &mut Deployment,
        now: Instant,
        writes: &mut Vec<Write>,
    ) -> Result<(), Refused> {
        let busy_volumes = BusyVolumes::new(swarm.tables, &self.pruned);
        for position in 0..self.items.len() {
            let item = &self.items[position];
            let is_ready = item.applied.is_none()
                && !item.is_held
                && item.after.iter().all(|after| self.items[after.item].has_reached(after));
            if !is_ready || !ports_are_free(swarm, item, writes) {
                continue;
            }
            let live = swarm.service(item.name());
            let mut spec = item.spec.clone();
            let mut action = match item.step_of.map(|service| &self.items[service].spec) {
                Some(service) if self.steps.skipped(swarm, &spec, service).is_some() => continue,
                Some(service) => self.steps.action(swarm, &mut spec, service),
                None => compare::action(swarm, &mut spec, live.map(|live| &**live)),
            };
            let old = live.map(|live| compare::written_spec(swarm.tables, live));
            let differs = |spec: &ServiceSpec| {
                old.as_ref().is_some_and(|old| compare::has_other_containers(old, spec))
            };
            // An earlier attempt may have been written without being recorded.
            let may_be_written =
                item.attempted.is_some() && item.seen_version != live.map(|live| live.spec_version);
            // After an update that has not completed, some tasks may have this spec already.
            let phase = live.map_or(UpdatePhase::None, |live| UpdatePhase::of(live));
            let gets_new_tasks =
                differs(&spec) && (phase == UpdatePhase::None || phase.has_ended());
            if old.is_some()
                && self.must_restart(item, deployment)
                && !gets_new_tasks
                && !may_be_written
            {
                compare::force_update(&mut spec);
                action = action.max(ChangeAction::Update);
            }
            let replaces_tasks = differs(&spec) || may_be_written;
            let item = &mut self.items[position];
            // An update would stop a migration halfway, and start the next one beside it.
            item.waits_for_earlier_run = action != ChangeAction::Keep
                && live.is_some_and(|live| {
                    is_job(live) && !is_scheduled(live) && swarm.is_running(live)
                });
            // A step runs beside the old tasks of its service, also if that was renamed.
            if item.step_of.is_none() {
                item.busy_volume = busy_volumes.first_of(&spec, live.map(|live| &**live));
            }
            match (action, live) {
                _ if item.waits_for_earlier_run || item.busy_volume.is_some() => continue,
                (ChangeAction::Keep, _) => {}
                (ChangeAction::Update, Some(live)) => {
                    let write = if is_rollback(deployment) {
                        Write::RevertService
                    } else {
                        Write::UpdateService
                    };
                    writes.push(write(live.clone(), by_id(&spec, swarm.tables)?))
                }
                (_, live) => {
                    let spec = by_id(&spec, swarm.tables)?;
                    writes.extend(live.cloned().map(Write::RemoveService));
                    writes.push(Write::CreateService(spec));
                }
            }
            if action != ChangeAction::Keep {
                item.attempted.get_or_insert(action);
                item.seen_version = live.map(|live| live.spec_version);
            }
            item.applied = Some(item.attempted.unwrap_or(action));
            item.replaces_tasks = replaces_tasks;
            // Deploying the same content again must not pass just because its first run broke the
            // site.
            item.site.must_answer = deployment.broken_sites.iter().any(|name| name == item.name())
                || item.applied != Some(ChangeAction::Keep)
                    && live.is_some_and(|live| site::works(&(swarm.sites)(live)));
            deployment.applied.push(AppliedService {
                index: item.index,
                action: item.attempted.unwrap_or(action).into(),
                is_skipped: false,
                had_working_sites: item.site.must_answer,
                replaces_tasks,
            });
            // The swarm does not show a write of this step yet.
            if action == ChangeAction::Keep {
                item.assess(swarm, self.submitted_at, now);
            }
        }
        Ok(())
    }

    /// Whether a service needs new tasks also if its spec is unchanged: it sees changed files, or
    /// depends on a replaced service with `restart: true`.
    fn must_restart(&self, item: &Item, deployment: &Deployment) -> bool {
        let follows =
            item.after.iter().any(|after| after.restarts && self.items[after.item].replaces_tasks);
        (follows || deployment.restarted.contains(&item.index))
            && !item.is_job()
            && !deployment.stopped.contains(&item.index)
    }
}

fn failed(error: String) -> Outcome {
    Outcome { state: DeploymentState::Failed, error }
}

/// Whether no other service has a port of the item. One that waits for the item is updated to give
/// the port up.
fn ports_are_free(swarm: Swarm<'_>, item: &Item, writes: &mut Vec<Write>) -> bool {
    let mut are_free = true;
    for publisher in &item.port_publishers {
        let Some(service) =
            swarm.service(&publisher.name).filter(|service| ports::blocks(service, &item.spec))
        else {
            continue;
        };
        are_free = false;
        if let Some(spec) = ports::released(service, &item.spec).filter(|_| publisher.must_release)
        {
            writes.push(Write::UpdateService(service.clone(), spec));
        }
    }
    are_free
}
