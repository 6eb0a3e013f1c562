//! Deployments and updates that have failed, and what that means for their services now.

use std::{cell::OnceCell, cmp::Reverse, collections::BTreeMap, time::Duration};

use skep_diagnosis::{
    Id,
    finding::{command, shortened},
};
use skep_notify::Check;
use skep_objects::{
    labels, names,
    service::{is_job, update_phase::UpdatePhase},
    task::{
        containers::{container_id, is_running, service, tasks_of},
        created_at, is_on_lost_node,
        task_end::{has_crashed, has_exited, run_time, status_time},
    },
};
use skep_proto::{
    skep::{
        Deployment, DeploymentState, NotificationItem as Item, ServiceHealth, service_health::Level,
    },
    swarmkit::{Service, Task},
};
use skep_store::Tables;

use super::maintenance::Maintenance;
use crate::{
    Facts, LISTED_MAX, deployments::is_rolled_back, health_with_sites, rollouts::rollback_cause,
    safe_advice,
};

/// A failed change is news for this long.
const FAILURE_SECONDS: i64 = 24 * 60 * 60;
/// A failed change waits for at most this long for evidence about its services. That covers a
/// rollback and the first checks of its sites.
const EVIDENCE_SECONDS: u64 = 60;
/// A task that has run for less time than this may be about to crash.
const STEADY_RUN_MIN: Duration = Duration::from_secs(15);
/// The services about which an impact has a sentence.
const SENTENCES_MAX: usize = 3;

/// The worst comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum State {
    Fails,
    Unknown,
    Works,
}

pub struct FailedChange {
    pub item: Item,
    /// Whether it is not known yet if its services work.
    pub awaits_evidence: bool,
    /// Whether one of them is known not to work.
    is_harmful: bool,
}

impl FailedChange {
    /// Adds the item. As an expected one too, it holds back its message while evidence is missing.
    pub fn add_to(self, check: &mut Check) {
        check.expected.extend(self.awaits_evidence.then(|| self.item.clone()));
        // The first item gives a message its title.
        let position = if self.is_harmful { 0 } else { check.items.len() };
        check.items.insert(position, self.item);
    }
}

pub struct FailedChanges<'f> {
    facts: &'f Facts<'f>,
    tables: &'f Tables,
    /// By the ID of the service. It is computed only if a change has failed.
    health: OnceCell<BTreeMap<String, ServiceHealth>>,
}

impl<'f> FailedChanges<'f> {
    pub fn new(facts: &'f Facts<'f>, tables: &'f Tables) -> FailedChanges<'f> {
        FailedChanges { facts, tables, health: OnceCell::new() }
    }

    /// Returns the recent failed changes, the newest first. An image update
    /// reports its own failures.
    pub fn recent(&self, maintenance: &Maintenance) -> Vec<FailedChange> {
        let all = Vec::from_iter(skep_records::list_readable::<Deployment>(self.tables, &[]));
        let deployments = all
            .iter()
            .filter(|deployment| !maintenance.has_deployment(&deployment.stack, deployment.number))
            .filter_map(|deployment| self.deployment(deployment, &all));
        let rollbacks = self.tables.all::<Service>().filter_map(|service| {
            self.rollback(service)
                .filter(|change| !maintenance.has_changed(&service.id, change.item.happened_at))
        });
        let mut changes = Vec::from_iter(deployments.chain(rollbacks));
        changes.sort_by_key(|change| Reverse(change.item.happened_at));
        changes.truncate(LISTED_MAX);
        changes
    }

    /// Adds the evidence to the finding of an update that is paused.
    pub fn paused(&self, item: Item, service: &Service) -> FailedChange {
        let status = service.update_status.as_ref();
        let began_at = status.and_then(|status| status.started_at).unwrap_or_default().seconds;
        let (state, impact) = self.impact(&[service], began_at);
        let item = Item { impact, failed_task_id: self.failed_task(&[service], began_at), ..item };
        let paused_at = service.meta.and_then(|meta| meta.updated_at).unwrap_or_default();
        self.change(item, state, paused_at.seconds)
    }

    fn deployment(&self, deployment: &Deployment, all: &[Deployment]) -> Option<FailedChange> {
        let Deployment { stack, number, error, .. } = deployment;
        let finished_at = deployment.finished_at?.seconds;
        if deployment.state() != DeploymentState::Failed || !self.is_recent(finished_at) {
            return None;
        }
        let unconverged = deployment.progress.iter().filter(|progress| !progress.has_converged);
        let failed =
            Vec::from_iter(unconverged.filter_map(|progress| service(self.tables, &progress.name)));
        let has_site =
            |service: &Service| self.health(service).is_some_and(|health| !health.sites.is_empty());
        let is_affected = |service: &&Service| {
            labels::stack(service) == Some(stack)
                && (has_site(service) || failed.iter().any(|other| other.id == service.id))
        };
        let services = self.tables.all::<Service>().map(|service| &**service);
        let affected = Vec::from_iter(services.filter(is_affected));
        let began_at =
            deployment.submitted_at.or(deployment.created_at).unwrap_or_default().seconds;
        let (state, impact) = self.impact(&affected, began_at);

        let later = all.iter().filter(|other| other.stack == *stack && other.number > *number);
        let success = later.filter(|other| other.state() == DeploymentState::Complete);
        let success = success.min_by_key(|other| other.number);
        let (title, sequel) = match success {
            Some(later) => (
                "a deployment failed, but a later one has succeeded",
                format!(", but deployment {} has succeeded since. The error was", later.number),
            ),
            None if is_rolled_back(self.tables, deployment) => (
                "a deployment failed, and was rolled back",
                ", and was rolled back. The error was".to_owned(),
            ),
            None if state == Some(State::Works) => {
                ("the deployment has failed, but its services work", String::new())
            }
            None => ("the deployment has failed", String::new()),
        };
        let what = format!("deployment {number} of stack {stack} has failed{sequel}: {error}");
        let item = Item {
            title: title.into(),
            impact,
            failed_task_id: self.failed_task(&failed, began_at),
            ended_at: success.and_then(|later| later.finished_at).unwrap_or_default().seconds,
            ..failure(Id::DeploymentFailed, finished_at, what, ["skep", "stack", "status", stack])
        };
        Some(self.change(item, state, finished_at))
    }

    /// Reports an update that was rolled back, automatically or by hand.
    fn rollback(&self, service: &Service) -> Option<FailedChange> {
        let status =
            service.update_status.as_ref().filter(|_| UpdatePhase::of(service).is_rollback())?;
        let started_at = Some(status.started_at?.seconds).filter(|at| self.is_recent(*at))?;
        let (name, cause) = (names::service(service), rollback_cause(self.tables, service)?);
        let what = format!("the update of service {name} was rolled back: {cause}");
        let (state, impact) = self.impact(&[service], started_at);
        let item = Item {
            title: "the update was rolled back".into(),
            impact,
            failed_task_id: self.failed_task(&[service], started_at),
            ..failure(Id::UpdateRolledBack, started_at, what, ["skep", "service", "ps", name])
        };
        Some(self.change(item, state, started_at))
    }

    fn is_recent(&self, time: i64) -> bool {
        time > skep_https::seconds(self.facts.now) - FAILURE_SECONDS
    }

    fn change(&self, item: Item, state: Option<State>, failed_at: i64) -> FailedChange {
        let age = skep_https::seconds(self.facts.now).abs_diff(failed_at);
        FailedChange {
            item,
            awaits_evidence: state == Some(State::Unknown) && age < EVIDENCE_SECONDS,
            is_harmful: state == Some(State::Fails),
        }
    }

    /// Returns the ID of the newest task of a change whose container has failed, or an empty string
    /// if there is none.
    fn failed_task(&self, services: &[&Service], began_at: i64) -> String {
        let tasks = services.iter().flat_map(|service| tasks_of(self.tables, service));
        let ended_at = |task: &Task| skep_https::seconds(status_time(task));
        let failed = tasks.filter(|task| {
            has_exited(task) && container_id(task).is_some() && ended_at(task) >= began_at
        });
        let newest = failed.max_by_key(|task| (has_crashed(task), created_at(task)));
        newest.map(|task| task.id.clone()).unwrap_or_default()
    }

    /// Returns the worst state of these services, and a sentence about each. Jobs are left out,
    /// because they serve nobody.
    fn impact(&self, services: &[&Service], began_at: i64) -> (Option<State>, String) {
        let servers = services.iter().filter(|service| !is_job(service));
        let mut all = Vec::from_iter(servers.filter_map(|service| self.state(service, began_at)));
        all.sort();
        let sentences = all.iter().take(SENTENCES_MAX).map(|(_, sentence)| sentence.as_str());
        (all.first().map(|(state, _)| *state), Vec::from_iter(sentences).join(" "))
    }

    fn state(&self, service: &Service, began_at: i64) -> Option<(State, String)> {
        let health = self.health(service).filter(|health| health.desired_tasks > 0)?;
        let tasks = || tasks_of(self.tables, service);
        let steady = Vec::from_iter(tasks().filter(|task| {
            is_running(task)
                && !is_on_lost_node(self.tables, task)
                && run_time(task, self.facts.now) >= STEADY_RUN_MIN
        }));

        let name = names::service(service);
        let sites = Vec::from_iter(health.sites.iter().map(|site| &site.name));
        let subject = match &sites[..] {
            [] => format!("Service {name}"),
            _ => format!("The site at {}", shortened(&sites)),
        };

        if steady.is_empty() {
            let crashes =
                tasks().any(|task| has_crashed(task) && task.spec_version == service.spec_version);
            let is_returning = UpdatePhase::of(service) == UpdatePhase::RollingBack;
            return Some(if !is_returning && (crashes || health.running_tasks == 0) {
                (State::Fails, format!("{subject} is down."))
            } else {
                (State::Unknown, format!("Service {name} is still starting."))
            });
        }

        if let Some(site) = health.sites.iter().find(|site| site.level() == Level::Problem) {
            return Some((State::Fails, format!("The site at {} {}.", site.name, site.summary)));
        }

        let count = format!("{} of {} tasks", steady.len(), health.desired_tasks);
        let is_old = steady.iter().any(|task| created_at(task).0 < began_at);
        let is_checked = health.sites.iter().all(|site| site.level() == Level::Running);
        Some(match (sites.is_empty(), is_old) {
            _ if !is_checked => (
                State::Unknown,
                format!("Service {name} runs with {count}, but its site is not checked."),
            ),
            (true, true) => (State::Works, format!("{subject} still runs, with {count}.")),
            (true, false) => (State::Works, format!("{subject} runs again, with {count}.")),
            (false, true) => (State::Works, format!("{subject} still works.")),
            (false, false) => (State::Works, format!("{subject} works again.")),
        })
    }

    fn health(&self, service: &Service) -> Option<&ServiceHealth> {
        let all = self.health.get_or_init(|| {
            let all = health_with_sites(self.facts).into_iter().flatten();
            all.map(|health| (health.service_id.clone(), health)).collect()
        });
        all.get(&service.id)
    }
}

/// `details` is a command that ends with the name of the object.
fn failure(kind: Id, happened_at: i64, what: String, details: [&str; 4]) -> Item {
    let [.., name] = details;
    Item {
        kind: kind.to_string(),
        object_ids: vec![format!("{name}/{happened_at}")],
        is_problem: true,
        what: safe_advice::without_commands(&what),
        advice: format!("For details: {}", command(details)),
        happened_at,
        subject: name.to_owned(),
        ..Default::default()
    }
}
