//! The states of the runs of scheduled jobs.

use crate::skep::JobRunState;

impl JobRunState {
    /// Returns the name of this state as commands and events print it.
    pub fn word(self) -> &'static str {
        match self {
            JobRunState::Running => "running",
            JobRunState::Succeeded => "succeeded",
            JobRunState::Failed => "failed",
            JobRunState::TimedOut => "timed out",
            JobRunState::Replaced => "replaced",
            JobRunState::Skipped => "skipped",
            JobRunState::Missed => "missed",
        }
    }

    /// Whether the run failed or timed out.
    pub fn is_failure(self) -> bool {
        matches!(self, JobRunState::Failed | JobRunState::TimedOut)
    }
}
