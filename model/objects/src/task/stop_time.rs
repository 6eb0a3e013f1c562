//! The time that a task may take to stop. An engine that shuts down gives each container 10 s, and
//! keeps no other value with it. So the assignment of a task that needs more has a label.

use std::{fmt, time::Duration};

use skep_input::duration::duration_text;
use skep_proto::swarmkit::{
    Task, TaskSpec, TaskState, TaskStatus, restart_policy::RestartCondition,
    task_status::RuntimeStatus,
};

use crate::task::is_wanted;

/// The label of the container. Older managers would refuse it with the prefix of settings.
pub const LABEL: &str = "org.skep.stop";
/// The time that the engine gives a container to stop, unless it is told otherwise.
pub const ENGINE_DEFAULT: Duration = Duration::from_secs(10);
/// A shutdown waits at most this long for a task.
pub const GRACE_PERIOD_MAX: Duration = Duration::from_secs(10 * 60);
/// The time for the engine to kill a container after its grace period.
pub const KILL_TIMEOUT: Duration = Duration::from_secs(15);
const NOT_RESTARTED: &str = ",not-restarted";
/// The exit code of a container that has got SIGKILL.
const EXIT_KILLED: i32 = 137;

/// Returns the time between the stop signal of a task and its kill.
pub fn grace_period(task: &Task) -> Duration {
    let given = task.container().and_then(|container| container.stop_grace_period?.try_into().ok());
    given.unwrap_or(ENGINE_DEFAULT)
}

/// Whether the status shows that the container was killed, and the task does not ask for that.
pub fn was_killed(task: &Task, status: &TaskStatus) -> bool {
    let Some(RuntimeStatus::Container(container)) = &status.runtime_status else { return false };
    let signal = task.container().map(|it| it.stop_signal.to_uppercase()).unwrap_or_default();
    let is_asked_for = matches!(&*signal, "KILL" | "SIGKILL" | "9") || grace_period(task).is_zero();
    container.exit_code == EXIT_KILLED && !is_asked_for
}

/// Returns the error of a task that was told to stop, if it was killed instead.
pub fn kill_error(task: &Task, status: &TaskStatus) -> Option<String> {
    let is_stopped = !is_wanted(task) && status.state() == TaskState::Shutdown;
    (is_stopped && was_killed(task, status)).then(|| {
        let grace_period = duration_text(grace_period(task));
        format!("killed: it did not stop within its grace period of {grace_period}")
    })
}

/// How a task must be stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StopTime {
    /// The time between the signal and the kill.
    pub grace_period: Duration,
    /// Whether its policy replaces it after the exit code 0.
    pub is_restarted: bool,
}

impl StopTime {
    /// `None` if the engine's own time is enough.
    pub fn of(spec: &TaskSpec) -> Option<StopTime> {
        let period: Duration = spec.container()?.stop_grace_period?.try_into().ok()?;
        let condition = spec.restart.as_ref().map(|policy| policy.condition());
        (period > ENGINE_DEFAULT).then(|| StopTime {
            grace_period: period.min(GRACE_PERIOD_MAX),
            is_restarted: condition.is_none_or(|condition| condition == RestartCondition::Any),
        })
    }

    /// Reads the value of the label.
    pub fn parse(text: &str) -> Option<StopTime> {
        let seconds = text.trim_end_matches(NOT_RESTARTED).parse().ok()?;
        let grace_period = Duration::from_secs(seconds).min(GRACE_PERIOD_MAX);
        Some(StopTime { grace_period, is_restarted: !text.ends_with(NOT_RESTARTED) })
    }
}

/// The value of the label.
impl fmt::Display for StopTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.grace_period.as_secs_f64().ceil();
        write!(f, "{seconds}{}", if self.is_restarted { "" } else { NOT_RESTARTED })
    }
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{ContainerSpec, RestartPolicy, task_spec::Runtime};

    use super::*;

    #[test]
    fn only_a_task_that_needs_more_than_the_engine_gives_has_a_label() {
        for (seconds, condition, expected) in [
            (10, RestartCondition::Any, None),
            (90, RestartCondition::Any, Some("90")),
            (90, RestartCondition::OnFailure, Some("90,not-restarted")),
            (86_400, RestartCondition::Any, Some("600")),
        ] {
            let stop_grace_period = Duration::from_secs(seconds).try_into().ok();
            let container = ContainerSpec { stop_grace_period, ..Default::default() };
            let spec = TaskSpec {
                runtime: Some(Runtime::Container(container)),
                restart: Some(RestartPolicy { condition: condition.into(), ..Default::default() }),
                ..Default::default()
            };
            let time = StopTime::of(&spec);
            assert_eq!(time.map(|time| time.to_string()).as_deref(), expected);
            assert_eq!(expected.and_then(StopTime::parse), time);
        }
    }
}
