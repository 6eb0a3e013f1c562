//! Sticky slots that wait, canaries, scheduled jobs that fail, and specs that probably do not mean
//! what they say.

use std::sync::Arc;

use skep_cron::Policy;
use skep_diagnosis::{ActionKind, Finding, Id, Risk, Severity, title};
use skep_docker_json::words::capitalized;
use skep_objects::{
    backups::CANNOT_SAVE,
    cluster::{SWARM_CRONJOB_LABEL, is_on},
    labels, names,
    service::{
        cron::{has_cronjob_labels, is_scheduled},
        is_job,
        one_off::{Purpose, purpose_of_task},
        warnings::MAY_LOSE_DATA,
    },
    task::{created_at, has_failed, is_alive},
};
use skep_placement::data_warnings::{DataWarnings, NO_REPOSITORY};
use skep_proto::{
    canary::step_message,
    skep::JobRunState,
    sticky::pinned_node,
    swarmkit::{Node, Service, Task},
};
use skep_records::{ReadResult as _, job_schedule, reboots};
use skep_rpc_workloads::workloads::notes;
use skep_store::{By, Tables};

use super::{Facts, LISTED_MAX, actions, objects};

fn of_services<F: IntoIterator<Item = Finding>>(
    facts: &Facts<'_>,
    check: impl Fn(&Tables, &Service) -> F,
) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let findings = tables.all::<Service>().flat_map(|service| {
        check(tables, service)
            .into_iter()
            .map(|finding| finding.objects([objects::service(service)]))
    });
    findings.take(LISTED_MAX).collect()
}

/// Tasks that wait for the node that has their data, unless it is rebooting.
pub fn sticky_slots(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let finding = |task: &Arc<Task>| {
        let mut hints = notes::data_hints(tables, task)?;
        hints.retain(|hint| hint != notes::NODE_IS_DOWN_HINT);
        let stop = reboots::open_stop(tables, pinned_node(task)?.as_str()).unreadable_as_absent();
        if stop.is_some_and(|stop| reboots::is_on_time(&stop, skep_https::seconds(facts.now))) {
            return None;
        }
        let why = task.status.as_ref().map(|status| &status.err).filter(|why| !why.is_empty())?;
        let what = format!("task {}: {why}", names::task(task));
        let title = title!("a task waits for the node that has its data");
        // A machine that was removed joins as another node.
        let first = match tables.get::<Node>(&pinned_node(task)?) {
            Some(_) => "Bring the node back; or",
            None => "The node was removed, so:",
        };
        Some(
            Finding::warning(Id::StickySlots, title, what)
                .advice(Risk::None, first)
                .advice(Risk::LosesData, format!("{}.", hints.join("; or ")))
                .objects([objects::service_of(task)]),
        )
    };
    let has_no_client = |task: &&Arc<Task>| purpose_of_task(task) != Some(Purpose::Run);
    tables.all::<Task>().filter(has_no_client).filter_map(finding).take(LISTED_MAX).collect()
}

/// Reports canary updates that wait for an operator.
pub fn canaries(facts: &Facts<'_>) -> Vec<Finding> {
    of_services(facts, |tables, service| {
        let (name, message) = (names::service(service), step_message(service)?);
        let canary = skep_records::canary::get(tables, service).unreadable_as_absent();
        let canary = canary.filter(|canary| canary.is_holding)?;
        let is_automatic = canary.is_ready && !skep_proto::canary::awaits_promotion(service);
        let title = title!("the canary waits for a decision");
        let finding =
            Finding::warning(Id::ServiceCanary, title, format!("service {name}: {message}"))
                .advice(Risk::None, "Continue, or go back:");
        (!is_automatic).then(|| {
            finding.actions([
                actions::on_service(Risk::None, ActionKind::PromoteCanary, &["promote"], service),
                actions::on_service(Risk::None, ActionKind::AbortCanary, &["abort"], service),
            ])
        })
    })
}

/// Jobs whose last run has failed, or whose last due time started none.
pub fn scheduled_jobs(facts: &Facts<'_>) -> Vec<Finding> {
    of_services(facts, last_run)
}

pub fn last_run(tables: &Tables, service: &Service) -> Option<Finding> {
    let record = match is_scheduled(service).then(|| job_schedule::get(tables, &service.id))? {
        Ok(record) => record,
        Err(error) => {
            let what = format!("job {} starts no runs", names::service(service));
            let why = format!("Its record {error}.");
            return Some(
                Finding::problem(Id::ScheduledJobs, title!("the job starts no runs"), what)
                    .quote(&why),
            );
        }
    };
    let last = record.runs.iter().rfind(|run| run.state() != JobRunState::Running)?;
    let severity = match last.state() {
        JobRunState::Failed | JobRunState::TimedOut => Severity::Problem,
        JobRunState::Skipped | JobRunState::Missed | JobRunState::Replaced => Severity::Warning,
        JobRunState::Running | JobRunState::Succeeded => return None,
    };
    let name = names::service(service);
    let what = format!("job {name}: {}", notes::describe_run(last));
    let finding =
        Finding::new(Id::ScheduledJobs, severity, title!("the last run did not succeed"), what)
            .advice(Risk::None, "See its runs and logs:");
    Some(finding.actions([actions::show_service("runs", service), actions::show_logs(service)]))
}

/// Jobs without a schedule that have stopped retrying.
pub fn failed_jobs(facts: &Facts<'_>) -> Vec<Finding> {
    of_services(facts, failed_job)
}

pub fn failed_job(tables: &Tables, service: &Service) -> Option<Finding> {
    // The client of a one-off task reports its result.
    if !is_job(service) || is_scheduled(service) || labels::has(service, labels::RUN) {
        return None;
    }
    let run = service.job_status.as_ref()?.job_iteration;
    let tasks = tables.find::<Task>(By::Service(service.id.parse().ok()?));
    let tasks = Vec::from_iter(tasks.filter(|task| task.job_iteration == run));
    let counts = crate::health::counts(tables, service);
    if tasks.iter().any(|task| is_alive(task)) || counts.completed_tasks >= counts.desired_tasks {
        return None;
    }
    let last = tasks.iter().filter(|task| has_failed(task)).max_by_key(|task| created_at(task))?;
    let name = names::service(service);
    let what = format!("job {name} has failed: {}", last.status.as_ref()?.err);
    let finding = Finding::warning(Id::JobFailed, title!("the job has failed"), what)
        .advice(Risk::None, "Read its logs:");
    Some(finding.actions([actions::show_logs(service)]))
}

/// Autoscaled services without data.
pub fn autoscaling(facts: &Facts<'_>) -> Vec<Finding> {
    of_services(facts, |tables, service| {
        let what =
            format!("service {} is not autoscaled for lack of data", names::service(service));
        notes::autoscale_hold(tables, service).map(|why| {
            Finding::warning(Id::AutoscaleHold, title!("autoscaling has no data"), what)
                .quote(&capitalized(&why))
        })
    })
}

/// Labels without effect, local data that may be left behind, and two writers on one volume.
pub fn specs(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(data) = facts.tables.map(|tables| DataWarnings::new(tables, [])) else {
        return Vec::new();
    };
    let obeys_cronjobs = is_on(facts.cluster(), SWARM_CRONJOB_LABEL);
    of_services(facts, |tables, service| {
        let Some(spec) = &service.spec else { return Vec::new() };
        let mut warnings = notes::warnings(tables, &data, spec);
        // These have findings of their own.
        warnings.retain(|warning| warning != NO_REPOSITORY && !warning.starts_with(CANNOT_SAVE));
        if obeys_cronjobs
            && has_cronjob_labels(spec)
            && let Err(invalid) = Policy::of_cronjob(spec)
        {
            warnings.push(format!("it is not scheduled: {invalid}"));
        }
        let finding = |warning: String| {
            let (title, action) = if warning == MAY_LOSE_DATA {
                let sticky = actions::on_service(
                    Risk::StopsTasks,
                    ActionKind::MakeSticky,
                    &["update", "--sticky=true"],
                    service,
                );
                (title!("a task may lose its local data"), Some(sticky))
            } else {
                (title!("a setting may not work as intended"), None)
            };
            let (what, advice) = warning.split_once("; ").unwrap_or((&warning, ""));
            let what = format!("service {}: {what}", names::service(service));
            Finding::warning(Id::ServiceSpec, title, what)
                .quote(&capitalized(advice))
                .actions(action)
        };
        warnings.into_iter().map(finding).collect()
    })
}
