//! The lifecycle of a task on its node: the next step, and the result of a failure. Pure; the
//! executor decides what a step does and how long it takes.
//!
//! ```text
//! ASSIGNED → ACCEPTED → PREPARING → READY → STARTING → RUNNING → COMPLETE
//!                                     │ waits here until the desired state is RUNNING
//! ```
//!
//! A failure before STARTING leads to REJECTED, a later one to FAILED. A task that must stop
//! changes to SHUTDOWN from any state that is not final. States never go back.

use skep_proto::swarmkit::TaskState;

/// A task's current and desired state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lifecycle {
    state: TaskState,
    desired: TaskState,
}

/// The next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Change to this state; there is no work to do.
    Enter(TaskState),
    /// Do this work, then call [`Lifecycle::done`] or [`Lifecycle::failed`].
    Work(Work),
    /// Wait for a new desired state.
    Wait,
    /// The task has ended.
    Ended,
}

/// The work of an executor for a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// Prepares the task, for example by pulling its image.
    Prepare,
    /// Starts the prepared task.
    Start,
    /// Waits until it ends.
    Run,
    /// Stops it, if it was started.
    Stop,
}

impl Lifecycle {
    /// A task with these states, as known to the managers.
    pub fn new(state: TaskState, desired: TaskState) -> Lifecycle {
        Lifecycle { state: state.max(TaskState::Assigned), desired }
    }

    /// Returns the task's current state.
    pub fn state(&self) -> TaskState {
        self.state
    }

    /// Returns the task's desired state.
    pub fn desired(&self) -> TaskState {
        self.desired
    }

    /// Whether the task has ended.
    pub fn ended(&self) -> bool {
        self.state > TaskState::Running
    }

    /// Sets the desired state. It never goes back.
    pub fn desire(&mut self, desired: TaskState) {
        self.desired = self.desired.max(desired);
    }

    /// Decides the next step towards the desired state.
    pub fn step(&self) -> Step {
        use TaskState::*;
        if self.ended() {
            return Step::Ended;
        }
        if self.desired >= Shutdown {
            return Step::Work(Work::Stop);
        }
        match self.state {
            // Started work continues to the next stable state, even beyond the desired one.
            Preparing => Step::Work(Work::Prepare),
            Starting => Step::Work(Work::Start),
            Running if self.desired >= Running => Step::Work(Work::Run),
            _ if self.state >= self.desired => Step::Wait,
            Accepted => Step::Enter(Preparing),
            Ready => Step::Enter(Starting),
            _ => Step::Enter(Accepted),
        }
    }

    /// Enters the state returned by [`Lifecycle::step`].
    pub fn enter(&mut self, state: TaskState) {
        debug_assert!(state > self.state, "{:?} comes after {state:?}", self.state);
        self.state = self.state.max(state);
    }

    /// Records that `work` has succeeded, and returns the new state.
    pub fn done(&mut self, work: Work) -> TaskState {
        self.enter(match work {
            Work::Prepare => TaskState::Ready,
            Work::Start => TaskState::Running,
            Work::Run => TaskState::Complete,
            Work::Stop => TaskState::Shutdown,
        });
        self.state
    }

    /// Records that the current work has failed, and returns the new state.
    pub fn failed(&mut self) -> TaskState {
        let started = self.state >= TaskState::Starting;
        self.enter(if started { TaskState::Failed } else { TaskState::Rejected });
        self.state
    }
}

/// Returns the default status message for a state, which is the same as on stock nodes.
pub fn message(state: TaskState) -> &'static str {
    match state {
        TaskState::Accepted => "accepted",
        TaskState::Preparing => "preparing",
        TaskState::Ready => "prepared",
        TaskState::Starting => "starting",
        TaskState::Running => "started",
        TaskState::Complete => "finished",
        TaskState::Shutdown => "shutdown",
        TaskState::Failed => "failed",
        TaskState::Rejected => "rejected",
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_state_has_its_next_step() {
        use Step::{Ended, Enter, Wait};
        use TaskState::*;
        let work = Step::Work;
        // State, desired state, step.
        let table = [
            (Assigned, Running, Enter(Accepted)),
            (Assigned, Ready, Enter(Accepted)),
            (Accepted, Running, Enter(Preparing)),
            (Preparing, Running, work(Work::Prepare)),
            (Ready, Ready, Wait),
            (Ready, Running, Enter(Starting)),
            (Ready, Complete, Enter(Starting)),
            (Starting, Ready, work(Work::Start)),
            (Starting, Running, work(Work::Start)),
            (Running, Starting, Wait),
            (Running, Running, work(Work::Run)),
            (Running, Complete, work(Work::Run)),
            (Assigned, Shutdown, work(Work::Stop)),
            (Ready, Remove, work(Work::Stop)),
            (Running, Shutdown, work(Work::Stop)),
            (Complete, Shutdown, Ended),
            (Failed, Running, Ended),
            (Rejected, Running, Ended),
            (Shutdown, Remove, Ended),
        ];
        for (state, desired, step) in table {
            assert_eq!(Lifecycle::new(state, desired).step(), step, "{state:?} {desired:?}");
        }
    }

    #[test]
    fn a_failure_is_a_rejection_until_the_start() {
        use TaskState::*;
        let table = [
            (Assigned, Rejected),
            (Preparing, Rejected),
            (Ready, Rejected),
            (Starting, Failed),
            (Running, Failed),
        ];
        for (state, after) in table {
            assert_eq!(Lifecycle::new(state, Running).failed(), after, "{state:?}");
        }
    }

    #[test]
    fn what_was_wanted_is_not_taken_back() {
        let mut task = Lifecycle::new(TaskState::Running, TaskState::Shutdown);
        task.desire(TaskState::Running);
        assert_eq!(task.desired(), TaskState::Shutdown);
        task.desire(TaskState::Remove);
        assert_eq!(task.desired(), TaskState::Remove);
    }

    #[test]
    fn a_task_that_nobody_disturbs_completes() {
        let mut task = Lifecycle::new(TaskState::Assigned, TaskState::Complete);
        let mut states = vec![];
        loop {
            match task.step() {
                Step::Enter(state) => task.enter(state),
                Step::Work(work) => drop(task.done(work)),
                Step::Wait | Step::Ended => break,
            }
            states.push(message(task.state()));
        }
        let all = ["accepted", "preparing", "prepared", "starting", "started", "finished"];
        assert_eq!(states, all);
    }
}
