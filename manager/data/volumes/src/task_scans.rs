//! Limits how often a loop reads all tasks. At a fixed interval, the cost during a large start
//! would grow with the square of its size.

use std::time::Duration;

/// The time that each task adds to the interval between scans. Reading a task takes about 0.5 µs,
/// so a loop uses half a percent of a core.
const INTERVAL_PER_TASK: Duration = Duration::from_micros(100);

/// Returns the minimum interval between two scans of this many tasks.
pub fn interval_min(tasks: usize) -> Duration {
    INTERVAL_PER_TASK * u32::try_from(tasks).unwrap_or(u32::MAX)
}
