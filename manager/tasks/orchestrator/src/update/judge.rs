//! Judges an update from its tasks, its query and the time: whether its canaries hold or are
//! promoted, and whether it has failed. It has no store and no clock. Times are kept in memory, so
//! a new leader waits for each of them again.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use skep_input::duration::duration_text;
use skep_objects::{
    service::{canary::Gate, replacement_time},
    settings::ServiceSettings,
    task::{id, is_alive, is_on_lost_node, state, task_end::has_exited},
};
use skep_proto::{
    canary::WAITING_MESSAGE,
    ids::TaskId,
    swarmkit::{Service, Task, TaskState, update_config::FailureAction},
};
use skep_store::{By, Tables};
use tokio::time::Instant;

use super::{
    UpdatePlan,
    report::{NO_PROGRESS, failure_of},
    supervisor::QueryResult,
};
use crate::{
    canary::CanaryUpdate,
    dirty::{has_same_containers, is_dirty},
    restart::node_of,
    task::slot_of,
};

/// Time between two evaluations of a query.
const QUERY_INTERVAL: Duration = Duration::from_secs(5);

/// Consecutive results out of range that abort a canary.
const FAILED_RESULTS_MAX: u32 = 3;

/// Canaries that are named in a query.
const QUERIED_TASKS_MAX: usize = 100;

/// The result of judging a supervised update.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Verdict {
    /// The canaries of the step are not all healthy.
    Starting(String),
    /// The canaries of the step are all healthy.
    Holding {
        detail: String,
        /// Whether the query passes, if there is one.
        is_ready: bool,
    },
    Promote,
    /// The failure action applies.
    Fail(String),
    Abort(String),
}

/// The last result of a query.
#[derive(Clone, Debug, PartialEq)]
enum Sample {
    Passed,
    /// The value is out of range. The count says how many results in a row were.
    Failed(f64, u32),
    /// There is no result, for this reason.
    NoData(String),
}

/// The time in which the same canaries have been running.
#[derive(Debug)]
struct Healthy {
    tasks: BTreeSet<TaskId>,
    since: Instant,
    sample: Option<Sample>,
    /// Since when each result of the query has passed; `None` if the last one has not.
    passing_since: Option<Instant>,
    next_query_at: Instant,
}

/// A query that is to be evaluated now.
pub(crate) struct DueQuery {
    pub query: String,
    /// The start of the healthy time that the result belongs to.
    pub healthy_since: Instant,
}

/// The state that the supervisor keeps for one update.
#[derive(Debug, Default)]
pub(crate) struct Judge {
    /// The version of the spec and the step.
    stage: Option<(u64, Option<u32>)>,
    /// The most new tasks that have run in this stage, and when that was reached.
    progress: Option<(usize, Instant)>,
    healthy: Option<Healthy>,
}

impl Judge {
    /// Evaluates the update of a service. Returns `None` if there is no verdict to report.
    pub(crate) fn judge(
        &mut self,
        tables: &Tables,
        service: &Service,
        now: Instant,
    ) -> Option<Verdict> {
        // A canary whose record cannot be read stays as it is. The orchestrator logs that.
        let Ok(canary) = CanaryUpdate::of(tables, service) else { return None };
        let step = canary.as_ref().map(|canary| canary.record.step);
        let stage = Some((service.spec_version.unwrap_or_default().index, step));
        if self.stage != stage {
            // Scaling does not change the health of the canaries.
            self.healthy.take_if(|_| self.stage.map(|(_, step)| step) != Some(step));
            (self.stage, self.progress) = (stage, None);
        }
        let new = new_tasks(tables, service)?;
        let runs = |task: &&&Task| {
            is_alive(task)
                && state(task) == TaskState::Running as i32
                && !is_on_lost_node(tables, task)
        };
        let running: BTreeSet<TaskId> =
            new.iter().filter(runs).filter_map(|task| id(task)).collect();
        if self.progress.is_none_or(|(most, _)| running.len() > most) {
            self.progress = Some((running.len(), now));
        }
        let Some(canary) = canary else { return self.overdue(service, &new, now) };

        let (limit, count) = (canary.limit(tables, service), running.len());
        if let Some(task) = failure(service, &canary, &new, limit) {
            return Some(Verdict::Fail(failure_of(tables, task)));
        }
        if limit == 0 {
            (self.healthy, self.progress) = (None, None);
            return Some(Verdict::Holding {
                detail: "no canary runs; the service has no tasks".to_owned(),
                is_ready: false,
            });
        }
        if count < limit {
            self.healthy = None;
        } else if let Some(verdict) = self.hold(service, &canary, running, now)? {
            self.progress = Some((count, now));
            return Some(verdict);
        }
        let starting =
            || Verdict::Starting(format!("{} of {limit} canaries run", count.min(limit)));
        Some(self.overdue(service, &new, now).unwrap_or_else(starting))
    }

    /// Evaluates a step whose canaries are all running. Returns `Some(None)` during the monitor
    /// time, and `None` while a new leader has not yet evaluated the query of a step that holds.
    fn hold(
        &mut self,
        service: &Service,
        canary: &CanaryUpdate,
        tasks: BTreeSet<TaskId>,
        now: Instant,
    ) -> Option<Option<Verdict>> {
        let count = tasks.len();
        self.healthy.take_if(|healthy| healthy.tasks != tasks);
        let healthy = self.healthy.get_or_insert(Healthy {
            tasks,
            since: now,
            sample: None,
            passing_since: Some(now),
            next_query_at: now,
        });
        let (policy, time) = (&canary.policy, now - healthy.since);
        if let (Some(Sample::Failed(value, FAILED_RESULTS_MAX..)), Some(gate)) =
            (&healthy.sample, &policy.gate)
        {
            let (side, limit) = if value > gate.range.end() {
                ("above", gate.range.end())
            } else {
                ("below", gate.range.start())
            };
            return Some(Some(Verdict::Abort(format!(
                "the query returned {value}, which is {side} {limit}"
            ))));
        }
        if time < UpdatePlan::of(service).monitor && !canary.record.is_holding {
            return Some(None);
        }
        let obstacle = match (&policy.gate, &healthy.sample) {
            (None, _) | (_, Some(Sample::Passed)) => None,
            (_, None) => return (!canary.record.is_holding).then_some(None),
            (_, Some(Sample::Failed(..))) => {
                Some("the result of the query is out of range".to_owned())
            }
            (_, Some(Sample::NoData(why))) => Some(format!("the query has no data: {why}")),
        };
        let passing = healthy.passing_since.map_or(Duration::ZERO, |since| now - since);
        let next = match (&obstacle, policy.promote_after) {
            (Some(obstacle), Some(after)) => {
                // Nobody is expected to promote this step, so it must not hold for ever.
                let deadline = ServiceSettings::of_service(service).update_deadline();
                if let Some(deadline) = deadline.filter(|max| time >= max.saturating_add(after)) {
                    let why = format!("{NO_PROGRESS} {}: {obstacle}", duration_text(deadline));
                    return Some(Some(Verdict::Fail(why)));
                }
                obstacle.clone()
            }
            (Some(obstacle), None) => obstacle.clone(),
            (None, Some(after)) if passing >= after => return Some(Some(Verdict::Promote)),
            (None, Some(after)) => format!("promotion after {} of health", duration_text(after)),
            (None, None) => WAITING_MESSAGE.to_owned(),
        };
        let canaries =
            if count == 1 { "1 canary runs".to_owned() } else { format!("{count} canaries run") };
        Some(Some(Verdict::Holding {
            detail: format!("{canaries}; {next}"),
            is_ready: obstacle.is_none(),
        }))
    }

    /// Returns a failure if the update has passed its progress deadline. Configured pauses do not
    /// count towards the deadline.
    fn overdue(&self, service: &Service, new: &[&Task], now: Instant) -> Option<Verdict> {
        let (settings, plan) = (ServiceSettings::of_service(service), UpdatePlan::of(service));
        let deadline = settings.update_deadline()?;
        let pauses = [plan.delay, plan.monitor, replacement_time(service.spec.as_ref()?)];
        if now - self.progress?.1 < pauses.into_iter().fold(deadline, Duration::saturating_add) {
            return None;
        }
        let waiting =
            new.iter().filter(|task| is_alive(task) && state(task) < TaskState::Running as i32);
        let status = waiting
            .filter_map(|task| task.status.as_ref())
            .max_by_key(|status| !status.err.is_empty());
        let cause = status.map(|status| match status.err.as_str() {
            "" => format!(": a task is still {}", status.state().as_str_name().to_lowercase()),
            error => format!(": {error}"),
        });
        Some(Verdict::Fail(format!(
            "{NO_PROGRESS} {}{}",
            duration_text(deadline),
            cause.unwrap_or_default()
        )))
    }

    /// Returns the query to evaluate now, if one is due, and schedules the next one.
    pub(crate) fn due_query(&mut self, gate: &Gate, now: Instant) -> Option<DueQuery> {
        let healthy = self.healthy.as_mut().filter(|healthy| healthy.next_query_at <= now)?;
        healthy.next_query_at = now + QUERY_INTERVAL;
        let ids: Vec<&str> =
            healthy.tasks.iter().take(QUERIED_TASKS_MAX).map(|id| id.as_str()).collect();
        match gate.query_for(&ids) {
            Ok(query) => Some(DueQuery { query, healthy_since: healthy.since }),
            Err(unknown) => {
                healthy.sample = Some(Sample::NoData(unknown.to_string()));
                healthy.passing_since = None;
                None
            }
        }
    }

    /// Takes the result of a [`due_query`](Self::due_query). An empty result or NaN neither passes
    /// nor fails. The time until a promotion begins again with each result that does not pass.
    pub(crate) fn take_result(
        &mut self,
        gate: &Gate,
        since: Instant,
        result: QueryResult,
        now: Instant,
    ) {
        let Some(healthy) = self.healthy.as_mut().filter(|healthy| healthy.since == since) else {
            return;
        };
        let failed = if let Some(Sample::Failed(_, count)) = healthy.sample { count } else { 0 };
        let sample = |values: Vec<f64>| match values
            .iter()
            .find(|value| !value.is_nan() && !gate.range.contains(value))
        {
            Some(value) => Sample::Failed(*value, failed + 1),
            None if values.is_empty() => Sample::NoData("the result is empty".to_owned()),
            None if values.iter().any(|value| value.is_nan()) => {
                Sample::NoData("the result is NaN".to_owned())
            }
            None => Sample::Passed,
        };
        let sample = result.map_or_else(|error| Sample::NoData(error.to_string()), sample);
        healthy.passing_since =
            (sample == Sample::Passed).then(|| healthy.passing_since.unwrap_or(now));
        healthy.sample = Some(sample);
    }
}

/// Returns the tasks that have the service's current spec. Comparing specs is slow, so it is done
/// only once for each spec version.
fn new_tasks<'t>(tables: &'t Tables, service: &Service) -> Option<Vec<&'t Task>> {
    let (spec, mut is_similar) = (&service.spec.as_ref()?.task, BTreeMap::new());
    let tasks = tables.find::<Task>(By::Service(service.id.parse().ok()?)).map(|task| &**task);
    let is_new = |task: &&Task| {
        let compare = || has_same_containers(&task.spec, spec);
        task.spec_version
            .is_none_or(|version| *is_similar.entry(version.index).or_insert_with(compare))
            && !is_dirty(service, task, node_of(task, tables))
    };
    Some(tasks.filter(is_new).collect())
}

/// Returns a canary that failed in this step, if more have failed than the update tolerates.
/// Canaries are monitored for as long as they hold.
fn failure(
    service: &Service,
    canary: &CanaryUpdate,
    new: &[&Task],
    limit: usize,
) -> Option<TaskId> {
    let plan = UpdatePlan::of(service);
    let version = |task: &Task| task.meta.and_then(|meta| meta.version).unwrap_or_default().index;
    let failed = || {
        new.iter().filter(|task| has_exited(task) && version(task) > canary.record.since_version)
    };
    let slots: BTreeSet<_> = failed().map(|task| slot_of(service, task)).collect();
    let is_tolerated = plan.action == FailureAction::Continue
        || slots.len() as f32 / limit.max(1) as f32 <= plan.max_failure_ratio;
    failed().next().filter(|_| !is_tolerated).and_then(|task| id(task))
}
