//! How long a run waits without any progress.

use std::time::Duration;

use skep_ctl_base::{
    errors::{Failure, one_line},
    wait::{Messages, Stop, Wait},
};

use crate::plan::Direction;

/// Returns advice on the commands that resume or revert a stopped run.
pub fn next_commands(direction: Direction) -> &'static str {
    match direction {
        Direction::Takeover => {
            "continue with 'skep takeover run', or revert with 'skep takeover undo'"
        }
        Direction::Undo => {
            "continue with 'skep takeover undo', or take over again with 'skep takeover run'"
        }
    }
}

/// Limits the time that a run waits without progress.
pub struct ProgressTimeout {
    wait: Wait,
    direction: Direction,
    last_wait: String,
}

impl ProgressTimeout {
    /// A run in this direction that gives up after `limit`.
    pub fn new(limit: Duration, direction: Direction) -> ProgressTimeout {
        ProgressTimeout { wait: Wait::new(Some(limit), false), direction, last_wait: String::new() }
    }

    /// Restarts the timeout after progress.
    pub fn progress(&mut self) {
        self.wait.restart();
        self.last_wait.clear();
    }

    /// Returns whether `what` differs from the condition that was last waited for.
    fn is_new(&self, what: &str) -> bool {
        self.last_wait != what
    }

    /// Says once what is waited for. Another thing to wait for is progress; another trouble is not.
    ///
    /// # Errors
    /// There was no progress for too long.
    pub fn wait(&mut self, what: &str, is_step: bool) -> Result<(), Failure> {
        if is_step && self.is_new(what) {
            self.progress();
            self.last_wait = what.to_owned();
        }
        self.wait.show(format!("  {}", one_line(what)));
        self.wait.check_timeout().map_err(|stop| self.failure(stop, what))
    }

    /// Pauses before the swarm is read again.
    pub async fn pause(&self) -> Result<(), Failure> {
        self.wait.pause().await.map_err(|stop| self.failure(stop, &self.last_wait))
    }

    fn failure(&self, stop: Stop, what: &str) -> Failure {
        let hint = next_commands(self.direction);
        stop.into_failure(Messages {
            timed_out: format!("{}: no progress", one_line(what)),
            hint: hint.into(),
            interrupted: format!("interrupted; {hint}"),
        })
    }
}
