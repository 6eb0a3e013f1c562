//! The state of one service in a few words, by the rules of the findings.

use std::time::{Duration, SystemTime};

use skep_control::control::service_status;
use skep_objects::{
    cron::is_scheduled,
    service::is_job,
    task::{is_alive, is_on_lost_node, state},
    update_phase::UpdatePhase,
};
use skep_proto::{
    prost_types::Timestamp,
    skep::{ServiceHealth, service_health::Level},
    sticky::required_node,
    swarmkit::{Service, Task, TaskState, service_spec::Mode},
};
use skep_scheduler::data::{self, DataWait};
use skep_store::{By, Tables};

use crate::{rollouts, services::shortfall, workloads};

/// The leader creates and places tasks within this time.
const PLACEMENT_TIMEOUT: Duration = Duration::from_secs(5);
/// A pull and a health check may take this long together.
pub const START_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// How a service is doing. It reads all tasks of the service.
pub fn service_health(tables: &Tables, service: &Service, now: SystemTime) -> ServiceHealth {
    let tasks = service.id.parse().into_iter().flat_map(|id| tables.find::<Task>(By::Service(id)));
    let alive = tasks.map(|task| &**task).filter(|task| is_alive(task)).collect();
    let subject = Subject { tables, service, now, alive, counts: counts(tables, service) };
    let (level, summary) = match subject.failure().or_else(|| subject.missing_tasks()) {
        Some(problem) => (Level::Problem, problem),
        None => subject.activity(),
    };
    ServiceHealth { level: level.into(), summary: summary.to_owned(), ..subject.counts }
}

/// The health with only its numbers.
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

impl Subject<'_> {
    fn failure(&self) -> Option<&'static str> {
        let Subject { tables, service, now, .. } = *self;
        let failures = rollouts::recent_failures(tables, service, now).len();
        match UpdatePhase::of(service) {
            UpdatePhase::Failed => Some("update paused"),
            UpdatePhase::RollbackFailed => Some("rollback paused"),
            _ if failures >= rollouts::FAILURES_MIN => Some("keeps failing"),
            _ if rollouts::update_obstacle(tables, service).is_some() => Some("update blocked"),
            _ if workloads::failed_job(tables, service).is_some() => Some("job failed"),
            _ => workloads::last_run(tables, service)?.is_problem().then_some("last run failed"),
        }
    }

    /// Why tasks are missing, unless they are just starting.
    fn missing_tasks(&self) -> Option<&'static str> {
        let is_short = shortfall(self.tables, self.service, self.now).is_some();
        if !is_short && !is_job(self.service) {
            return None;
        }
        let is_stuck_before = |next: TaskState, timeout| {
            let is_old =
                |task: &Task| self.age(task.meta.and_then(|meta| meta.created_at)) > timeout;
            self.alive.iter().any(|task| state(task) < next as i32 && is_old(task))
        };
        let is_settled =
            self.age(self.service.meta.and_then(|meta| meta.updated_at)) > PLACEMENT_TIMEOUT;
        if is_stuck_before(TaskState::Assigned, PLACEMENT_TIMEOUT) && !self.waits_for_lock() {
            Some("tasks wait for a node")
        } else if self.alive.iter().any(|task| is_on_lost_node(self.tables, task)) {
            Some("tasks on lost nodes")
        } else if is_stuck_before(TaskState::Running, START_TIMEOUT) {
            Some("tasks do not start")
        } else if is_short && self.counts.desired_tasks == 0 {
            Some("no suitable node")
        } else if is_short && is_settled && (self.alive.len() as u64) < self.counts.desired_tasks {
            Some("tasks have stopped")
        } else {
            None
        }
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
            _ if running_tasks < desired_tasks => (Level::Changing, "starting"),
            _ => (Level::Running, "running"),
        }
    }

    /// A move or a backup stops the users of a volume on purpose.
    fn waits_for_lock(&self) -> bool {
        self.alive.iter().filter(|task| data::is_waiting(task)).any(|task| {
            let checked = required_node(task)
                .map(|node| data::check_locks(self.tables, self.service, task, node));
            matches!(checked, Some(Err(DataWait::Locked { .. } | DataWait::InUse(_))))
        })
    }

    fn age(&self, time: Option<Timestamp>) -> Duration {
        let time = time.and_then(|time| SystemTime::try_from(time).ok());
        time.and_then(|time| self.now.duration_since(time).ok()).unwrap_or_default()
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
            (one, &[Failed], 60, "tasks have stopped"),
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
            for (number, state) in states.iter().enumerate() {
                let task = Task {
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
                store.update(|tx| tx.create(task)).await.unwrap();
            }
            let now = SystemTime::try_from(timestamp.unwrap()).unwrap() + Duration::from_secs(age);
            assert_eq!(service_health(&store.view(), service, now).summary, expected, "{states:?}");
        }
    }
}
