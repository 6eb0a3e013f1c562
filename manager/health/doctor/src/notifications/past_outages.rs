//! Finds the outages that happened while the swarm had no leader, and tells unplanned outages from
//! planned ones.

use std::time::{Duration, SystemTime};

use skep_control::control::service_status;
use skep_diagnosis::finding::shortened;
use skep_notify::{END_DELAY, PAST_OUTAGE_MIN, SERVICE_WAS_DOWN, SWARM_WAS_DOWN, period};
use skep_objects::{
    names,
    node::machines,
    service::is_job,
    task::{
        containers::{is_running, tasks_of},
        created_at, ended_by_itself, has_ended, is_alive, is_on_lost_node,
        slot_failures::failure_times,
        task_end::{elapsed, has_finished, run_time, status_time, was_interrupted},
    },
};
use skep_proto::{
    skep::{LeaderGap, NotificationItem as Item},
    swarmkit::{Service, Task},
};
use skep_store::Tables;

use crate::Facts;

/// The tasks show what has happened in a gap for this long. Later, updates have replaced them.
const GAP_NEWS_SECONDS: u64 = 10 * 60;
/// A manager notices the leader up to this much later than the leader's first writes.
const ELECTION_SECONDS: i64 = 10;
/// Nodes report what has happened in a gap within this time.
const REPORT_SECONDS: i64 = 60;
/// The beginning of a gap may be this much too early.
const TOUCH_SECONDS: i64 = 60;
/// An earlier crash is not the cause of an outage.
const CRASH_TIMEOUT: Duration = Duration::from_secs(60);
/// A service has served if one of its tasks has run for this long.
const SERVED_MIN: Duration = Duration::from_secs(10);

/// Whether a service that has served lacks its tasks because of a crash or a lost node. Updates,
/// moves and stops end tasks on purpose.
pub fn has_failed(tables: &Tables, service: &Service, now: SystemTime) -> bool {
    let tasks = || tasks_of(tables, service);
    let has_just_ended = |task: &Task| {
        ended_by_itself(task)
            && !has_finished(task)
            && elapsed(status_time(task), now) < CRASH_TIMEOUT
    };
    let started = tasks().filter(|task| is_running(task) || has_ended(task));
    let is_lost = started
        .max_by_key(|task| created_at(task))
        .is_some_and(|task| is_running(task) && is_on_lost_node(tables, task));
    (is_lost || tasks().any(has_just_ended))
        && tasks().any(|task| run_time(task, now) >= SERVED_MIN)
}

/// Whether a task has just crashed, and none has run for long enough to end an outage.
pub fn is_restarted(tables: &Tables, service: &Service, now: SystemTime) -> bool {
    let alive = || tasks_of(tables, service).filter(|task| is_alive(task));
    let follows_crash =
        |task: &Task| failure_times(task).iter().any(|at| elapsed(*at, now) < CRASH_TIMEOUT);
    !is_job(service)
        && alive().any(follows_crash)
        && alive().all(|task| run_time(task, now) < END_DELAY)
}

/// Returns the outage during the last period without a leader, if there was one.
pub fn without_leader(facts: &Facts<'_>, tables: &Tables) -> Option<Item> {
    let gap = common_gap(facts)?;
    if skep_https::seconds(facts.now).abs_diff(gap.ended_at) > GAP_NEWS_SECONDS {
        return None;
    }
    let services = tables.all::<Service>().map(|service| &**service);
    let servers = services.filter(|service| {
        let tasks = || tasks_of(tables, service);
        !is_job(service) && tasks().any(is_alive) && tasks().any(|task| is_earlier(task, gap))
    });
    let (kept, lost): (Vec<&Service>, Vec<&Service>) = servers.partition(|service| {
        tasks_of(tables, service).any(|task| has_survived(tables, service, task, gap))
    });
    // The outage is not over while nothing runs. Its findings are reported meanwhile.
    let runs = |service: &&Service| {
        tasks_of(tables, service).any(|task| is_running(task) && !is_on_lost_node(tables, task))
    };
    if kept.is_empty() && !lost.is_empty() && !lost.iter().any(runs) {
        return None;
    }
    let are_all_managers = machines(tables).count() <= facts.managers.len();
    if gap.has_rebooted && kept.is_empty() && (are_all_managers || !lost.is_empty()) {
        let period = period(gap.began_at, gap.ended_at);
        let what = if are_all_managers {
            format!("all machines were off or rebooting {period}")
        } else {
            format!("the managers were off {period}, and no task kept running")
        };
        let item = item(tables, SWARM_WAS_DOWN, &lost, gap.began_at, gap.ended_at, what);
        return Some(Item { subject: "the swarm".into(), ..item });
    }
    let since = |service: &Service| down_since(tables, service, gap);
    let down = Vec::from_iter(lost.into_iter().filter(|service| since(service).is_some()));
    let began_at = down.iter().filter_map(|service| since(service)).min()?;
    let what = format!(
        "the tasks of {} ended and were not replaced, because the swarm had no leader {}",
        shortened(&Vec::from_iter(down.iter().copied().map(names::service))),
        period(began_at, gap.ended_at)
    );
    Some(item(tables, SERVICE_WAS_DOWN, &down, began_at, gap.ended_at, what))
}

/// Returns the period in which a majority of the managers knew no leader, so that there was none.
fn common_gap(facts: &Facts<'_>) -> Option<LeaderGap> {
    let gaps = Vec::from_iter(facts.reports().filter_map(|(_, report)| report.leader_gap));
    let gap = LeaderGap {
        began_at: gaps.iter().map(|gap| gap.began_at).max()?,
        ended_at: gaps.iter().map(|gap| gap.ended_at).min()?,
        has_rebooted: gaps.iter().all(|gap| gap.has_rebooted),
    };
    (2 * gaps.len() > facts.managers.len() && gap.began_at <= gap.ended_at).then_some(gap)
}

/// Returns whether the task was created more than `ELECTION_SECONDS` before the time without a
/// leader ended.
fn is_earlier(task: &Task, gap: LeaderGap) -> bool {
    created_at(task).0 < gap.ended_at - ELECTION_SECONDS
}

/// Returns whether the task kept running throughout the time without a leader.
fn has_survived(tables: &Tables, service: &Service, task: &Task, gap: LeaderGap) -> bool {
    let changed_at = skep_https::seconds(status_time(task));
    if is_running(task) {
        return changed_at < gap.ended_at - ELECTION_SECONDS && !is_on_lost_node(tables, task);
    }
    let started_at = changed_at - run_time(task, status_time(task)).as_secs().cast_signed();
    let updated_at = service.meta.and_then(|meta| meta.updated_at).unwrap_or_default().seconds;
    let is_updated = updated_at >= gap.ended_at && task.spec_version != service.spec_version;
    // A task that has ended in the gap is reported just after it: as failed, or as shut down if
    // its engine was late and the leader has replaced it.
    let earliest =
        gap.ended_at + if is_updated && !ended_by_itself(task) { 0 } else { REPORT_SECONDS };
    has_ended(task)
        && !was_interrupted(task)
        && !is_on_lost_node(tables, task)
        && started_at < gap.ended_at - ELECTION_SECONDS
        && (earliest..gap.ended_at + GAP_NEWS_SECONDS.cast_signed()).contains(&changed_at)
}

/// Returns when the last task of a service ended during the gap. Returns `None` if none did, or
/// only shortly before the leader was back.
fn down_since(tables: &Tables, service: &Service, gap: LeaderGap) -> Option<i64> {
    // In an orderly shutdown, the leader may still hear of the end.
    let earliest = if gap.has_rebooted { gap.began_at } else { gap.ended_at - ELECTION_SECONDS };
    let reported = earliest..gap.ended_at + REPORT_SECONDS;
    let ended = tasks_of(tables, service).filter(|task| {
        is_earlier(task, gap)
            && (ended_by_itself(task) || gap.has_rebooted && has_ended(task))
            && !has_finished(task)
            && reported.contains(&skep_https::seconds(status_time(task)))
    });
    let noticed_at =
        ended.filter_map(|task| Some(task.status.as_ref()?.timestamp?.seconds)).max()?;
    let outage_min = PAST_OUTAGE_MIN.as_secs().cast_signed();
    if (gap.began_at..=gap.ended_at - outage_min).contains(&noticed_at) {
        return Some(noticed_at);
    }
    // An engine that was off notices the end of its tasks only when it starts.
    let is_long = gap.ended_at - gap.began_at >= outage_min + TOUCH_SECONDS;
    (gap.has_rebooted || is_long).then_some(gap.began_at)
}

fn item(
    tables: &Tables,
    kind: &str,
    services: &[&Service],
    began_at: i64,
    ended_at: i64,
    what: String,
) -> Item {
    let all = Vec::from_iter(services.iter().copied().map(names::service));
    let waiting =
        services.iter().filter(|service| service_status(tables, &service.id).running_tasks == 0);
    let impact = match &Vec::from_iter(waiting.copied().map(names::service))[..] {
        _ if services.is_empty() => String::new(),
        [] => format!("Running again: {}.", shortened(&all)),
        waiting => format!("Not running yet: {}.", shortened(waiting)),
    };
    Item {
        kind: kind.to_owned(),
        object_ids: services.iter().map(|service| service.id.clone()).collect(),
        is_problem: true,
        what,
        impact,
        subject: shortened(&all),
        happened_at: ended_at,
        began_at,
        ended_at,
        ..Default::default()
    }
}
