//! Times as records and reports have them.

use std::time::{SystemTime, UNIX_EPOCH};

/// The seconds since 1970, or 0 for an earlier time.
pub fn unix_seconds(time: SystemTime) -> i64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs().try_into().unwrap_or(i64::MAX)
}
