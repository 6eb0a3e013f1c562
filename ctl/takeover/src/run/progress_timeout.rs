//! How long a run waits without any progress.

use std::time::Duration;

use skep_ctl_base::errors::{Failure, one_line};
use tokio::time::Instant;

use crate::plan::Direction;

/// The commands that resume or revert a stopped run.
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
    limit: Duration,
    direction: Direction,
    since: Instant,
    last_wait: String,
    last_line: String,
}

impl ProgressTimeout {
    /// A run in this direction that gives up after `limit`.
    pub fn new(limit: Duration, direction: Direction) -> ProgressTimeout {
        let (last_wait, last_line) = (String::new(), String::new());
        ProgressTimeout { limit, direction, since: Instant::now(), last_wait, last_line }
    }

    /// Restarts the timeout after progress.
    pub fn progress(&mut self) {
        self.since = Instant::now();
        self.last_wait.clear();
        self.last_line.clear();
    }

    /// Whether this was not waited for until now.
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
        if self.last_line != what {
            eprintln!("  {}", one_line(what));
            self.last_line = what.to_owned();
        }
        if self.since.elapsed() < self.limit {
            return Ok(());
        }
        Err(Failure::NotConverged {
            what: format!("{}: no progress", one_line(what)),
            limit: self.limit,
            hint: next_commands(self.direction).into(),
        })
    }
}
