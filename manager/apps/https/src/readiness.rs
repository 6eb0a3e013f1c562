//! The leader's loop that lets the new task of a start-first update replace the old one.
//! `skep_objects::service::readiness` lists the steps.

use std::{collections::BTreeMap, time::Duration};

use futures::{StreamExt as _, stream};
use skep_objects::{
    https::project_networks::has_proxy_task,
    node::has_no_engine,
    service::{
        readiness::{self, AWAITS_PORT_LABEL, awaited_port, is_ready},
        update_config,
    },
    task::{
        containers::{is_running, tasks_of},
        id, is_on_lost_node, is_wanted,
    },
};
use skep_proto::{
    ids::TaskId,
    swarmkit::{Node, Service, Task},
};
use skep_store::{Commit, Event, Kind, Lagged, Selector, StoreError, Tx};
use tokio::time::{Instant, sleep_until};

use crate::{Https, ports::Probe, sites::Sites};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The interval between checks of a task that has been refusing connections for `WAIT_TIMEOUT`.
const SLOW_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How long a new task may run before a refused connection is reported, or before it counts as
/// ready if no proxy could probe it. A new leader has its links to the nodes sooner than this.
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The only task of a service keeps its visitors for the monitor time of the new one, at most for
/// this long. So a release that crashes in its first seconds gets none.
const TRIAL_TIME_MAX: Duration = Duration::from_secs(5);
const CHECKS_AT_ONCE: usize = 32;

/// Since when this leader has seen each waiting task run.
type Waiting = BTreeMap<TaskId, Instant>;

enum Verdict {
    Ready,
    /// The task is not ready. The string is the value for its `AWAITS_PORT_LABEL`: the reason, or
    /// empty if there is none to report.
    Waits(String),
}

pub async fn run(https: &Https) {
    loop {
        let Lagged = follow(https).await;
    }
}

async fn follow(https: &Https) -> Lagged {
    let (view, mut watcher) = https.store.watch(Selector::kinds(&[Kind::Task]));
    let tasks = view.all::<Task>().filter(|task| waits(task));
    let mut waiting =
        Waiting::from_iter(tasks.filter_map(|task| Some((id(task)?, Instant::now()))));
    drop(view);
    let mut next_check = Instant::now();
    loop {
        tokio::select! {
            commit = watcher.next() => match commit {
                Ok(commit) => observe(&commit, &mut waiting),
                Err(lagged) => return lagged,
            },
            () = sleep_until(next_check), if !waiting.is_empty() => {
                check_all(https, &waiting).await;
                let has_new = waiting.values().any(|since| since.elapsed() < WAIT_TIMEOUT);
                next_check =
                    Instant::now() + if has_new { CHECK_INTERVAL } else { SLOW_CHECK_INTERVAL };
            }
        }
    }
}

fn waits(task: &Task) -> bool {
    awaited_port(task).is_some() && is_wanted(task)
}

fn observe(commit: &Commit, waiting: &mut Waiting) {
    for event in &commit.events {
        let Event::Task(change) = event else { continue };
        if change.new.as_deref().is_some_and(waits) {
            waiting.entry(TaskId(change.id)).or_insert_with(Instant::now);
        } else {
            waiting.remove(&TaskId(change.id));
        }
    }
}

async fn check_all(https: &Https, waiting: &Waiting) {
    let view = https.store.view();
    let sites = Sites::of(&view);
    let mut checks = Vec::new();
    for (id, since) in waiting {
        let Some(task) = view.get::<Task>(id).filter(|task| waits(task)) else { continue };
        checks.push(new_label(https, &sites, task, since.elapsed()));
    }
    let changes: Vec<_> = stream::iter(checks).buffer_unordered(CHECKS_AT_ONCE).collect().await;
    let changes = Vec::from_iter(changes.into_iter().flatten());
    // The next check repeats what was refused.
    https.store.batch(&changes, write).await;
}

/// Checks a task's readiness, and returns the verdict if that changes the task's label.
async fn new_label(
    https: &Https,
    sites: &Sites<'_>,
    task: &Task,
    run_time: Duration,
) -> Option<(TaskId, Verdict)> {
    match check(https, sites, task, run_time).await {
        Verdict::Waits(why) if awaited_port(task) == Some(&why) => None,
        verdict => Some((id(task)?, verdict)),
    }
}

fn write(tx: &mut Tx, (id, verdict): &(TaskId, Verdict)) -> Result<(), StoreError> {
    if tx.get::<Task>(id).is_some_and(|task| waits(task)) {
        tx.modify::<Task>(id, |task| {
            let labels = &mut task.annotations.get_or_insert_default().labels;
            match verdict {
                Verdict::Ready => labels.remove(AWAITS_PORT_LABEL),
                Verdict::Waits(why) => labels.insert(AWAITS_PORT_LABEL.to_owned(), why.clone()),
            };
        })?;
    }
    Ok(())
}

async fn check(https: &Https, sites: &Sites<'_>, task: &Task, run_time: Duration) -> Verdict {
    let Some(service) = sites.tables.get_text::<Service>(&task.service_id) else {
        return Verdict::Ready;
    };
    let others = Vec::from_iter(tasks_of(sites.tables, service).filter(|other| {
        is_wanted(other) && is_ready(other) && !is_on_lost_node(sites.tables, other)
    }));
    let Some((proxy, old)) = proxy_for(sites, task).zip(others.first()) else {
        return Verdict::Ready;
    };
    let is_recent = run_time < WAIT_TIMEOUT;
    for port in service.spec.iter().flat_map(readiness::ports) {
        let Some(addr) = sites.address(task, port) else { return Verdict::Ready };
        match https.probe(sites, proxy, addr).await {
            Probe::Unknown if is_recent => return Verdict::Waits(String::new()),
            // If the old task refuses too, waiting helps nobody, and would block the fix.
            Probe::Refused(error) if accepts(https, sites, proxy, service, old, port).await => {
                let why = format!("the new task accepts no connection on port {port} ({error})");
                return Verdict::Waits(if is_recent { String::new() } else { why });
            }
            Probe::Accepted | Probe::Refused(_) | Probe::Unknown => {}
        }
    }
    if others.len() == 1 && run_time < trial_time(service) {
        return Verdict::Waits(String::new());
    }
    Verdict::Ready
}

/// Whether an old task accepts connections on this port, or on one that the update has replaced.
async fn accepts(
    https: &Https,
    sites: &Sites<'_>,
    proxy: &Task,
    service: &Service,
    old: &Task,
    port: u16,
) -> bool {
    let [ports, earlier] = [&service.spec, &service.previous_spec]
        .map(|spec| spec.as_ref().map(readiness::ports).unwrap_or_default());
    for port in [port].into_iter().chain(earlier.difference(&ports).copied().collect::<Vec<_>>()) {
        let Some(addr) = sites.address(old, port) else { return false };
        if !matches!(https.probe(sites, proxy, addr).await, Probe::Refused(_)) {
            return true;
        }
    }
    false
}

/// Returns a real proxy task that shares a network with the task.
fn proxy_for<'t>(sites: &Sites<'t>, task: &Task) -> Option<&'t Task> {
    let networks = || task.networks.iter().filter_map(|attachment| attachment.network.as_ref());
    sites.proxy_tasks().find(|proxy| {
        let node = sites.tables.get_text::<Node>(&proxy.node_id);
        is_running(proxy)
            && node.is_some_and(|node| !has_no_engine(node.description.as_ref()))
            && networks().any(|network| has_proxy_task(sites.tables, network, proxy))
    })
}

fn trial_time(service: &Service) -> Duration {
    let monitor = update_config(service).and_then(|config| config.monitor);
    let monitor = monitor.and_then(|monitor| Duration::try_from(monitor).ok());
    monitor.filter(|time| !time.is_zero()).map_or(TRIAL_TIME_MAX, |time| time.min(TRIAL_TIME_MAX))
}
