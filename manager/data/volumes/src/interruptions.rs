//! For how long interrupted work on a node is repeated.

use std::time::Duration;

use tokio::time::Instant;

/// How long a node may be unreachable before a run or an operation fails. This is enough for a
/// reboot.
pub const RETRY_TIMEOUT: Duration = Duration::from_secs(120);

/// The interruptions in a row of a backup run, or of an operation on volumes.
#[derive(Default)]
pub struct Interruptions {
    first_at: Option<Instant>,
}

impl Interruptions {
    /// Records an interruption, and returns whether the work is repeated.
    pub fn may_retry(&mut self) -> bool {
        self.first_at.get_or_insert_with(Instant::now).elapsed() < RETRY_TIMEOUT
    }

    /// Starts again, because the node was back in between.
    pub fn reset(&mut self) {
        self.first_at = None;
    }
}
