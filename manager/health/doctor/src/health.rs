//! The state of one service in a few words, by the rules of the findings.

use std::time::{Duration, SystemTime};

use skep_control::control::service_status;
use skep_objects::{
    labels,
    service::{cron::is_scheduled, is_job, update_phase::UpdatePhase},
    task::{
        containers::tasks_of,
        has_ended, is_alive, is_on_lost_node, restart_delay,
        slot_failures::{failure_times, starting_since},
        state,
        task_end::{creation_time, elapsed, run_time, status_time},
    },
};
use skep_placement::{DataWait, check_locks, waits_for_data};
use skep_proto::{
    prost_types::Timestamp,
    skep::{ServiceHealth, service_health::Level},
    sticky::required_node,
    swarmkit::{Service, Task, TaskState, service_spec::Mode},
};
use skep_store::{By, Tables};

use crate::{
    restarts, rollouts,
    services::{finished_slots, shortfall},
    workloads,
};

/// The leader creates and places tasks within this time.
const PLACEMENT_TIMEOUT: Duration = Duration::from_secs(5);
/// A pull and a health check may take this long together.
pub const START_TIMEOUT: Duration = Duration::from_secs(10 * 60);
/// A service without a running task is down after this time, whatever the reason. With the delay of
/// notifications, somebody knows within two minutes.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(40);

/// Computes the health of a service. This reads all of its tasks.
pub fn service_health(tables: &Tables, service: &Service, now: SystemTime) -> ServiceHealth {
    let subject = Subject::new(tables, service, now);
    let (level, summary) = match subject.failure().or_else(|| subject.missing_tasks()) {
        Some(problem) => (Level::Problem, problem),
        None => subject.activity(),
    };
    ServiceHealth { level: level.into(), summary: summary.to_owned(), ..subject.counts }
}

/// Returns why tasks of a service are missing, unless they are just starting.
pub fn missing_tasks(tables: &Tables, service: &Service, now: SystemTime) -> Option<&'static str> {
    Subject::new(tables, service, now).missing_tasks()
}

/// Returns the health of a service with only its task counts filled in.
pub fn counts(tables: &Tables, service: &Service) -> ServiceHealth {
    let status = service_status(tables, &service.id);
    ServiceHealth {
        desired_tasks: match service.spec.as_ref().and_then(|spec| spec.mode.as_ref()) {
            Some(Mode::ReplicatedJob(job)) => job.total_completions,
            _ => status.desired_tasks,
        },
        service_id: status.service_id,
        running_tasks: status.running_tasks,
        completed_tasks: status.completed_tasks,
        ..Default::default()
    }
}

struct Subject<'t> {
    tables: &'t Tables,
    service: &'t Service,
    now: SystemTime,
    alive: Vec<&'t Task>,
    counts: ServiceHealth,
}

impl<'t> Subject<'t> {
    fn new(tables: &'t Tables, service: &'t Service, now: SystemTime) -> Subject<'t> {
        let alive = tasks_of(tables, service).filter(|task| is_alive(task)).collect();
        Subject { tables, service, now, alive, counts: counts(tables, service) }
    }

    fn failure(&self) -> Option<&'static str> {
        let Subject { tables, service, now, .. } = *self;
        match UpdatePhase::of(service) {
            UpdatePhase::Failed => Some("update paused"),
            UpdatePhase::RollbackFailed => Some("rollback paused"),
            _ if restarts::repeated_failures(tables, service, now).is_some() => {
                Some("keeps failing")
            }
            _ if rollouts::update_obstacle(tables, service).is_some() => Some("update blocked"),
            _ if workloads::failed_job(tables, service).is_some() => Some("job failed"),
            _ => workloads::last_run(tables, service)?.is_problem().then_some("last run failed"),
        }
    }

    /// Returns why tasks are missing, unless they are just starting.
    fn missing_tasks(&self) -> Option<&'static str> {
        let is_short = shortfall(self.tables, self.service, self.now).is_some();
        if !is_short && !is_job(self.service) || labels::has(self.service, labels::RUN) {
            return None;
        }
        let is_stuck_before = |next: TaskState, timeout| {
            let is_old = |task: &Task| self.since(creation_time(task)) > timeout;
            self.alive.iter().any(|task| state(task) < next as i32 && is_old(task))
        };
        let is_settled =
            self.age(self.service.meta.and_then(|meta| meta.updated_at)) > PLACEMENT_TIMEOUT;
        if is_stuck_before(TaskState::Assigned, PLACEMENT_TIMEOUT) && !self.waits_for_lock() {
            Some("tasks wait for a node")
        } else if self.alive.iter().any(|task| is_on_lost_node(self.tables, task)) {
            Some("tasks on lost nodes")
        } else if self.alive.iter().any(|task| self.starting_for(task) > START_TIMEOUT) {
            Some("tasks do not start")
        } else if is_short && self.outage().is_some_and(|time| time > OUTAGE_TIMEOUT) {
            Some("no task runs")
        } else if is_short && self.counts.desired_tasks == 0 {
            Some("no suitable node")
        } else if is_short && is_settled && (self.alive.len() as u64) < self.counts.desired_tasks {
            Some("tasks have stopped")
        } else {
            None
        }
    }

    /// Returns how long the task's slot has been trying to start a task. The pause between two
    /// regular runs does not count.
    fn starting_for(&self, task: &Task) -> Duration {
        if state(task) >= TaskState::Running as i32 {
            return Duration::ZERO;
        }
        let is_planned = failure_times(task).is_empty();
        let pause = if is_planned { restart_delay(task) } else { Duration::ZERO };
        self.since(starting_since(task)).saturating_sub(pause)
    }

    /// Returns for how long no task has run. Returns `None` if one runs, and during the first start
    /// of a service, for which no visitor waits yet.
    fn outage(&self) -> Option<Duration> {
        let Subject { tables, service, now, .. } = *self;
        let service_age = self.age(service.meta.and_then(|meta| meta.created_at));
        let is_first = |task: &&Task| {
            failure_times(task).is_empty()
                && service_age < self.since(creation_time(task)) + PLACEMENT_TIMEOUT
        };
        if self.counts.running_tasks > 0 || self.alive.iter().all(is_first) || self.waits_for_lock()
        {
            return None;
        }
        let starting = self.alive.iter().map(|task| self.starting_for(task)).max()?;
        let tasks = tables.find::<Task>(By::Service(service.id.parse().ok()?));
        let ended = tasks.filter(|task| has_ended(task) && !run_time(task, now).is_zero());
        Some(ended.map(|task| self.since(status_time(task))).fold(starting, Duration::min))
    }

    fn activity(&self) -> (Level, &'static str) {
        let ServiceHealth { running_tasks, desired_tasks, completed_tasks, .. } = self.counts;
        let (is_idle, is_job) = (self.alive.is_empty(), is_job(self.service));
        match UpdatePhase::of(self.service) {
            _ if is_idle && is_scheduled(self.service) => (Level::Idle, "scheduled"),
            _ if is_idle && is_job && completed_tasks >= desired_tasks => (Level::Idle, "complete"),
            _ if self.waits_for_lock() => (Level::Changing, "volume locked"),
            _ if is_job => (Level::Changing, "job runs"),
            phase if phase.is_canary_step() => (Level::Changing, "canary update"),
            UpdatePhase::Updating => (Level::Changing, "updating"),
            UpdatePhase::RollingBack => (Level::Changing, "rolling back"),
            _ if desired_tasks == 0 && running_tasks == 0 => (Level::Idle, "scaled to 0"),
            _ if running_tasks == 0 && self.has_finished() => {
                (Level::Idle, if is_idle { "complete" } else { "scheduled" })
            }
            _ if running_tasks < desired_tasks => (Level::Changing, "starting"),
            _ => (Level::Running, "running"),
        }
    }

    fn has_finished(&self) -> bool {
        finished_slots(self.tables, self.service, self.now) >= self.counts.desired_tasks
    }

    /// A move or a backup stops the users of a volume on purpose.
    fn waits_for_lock(&self) -> bool {
        self.alive.iter().filter(|task| waits_for_data(task)).any(|task| {
            let checked =
                required_node(task).map(|node| check_locks(self.tables, self.service, task, node));
            matches!(checked, Some(Err(DataWait::Locked { .. } | DataWait::InUse(_))))
        })
    }

    fn age(&self, time: Option<Timestamp>) -> Duration {
        let time = time.and_then(|time| SystemTime::try_from(time).ok());
        time.map(|time| self.since(time)).unwrap_or_default()
    }

    fn since(&self, time: SystemTime) -> Duration {
        elapsed(time, self.now)
    }
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{
        JobStatus, ReplicatedJob, ReplicatedService, ServiceSpec, TaskStatus, Version,
    };
    use skep_store::{Store, solo::lead_alone};

    use super::*;
    use crate::samples::*;

    #[tokio::test]
    async fn a_service_is_judged_by_its_tasks_and_their_age() {
        use TaskState::*;
        let job = Mode::ReplicatedJob(ReplicatedJob { max_concurrent: 1, total_completions: 1 });
        let one = Mode::Replicated(ReplicatedService { replicas: 1 });
        for (mode, states, age, expected) in [
            (one, &[Running][..], 60, "running"),
            (one, &[Preparing], 60, "starting"),
            (one, &[Preparing], 700, "tasks do not start"),
            (one, &[Pending], 1, "starting"),
            (one, &[Pending], 60, "tasks wait for a node"),
            (one, &[Failed, Running], 60, "running"),
            (one, &[Failed, Failed, Failed, Running], 60, "keeps failing"),
            (one, &[Failed, Starting], 20, "starting"),
            (one, &[Failed, Starting], 60, "no task runs"),
            (one, &[Failed], 60, "tasks have stopped"),
            (one, &[Complete], 60, "complete"),
            (job, &[Failed, Running], 60, "job runs"),
            (job, &[Failed, Complete], 60, "complete"),
            (job, &[Failed], 60, "job failed"),
        ] {
            let job_iteration = (mode == job).then(Version::default);
            let spec = ServiceSpec {
                annotations: Some(named("web")),
                mode: Some(mode),
                ..Default::default()
            };
            let job_status =
                (mode == job).then(|| JobStatus { job_iteration, ..Default::default() });

            let store = Store::system();
            let _solo = lead_alone(&store);
            let service =
                Service { id: id("web"), spec: Some(spec), job_status, ..Default::default() };
            let service = &store.update(|tx| tx.create(service)).await.unwrap();
            let timestamp = service.meta.unwrap().created_at;
            let created = SystemTime::try_from(timestamp.unwrap()).unwrap();

            let mut earlier = None;
            for (number, state) in states.iter().enumerate() {
                let mut task = Task {
                    id: format!("task{number}"),
                    service_id: id("web"),
                    desired_state: Running.into(),
                    job_iteration,
                    status: Some(TaskStatus {
                        state: *state as i32,
                        timestamp,
                        ..Default::default()
                    }),
                    ..Default::default()
                };
                if let Some(earlier) = earlier.as_deref() {
                    skep_objects::task::slot_failures::inherit(&mut task, earlier, created);
                }
                earlier = Some(store.update(|tx| tx.create(task)).await.unwrap());
            }

            let now = created + Duration::from_secs(age);
            assert_eq!(service_health(&store.view(), service, now).summary, expected, "{states:?}");
        }
    }
}
