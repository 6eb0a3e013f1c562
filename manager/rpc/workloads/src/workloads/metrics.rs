//! Metrics of replicas, sticky slots, leaving tasks, canaries, revisions and scheduled jobs. A
//! service has a series only where it applies.

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{family::Family, gauge::Gauge},
    registry::Registry,
};
use skep_control::control::service_status;
use skep_objects::{
    names,
    service::{cron::is_scheduled, is_job},
};
use skep_orchestrator::canary::CanaryUpdate;
use skep_placement::waits_for_node;
use skep_proto::{
    canary::awaits_promotion,
    leaving::is_leaving,
    skep::ServiceRevision,
    swarmkit::{Resource, Service, Task},
};
use skep_records::{ReadResult as _, job_schedule, name};
use skep_store::{By, Object as _, Tables};

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct ByService {
    pub service: String,
}

/// Adds the metrics.
pub fn register(registry: &mut Registry, tables: &Tables) {
    let mut family = |name: &str, help: &str| {
        let family = Family::<ByService, Gauge>::default();
        registry.register(name, help, family.clone());
        move |service: &Service| {
            Gauge::clone(
                &family.get_or_create(&ByService { service: names::service(service).to_owned() }),
            )
        }
    };
    let desired = family("skep_service_desired_replicas", "Tasks that should run");
    let running = family("skep_service_running_replicas", "Tasks that run");
    let waiting = family(
        "skep_service_sticky_waiting_tasks",
        "Tasks that wait for the node that has their data",
    );
    let leaving = family("skep_service_leaving_tasks", "Tasks in their drain delay");
    let step = family("skep_service_canary_step", "The step of a canary update, from 1");
    let awaits =
        family("skep_service_canary_awaits_promotion", "1 while canaries wait for the operator");
    let revision = family("skep_service_revision", "The number of the current revision");
    let success = family(
        "skep_service_last_success_seconds",
        "When a run last succeeded, in seconds since 1970",
    );
    let failed = family(
        "skep_service_last_run_failed",
        "1 if the last run that ended has failed or timed out",
    );

    for task in tables.all::<Task>().filter(|task| waits_for_node(task) || is_leaving(task)) {
        if let Some(service) = tables.get_text::<Service>(&task.service_id) {
            if is_leaving(task) { leaving(service) } else { waiting(service) }.inc();
        }
    }
    for service in tables.all::<Service>() {
        if !is_job(service) {
            let status = service_status(tables, &service.id);
            desired(service).set(status.desired_tasks.try_into().unwrap_or(i64::MAX));
            running(service).set(status.running_tasks.try_into().unwrap_or(i64::MAX));
        }
        if let Some(canary) = CanaryUpdate::of(tables, service).unreadable_as_absent() {
            step(service).set(i64::from(canary.record.step) + 1);
            awaits(service).set(awaits_promotion(service).into());
        }
        // The names have the numbers, so no spec is decoded.
        let stored =
            tables.find::<Resource>(By::NamePrefix(name::<ServiceRevision>(&[&service.id])));
        if let Some(last) =
            stored.filter_map(|stored| stored.name()?.split('/').nth(2)?.parse::<i64>().ok()).max()
        {
            revision(service).set(last.saturating_add(1));
        }
        if is_scheduled(service)
            && let Ok(record) = job_schedule::get(tables, &service.id)
        {
            success(service).set(record.last_success_at.unwrap_or_default().seconds);
            let last = record.runs.iter().rfind(|run| run.finished_at.is_some());
            failed(service).set(last.is_some_and(|run| run.state().is_failure()).into());
        }
    }
}
