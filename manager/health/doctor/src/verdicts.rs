//! The verdicts on services and stacks that `skep ps` and the dashboard show.
//!
//! A verdict that is not good always has a finding too, so `skep doctor` and the metrics agree.

use std::{collections::BTreeMap, time::SystemTime};

use skep_diagnosis::{Finding, Id, Risk, Severity, finding::shortened, title};
use skep_objects::{
    labels, names,
    service::{cron::is_scheduled, is_job, one_off::purpose_of_service},
    task::{containers::tasks_of, is_alive},
};
use skep_proto::{
    skep::{
        DeploymentState, HealthVerdict, ListServiceHealthResponse, ServiceHealth, StackHealth,
        health_verdict::Level, service_health::Level as State,
    },
    swarmkit::Service,
};
use skep_store::Tables;

use crate::{
    Facts,
    deployments::{self, Failure},
    objects,
    restarts::first_failure,
    rollouts::unresolved_rollback,
    service_health,
};

/// Judges all services and stacks. Returns `None` if the stored objects are not available.
/// With a `stack`, it leaves the others out.
pub fn verdicts(facts: &Facts<'_>, stack: Option<&str>) -> Option<ListServiceHealthResponse> {
    let (tables, mut services) = (facts.tables?, crate::site_health::health_in(facts, stack)?);
    let mut names = deployments::stacks(tables);
    names.retain(|name| stack.is_none_or(|stack| name == stack));
    let mut stacks = BTreeMap::from_iter(names.iter().map(|name| (name.as_str(), Vec::new())));

    for health in &mut services {
        let service = tables.get_text::<Service>(&health.service_id)?;
        let verdict = of_service(tables, service, health, facts.now);
        if let Some(stack) = labels::stack(service) {
            stacks.entry(stack).or_default().push(verdict.clone());
        }
        names::service(service).clone_into(&mut health.service_name);
        health.verdict = Some(verdict);
    }

    let stacks = stacks.into_iter().map(|(name, services)| StackHealth {
        name: name.to_owned(),
        verdict: Some(of_stack(tables, name, &services)),
    });
    Some(ListServiceHealthResponse { services, stacks: stacks.collect() })
}

/// Withdraws all verdicts. Without a leader no status is stored, so they may be out of date.
pub fn mark_as_unknown(reply: &mut ListServiceHealthResponse) {
    let unknown = verdict(Level::Unknown, "not known");
    for service in &mut reply.services {
        service.verdict = Some(unknown.clone());
        for site in &mut service.sites {
            site.set_level(State::Unspecified);
            site.summary.clone_from(&unknown.summary);
        }
    }
    for stack in &mut reply.stacks {
        stack.verdict = Some(unknown.clone());
    }
}

fn verdict(level: Level, summary: impl Into<String>) -> HealthVerdict {
    HealthVerdict { level: level.into(), summary: summary.into() }
}

fn of_service(
    tables: &Tables,
    service: &Service,
    health: &ServiceHealth,
    now: SystemTime,
) -> HealthVerdict {
    let summary = health.summary.as_str();
    let site = |state| health.sites.iter().find(|site| site.level() == state);

    // The command or the deployment that has started a one-off job reports its result.
    if purpose_of_service(service).is_some() {
        return verdict(Level::Idle, summary);
    }
    if health.level() == State::Problem {
        return verdict(Level::Problem, summary);
    }
    if let Some(site) = site(State::Problem) {
        return verdict(Level::Problem, format!("site {}", site.summary));
    }
    if is_stopped(tables, service, health) {
        return verdict(Level::Stopped, stop_reason(health));
    }
    if first_failure(tables, service, now).is_some() {
        return verdict(Level::Warning, "a task has just failed");
    }
    if unresolved_rollback(tables, service).is_some() {
        return verdict(Level::Warning, "update rolled back");
    }

    match (health.level(), site(State::Changing)) {
        (State::Idle, _) => verdict(Level::Idle, summary),
        // The runs of a job are no change of the swarm.
        _ if is_job(service) => verdict(Level::Idle, summary),
        (State::Running, Some(site)) => verdict(Level::Changing, format!("site {}", site.summary)),
        (State::Running, None) => verdict(Level::Running, summary),
        _ => verdict(Level::Changing, summary),
    }
}

/// Returns whether a service that is no job runs nothing, and will not start by itself.
fn is_stopped(tables: &Tables, service: &Service, health: &ServiceHealth) -> bool {
    health.level() == State::Idle
        && !is_job(service)
        && !is_scheduled(service)
        && !tasks_of(tables, service).any(is_alive)
}

fn stop_reason(health: &ServiceHealth) -> &'static str {
    if health.desired_tasks == 0 { "scaled to 0" } else { "exited with code 0" }
}

/// Judges a stack by the verdicts on its services, and by its last deployment.
fn of_stack(tables: &Tables, name: &str, services: &[HealthVerdict]) -> HealthVerdict {
    let find = |level| services.iter().find(|service| service.level() == level);
    if find(Level::Problem).is_some() {
        return verdict(Level::Problem, "in trouble");
    }

    // The oldest unfinished deployment runs, and newer ones are queued.
    let unfinished = deployments::newest_first(tables, name).take_while(|deployment| {
        matches!(deployment.state(), DeploymentState::Queued | DeploymentState::Started)
    });
    if let Some(running) = unfinished.last() {
        let count = (running.services as usize).saturating_sub(running.left.len());
        return verdict(Level::Changing, format!("deploying {}/{count}", running.converged));
    }
    let last = deployments::last(tables, name);
    if let Some(failure) = last.and_then(|last| Failure::of(tables, &last)) {
        return verdict(Level::Warning, failure.summary());
    }

    if let Some(warning) = find(Level::Warning) {
        return warning.clone();
    }
    if find(Level::Changing).is_some() {
        return verdict(Level::Changing, "changing");
    }
    match (find(Level::Running), find(Level::Stopped)) {
        (Some(_), None) => verdict(Level::Running, "running"),
        (Some(_), Some(_)) => verdict(Level::Stopped, "partly stopped"),
        (None, Some(_)) => verdict(Level::Stopped, "stopped"),
        (None, None) => verdict(Level::Idle, "idle"),
    }
}

/// Names the services that are stopped, in one note.
pub fn stopped_services(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let (mut texts, mut stopped) = (Vec::new(), Vec::new());
    for service in tables.all::<Service>() {
        // Most services have a live task, and that is quicker to find than their health.
        if tasks_of(tables, service).any(is_alive) {
            continue;
        }
        let health = service_health(tables, service, facts.now);
        if is_stopped(tables, service, &health) {
            texts.push(format!("{} ({})", names::service(service), stop_reason(&health)));
            stopped.push(objects::service(service));
        }
    }
    if stopped.is_empty() {
        return Vec::new();
    }

    texts.sort();
    let what = format!("these services are stopped: {}", shortened(&texts));
    let advice = "If that is not intended, start or scale them. One that is meant to end should have the mode replicated-job.";
    let finding =
        Finding::new(Id::ServiceStopped, Severity::Note, title!("no task is meant to run"), what);
    vec![finding.advice(Risk::None, advice).objects(stopped)]
}

#[cfg(test)]
mod tests;
