//! Services with fewer tasks than they should have.

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use skep_control::control::service_status;
use skep_diagnosis::{Action, ActionKind, Extent, Finding, Id, Risk, Severity, title};
use skep_docker_json::words::capitalized;
use skep_objects::{
    labels, names,
    service::{cron::is_scheduled, is_global, is_job},
    task::{
        created_at, has_ended, is_alive, state,
        task_end::{has_crashed, has_exited, has_finished, run_time},
    },
};
use skep_proto::{
    ids::ServiceId,
    skep::{ExplainResponse, TaskExplanation, service_health::Level},
    swarmkit::{Node, Service, Task, TaskState, service_spec::Mode},
};
use skep_rpc_workloads::scheduling::{Subject, explain};
use skep_store::{By, Tables};

use super::{
    Facts, LISTED_MAX, actions, health::missing_tasks, objects, pairs::has_frozen_engine,
    planned_stops, service_health,
};

const ID: Id = Id::ServiceReplicas;
/// Services that are explained: each explanation reads every task.
const EXPLAINED_MAX: usize = 5;
/// A task that ran once and for less than this was a migration or the like, and no server.
const SINGLE_RUN_MAX: Duration = Duration::from_secs(10 * 60);

/// Services below their replicas, the emptiest first, with the reason.
pub fn replicas(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let mut below: Vec<(u64, u64, &Service)> = tables
        .all::<Service>()
        .filter_map(|service| shortfall(tables, service, facts.now))
        .collect();
    if below.is_empty() {
        let what = match tables.count::<Service>() {
            0 => "there are no services".to_owned(),
            count if planned_stops::all(tables, facts.now).is_empty() => {
                format!("all tasks of {count} services run")
            }
            count => format!("all tasks of {count} services run, or are stopped as planned"),
        };
        return vec![Finding::fine(ID, what)];
    }
    // Services without a running task come first.
    below.sort_by_key(|(running, wanted, service)| {
        (running * 100 / wanted.max(&1), names::service(service).to_owned())
    });
    let total = below.len();
    let listed =
        below.iter().take(LISTED_MAX).enumerate().map(|(at, (running, wanted, service))| {
            if let Some(finding) = on_frozen_engine(facts, service) {
                return finding;
            }
            let name = names::service(service);
            let mut what = match wanted {
                0 => format!("service {name} is global, and no node is ready and suitable for it"),
                _ => format!("service {name}: {running} of {wanted} tasks run"),
            };
            let mut advice = "Find out why:".to_owned();
            let id = service.id.parse::<ServiceId>().ok().filter(|_| at < EXPLAINED_MAX);
            let explained = id.map(|id| explain(tables, &Subject::Service(id), facts.now));
            if let Some(task) = explained.as_ref().and_then(waiting) {
                what = format!("{what}: {}", task.reason);
                if let Some(hint) = task.hints.first() {
                    advice = format!("{}; for details:", capitalized(hint));
                }
            }
            let (severity, title) = if *running == 0 {
                (Severity::Problem, title!("no task is running"))
            } else {
                (Severity::Warning, title!("some tasks are not running"))
            };
            // Each further tenth of the tasks that is missing is news.
            let missing = wanted.saturating_sub(*running) * u64::from(Extent::LEVEL_MAX);
            Finding::new(ID, severity, title, what)
                .quote(&advice)
                .level(missing.div_ceil(*wanted.max(&1)) as u32)
                .actions([actions::show_service("explain", service)])
                .objects([objects::service(service)])
        });
    let listed = listed.zip(&below).map(|(finding, (.., service))| Finding {
        is_starting: service_health(tables, service, facts.now).level() != Level::Problem,
        ..finding
    });

    let rest = total.saturating_sub(LISTED_MAX);
    let rest = (rest > 0).then(|| {
        let what = format!("{rest} more services have fewer tasks than they should");
        Finding::warning(ID, title!("more services are missing tasks"), what)
            .advice(Risk::None, "List them:")
            .actions([Action::skep(Risk::None, ActionKind::ListServices, ["service", "ls"])])
    });
    listed.chain(rest).collect()
}

/// Reports the jobs whose tasks cannot start. They have no replicas that could be missing.
pub fn waiting_jobs(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let jobs = tables.all::<Service>().filter(|service| is_job(service));
    let findings = jobs.filter_map(|job| {
        let what =
            format!("job {}: {}", names::service(job), missing_tasks(tables, job, facts.now)?);
        Some(
            Finding::warning(ID, title!("the tasks of the job do not run"), what)
                .advice(Risk::None, "Find out why:")
                .actions([actions::show_service("explain", job)])
                .objects([objects::service(job)]),
        )
    });
    findings.take(LISTED_MAX).collect()
}

/// Containers keep running while their engine is frozen, so their service is not known to be down.
fn on_frozen_engine(facts: &Facts<'_>, service: &Service) -> Option<Finding> {
    let tables = facts.tables?;
    let tasks = tables.find::<Task>(By::Service(service.id.parse().ok()?));
    let running = tasks.filter(|task| state(task) == TaskState::Running as i32);
    let mut nodes = running.filter_map(|task| tables.get_text::<Node>(&task.node_id));
    let what = format!(
        "service {}: its tasks on {} may still serve, but the Docker Engine there does not answer",
        names::service(service),
        names::hostname(nodes.find(|node| has_frozen_engine(facts, node))?)
    );
    let (title, advice) = (title!("the state of its tasks is unknown"), "Check that engine.");
    Some(
        Finding::warning(ID, title, what)
            .advice(Risk::None, advice)
            .objects([objects::service(service)]),
    )
}

/// Returns how many tasks of a service run and how many should, if tasks are missing. Jobs end, so
/// they have no such number. Tasks that are stopped as planned are not missing.
pub fn shortfall<'a>(
    tables: &Tables,
    service: &'a Service,
    now: SystemTime,
) -> Option<(u64, u64, &'a Service)> {
    let mode = service.spec.as_ref().and_then(|spec| spec.mode.as_ref());
    if matches!(mode, Some(Mode::ReplicatedJob(_) | Mode::GlobalJob(_))) || is_scheduled(service) {
        return None;
    }
    let status = service_status(tables, &service.id);
    let (running, wanted) = (status.running_tasks, status.desired_tasks);
    let is_short = |count: u64| count < wanted || count == 0 && is_global(service);
    let stopped = || {
        planned_stops::stopped_tasks(tables, service, &planned_stops::all(tables, now))
            + finished_slots(tables, service, now)
    };
    (is_short(running) && is_short(running + stopped())).then_some((running, wanted, service))
}

/// Counts the slots whose task has done its work: it has exited with code 0, and waits for its next
/// run or has none. A server that does the same counts as missing, and is recognized by its ports
/// or its long run time.
pub fn finished_slots(tables: &Tables, service: &Service, now: SystemTime) -> u64 {
    let tasks = service.id.parse().into_iter().flat_map(|id| tables.find::<Task>(By::Service(id)));
    let mut slots = BTreeMap::<(u64, &str), Vec<&Task>>::new();
    for task in tasks.filter(|task| task.desired_state() != TaskState::Remove) {
        let node = if is_global(service) { task.node_id.as_str() } else { "" };
        slots.entry((task.slot, node)).or_default().push(task);
    }
    let endpoint = service.spec.as_ref().and_then(|spec| spec.endpoint.as_ref());
    let has_visitors = endpoint.is_some_and(|endpoint| !endpoint.ports.is_empty())
        || labels::has(service, labels::HTTPS);
    let is_finished = |tasks: &Vec<&Task>| {
        let ended = tasks.iter().filter(|task| has_ended(task));
        ended.max_by_key(|task| created_at(task)).is_some_and(|last| {
            state(last) == TaskState::Complete as i32
                && (has_exited(last) || has_finished(last))
                && match tasks.iter().find(|task| is_alive(task)) {
                    Some(next) => next.desired_state() == TaskState::Ready && !has_crashed(last),
                    None => has_finished(last) || run_time(last, now) < SINGLE_RUN_MAX,
                }
        })
    };
    if has_visitors { 0 } else { slots.values().filter(|tasks| is_finished(tasks)).count() as u64 }
}

/// Returns the first explained task that is not running.
fn waiting(explained: &ExplainResponse) -> Option<&TaskExplanation> {
    explained.tasks.iter().find(|task| task.state() != TaskState::Running)
}

#[cfg(test)]
mod tests {
    use skep_proto::{
        skep::NodeReport,
        swarmkit::{GlobalJob, ReplicatedService, ServiceSpec, TaskStatus},
    };
    use skep_resource_usage::Reports;
    use skep_store::{Store, solo::lead_alone};

    use super::{super::samples::*, *};

    #[tokio::test]
    async fn services_without_their_tasks_are_explained() {
        let service = |name: &str, mode: Mode| Service {
            id: id(name),
            spec: Some(ServiceSpec {
                annotations: Some(named(name)),
                mode: Some(mode),
                ..Default::default()
            }),
            ..Default::default()
        };
        let replicated = |replicas| Mode::Replicated(ReplicatedService { replicas });
        let (_store, view) = stored([
            service("web", replicated(2)),
            service("off", replicated(0)),
            service("job", Mode::GlobalJob(GlobalJob {})),
        ])
        .await;
        let managers = [manager("a")];
        let found = replicas(&Facts { tables: Some(&view), ..facts(&managers) });
        assert!(found[0].detail.starts_with("service web: 0 of 2 tasks run"), "{found:?}");
        assert_eq!(found[0].command_lines(), ["skep service explain web"]);
        assert_eq!(with_objects(found), ["service-replicas Problem: id-web"]);

        let status = TaskStatus { state: TaskState::Running.into(), ..Default::default() };
        let task = Task {
            id: id("task"),
            service_id: id("web"),
            node_id: id("n1"),
            desired_state: TaskState::Shutdown.into(),
            status: Some(status),
            ..Default::default()
        };
        let store = Store::system();
        let _solo = lead_alone(&store);
        store.update(|tx| tx.create(service("web", replicated(2)))).await.unwrap();
        store.update(|tx| tx.create(engine("n1"))).await.unwrap();
        store.update(|tx| tx.create(task)).await.unwrap();
        let reports = Reports::default();
        reports
            .put(id("n1").into(), NodeReport { engine_silent_seconds: 60, ..Default::default() });
        let (view, samples) = (store.view(), reports.samples());
        let frozen = Facts { tables: Some(&view), samples: Some(&samples), ..facts(&managers) };
        assert_eq!(with_objects(replicas(&frozen)), ["service-replicas Warning: id-web"]);
    }
}
