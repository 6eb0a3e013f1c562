//! Times as records and reports have them.

use std::time::{SystemTime, UNIX_EPOCH};

/// Converts a time to seconds since 1970. An earlier time gives 0.
pub fn unix_seconds(time: SystemTime) -> i64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs().try_into().unwrap_or(i64::MAX)
}
