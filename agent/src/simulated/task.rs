//! A simulated task: its lifecycle, its script, and its status.

use std::{
    hash::{DefaultHasher, Hasher as _},
    sync::Arc,
    time::SystemTime,
};

use skep_proto::{
    ids::TaskId,
    swarmkit::{
        ContainerSpec, ContainerStatus, PortStatus, ResourceType, Task, TaskState, TaskStatus,
        assignment::Item, port_config::PublishMode, task_status::RuntimeStatus,
    },
};
use tokio::time::Instant;

use super::{node::Held, script::Script};
use crate::lifecycle::{Lifecycle, Step, Work, message};

/// Exit code of a container killed by SIGTERM.
const STOPPED_EXIT_CODE: i32 = 143;

/// The exit code that an engine reports for a running container when it stops waiting for it.
const UNKNOWN_EXIT_CODE: i32 = -1;

/// Properties of a task that do not change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskInfo {
    /// The task ID.
    pub id: TaskId,
    /// The ID of the task's service, or empty if it has none.
    pub service_id: String,
    /// The service's name.
    pub service_name: String,
    /// The task's slot, or 0 in a global service.
    pub slot: u64,
    /// The version of its service's spec.
    pub spec_version: u64,
    /// The image.
    pub image: String,
}

/// When a task ran, for its log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ran {
    pub since: Instant,
    /// The start on the wall clock.
    pub since_wall: SystemTime,
    pub until: Option<Instant>,
}

pub(super) struct SimulatedTask {
    pub info: Arc<TaskInfo>,
    pub lifecycle: Lifecycle,
    pub plan: Script,
    pub ran: Option<Ran>,
    /// How many stop signals its container has got.
    pub signals: u8,
    /// The current work and its end; without a time, it does not end by itself.
    doing: Option<(Work, Option<Instant>)>,
    /// Secrets and configs that it needs to start.
    needs: Vec<String>,
    /// Why the task is rejected, if it is.
    refused: Option<String>,
    ports: Option<PortStatus>,
    /// Whether the task had ended before this node got it, so that the node has never reported it.
    has_arrived_ended: bool,
    /// The [`fingerprint`] of the last assignment that was accepted.
    fingerprint: u64,
}

/// The result of [`SimulatedTask::advance`].
pub(super) struct Advanced {
    /// The status to report; `None` if nothing changed.
    pub status: Option<TaskStatus>,
    /// When to advance the task again. `None` means only after a new assignment.
    pub due: Option<Instant>,
}

impl SimulatedTask {
    /// A task that is assigned to this node for the first time since its start.
    pub fn new(id: TaskId, task: &Task, seed: u64) -> SimulatedTask {
        let spec = task.spec.as_deref();
        let container = spec.and_then(|spec| spec.container());
        let service = task.service_annotations.as_ref();
        let info = TaskInfo {
            id,
            service_id: task.service_id.clone(),
            service_name: service.map(|a| a.name.clone()).unwrap_or_default(),
            slot: task.slot,
            spec_version: task.spec_version.map_or(0, |version| version.index),
            image: container.map(|c| c.image.clone()).unwrap_or_default(),
        };

        let (plan, refused) = match Script::of(spec) {
            Ok(script) => (script.plan(seed, id), None),
            Err(error) => (Script::default(), Some(error.to_string())),
        };
        let state = task.status.as_ref().map_or(TaskState::New, TaskStatus::state);

        SimulatedTask {
            info: Arc::new(info),
            lifecycle: Lifecycle::new(state, task.desired_state()),
            plan,
            ran: None,
            signals: 0,
            doing: None,
            needs: needs(task, container),
            refused: refused.or_else(|| lost(state)),
            ports: host_ports(task),
            has_arrived_ended: state > TaskState::Running,
            fingerprint: fingerprint(task),
        }
    }

    /// Takes another assignment, as an engine does: it ignores one with a lower desired state, and
    /// any other change cancels its current step. Returns whether that has interrupted a task that
    /// has started and is not to stop.
    pub fn update(&mut self, task: &Task, now: Instant) -> bool {
        let (before, desired) = (self.lifecycle.desired(), task.desired_state());
        if desired < before {
            return false;
        }
        let step = self.lifecycle.step();
        self.lifecycle.desire(desired);
        if desired >= TaskState::Shutdown {
            return false;
        }
        let known = std::mem::replace(&mut self.fingerprint, fingerprint(task));
        if known == self.fingerprint && desired == before {
            return false;
        }
        match step {
            // The second attempt finds the container started, and does not wait for its health.
            Step::Work(Work::Start) => self.doing = Some((Work::Start, Some(now))),
            Step::Work(Work::Run) => self.ports = None,
            _ => return false,
        }
        true
    }

    /// Returns the status that an engine sends again when its wait for a running task is
    /// interrupted.
    pub fn repeated_after_interruption(&self, wall: SystemTime) -> Option<TaskStatus> {
        let runs = self.lifecycle.state() == TaskState::Running;
        runs.then(|| self.status(wall, Some((UNKNOWN_EXIT_CODE, String::new()))))
    }

    /// Returns the status to report if the managers have forgotten that the task has ended, as
    /// after a restore.
    pub fn forgotten_end(&self, assigned: &Task, wall: SystemTime) -> Option<TaskStatus> {
        let is_alive = |status: &TaskStatus| status.state() <= TaskState::Running;
        (self.has_arrived_ended && assigned.status.as_ref().is_some_and(is_alive))
            .then(|| self.status(wall, None))
    }

    /// Returns the status that an engine sends again while it stops a running task, with the
    /// current time.
    pub fn repeated_in_stop(&self, wall: SystemTime) -> Option<TaskStatus> {
        let is_stopping = self.lifecycle.state() == TaskState::Running
            && self.lifecycle.step() == Step::Work(Work::Stop);
        is_stopping.then(|| self.status(wall, Some((UNKNOWN_EXIT_CODE, String::new()))))
    }

    /// Signals the container, as `docker stop` does. It exits after the time of a stop, and its
    /// engine takes that for its own end.
    pub fn signal(&mut self, now: Instant) {
        if self.lifecycle.state() != TaskState::Running {
            return;
        }
        self.signals = self.signals.saturating_add(1);
        if self.signals == 1 {
            self.doing = Some((Work::Run, Some(now + self.plan.stop)));
        }
    }

    /// Advances the task as far as possible.
    pub fn advance(&mut self, held: &Held, now: Instant, wall: SystemTime) -> Advanced {
        let before = self.lifecycle.state();
        let mut ended = None;
        let due = loop {
            let work = match self.lifecycle.step() {
                Step::Ended | Step::Wait => break None,
                Step::Enter(state) => {
                    self.lifecycle.enter(state);
                    self.doing = None;
                    continue;
                }
                Step::Work(work) => work,
            };

            if work != Work::Stop
                && let Some(refused) = self.refused.take()
            {
                self.lifecycle.failed();
                ended = Some((0, refused));
                continue;
            }

            let due = self.due(work, now);
            if due.is_none_or(|due| due > now) {
                break due;
            }
            self.doing = None;
            ended = self.finish(work, held, now, wall);
        };

        let state = self.lifecycle.state();
        let status = (state != before).then(|| self.status(wall, ended));
        Advanced { status, due }
    }

    /// Returns when `work` ends, and starts it if it is not in progress yet.
    fn due(&mut self, work: Work, now: Instant) -> Option<Instant> {
        match self.doing {
            Some((doing, due)) if doing == work => due,
            _ => {
                let started = self.lifecycle.state() >= TaskState::Starting;
                self.signals = self.signals.saturating_add((started && work == Work::Stop).into());
                let time = match work {
                    // There is nothing to stop yet.
                    Work::Stop if !started => Some(std::time::Duration::ZERO),
                    _ => self.plan.time(work),
                };
                let due = time.map(|time| now + time);
                self.doing = Some((work, due));
                due
            }
        }
    }

    /// Ends a work. Returns the exit code and error if the task ended with it.
    fn finish(
        &mut self,
        work: Work,
        held: &Held,
        now: Instant,
        since_wall: SystemTime,
    ) -> Option<(i32, String)> {
        if let Some(ran) = self.ran.as_mut()
            && matches!(work, Work::Run | Work::Stop)
        {
            ran.until = Some(now);
        }
        // A secret of a driver has the task in its ID.
        let has = |id: &str| held.contains(id) || held.contains(&format!("{id}.{}", self.info.id));
        let missing = || self.needs.iter().find(|id| !has(id));
        let failure = match work {
            _ if self.plan.fail == Some(work) => Some((0, "its script says that it fails".into())),
            Work::Prepare => {
                missing().map(|id| (0, format!("secret or config {id} is not on this node")))
            }
            Work::Run if self.plan.exit != 0 => {
                Some((self.plan.exit, format!("task: non-zero exit ({})", self.plan.exit)))
            }
            _ => None,
        };
        if failure.is_some() {
            self.lifecycle.failed();
            return failure;
        }
        match self.lifecycle.done(work) {
            TaskState::Running => {
                self.ran = Some(Ran { since: now, since_wall, until: None });
                None
            }
            TaskState::Shutdown if self.ran.is_some() => Some((STOPPED_EXIT_CODE, String::new())),
            _ => None,
        }
    }

    fn status(&self, wall: SystemTime, ended: Option<(i32, String)>) -> TaskStatus {
        let state = self.lifecycle.state();
        let (exit_code, err) = ended.unwrap_or_default();
        let container = (state >= TaskState::Starting && self.ran.is_some()).then(|| {
            let container_id = self.info.id.to_string();
            RuntimeStatus::Container(ContainerStatus { container_id, pid: 0, exit_code })
        });
        TaskStatus {
            timestamp: Some(wall.into()),
            state: state.into(),
            message: message(state).to_owned(),
            err,
            runtime_status: container,
            port_status: self.ports.clone().filter(|_| state == TaskState::Running),
            ..Default::default()
        }
    }
}

/// A hash of the task without its version and states. A large fleet has no room for copies.
fn fingerprint(task: &Task) -> u64 {
    let mut task = Task { meta: None, status: None, desired_state: 0, ..task.clone() };
    // An engine cannot tell missing annotations from empty ones.
    task.annotations.get_or_insert_default();
    let mut bytes = Vec::new();
    Item::Task(task).encode(&mut bytes);
    let mut hasher = DefaultHasher::new();
    hasher.write(&bytes);
    hasher.finish()
}

/// Returns the status that an engine sends again after its restart, with the current time. It does
/// so for each ended task that has a container.
pub(super) fn repeated_after_restart(task: &Task, wall: SystemTime) -> Option<TaskStatus> {
    let status = task.status.as_ref().filter(|status| status.runtime_status.is_some())?;
    (TaskState::Complete..=TaskState::Failed).contains(&status.state()).then(|| TaskStatus {
        timestamp: Some(wall.into()),
        applied_by: String::new(),
        applied_at: None,
        ..status.clone()
    })
}

/// Returns the error for a task that managers consider started, but that this node has lost in a
/// restart.
fn lost(state: TaskState) -> Option<String> {
    let started = (TaskState::Starting..=TaskState::Running).contains(&state);
    started.then(|| "the node was restarted and the task is gone".to_owned())
}

/// Returns the IDs of the secrets and configs that a task needs.
fn needs(task: &Task, container: Option<&ContainerSpec>) -> Vec<String> {
    let mut needs = Vec::new();
    if let Some(container) = container {
        needs.extend(container.secrets.iter().map(|s| s.secret_id.clone()));
        needs.extend(container.configs.iter().map(|c| c.config_id.clone()));
    }
    for reference in task.spec.iter().flat_map(|spec| &spec.resource_references) {
        if matches!(reference.resource_type(), ResourceType::Secret | ResourceType::Config) {
            needs.push(reference.resource_id.clone());
        }
    }
    needs
}

/// Returns the ports that a task publishes in host mode.
fn host_ports(task: &Task) -> Option<PortStatus> {
    let ports = task.endpoint.as_ref()?.ports.iter();
    let host = ports.filter(|port| port.publish_mode() == PublishMode::Host);
    let ports: Vec<_> = host.cloned().collect();
    (!ports.is_empty()).then_some(PortStatus { ports })
}
