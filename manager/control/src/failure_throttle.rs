//! The limit on wrong credentials from one address.

use std::time::Duration;

use skep_listener::throttle::Throttle;

/// A source may fail to authenticate this often, and then once in each interval.
const FAILURES_BURST: u32 = 20;
const FAILURE_INTERVAL: Duration = Duration::from_secs(1);

/// Creates the throttle for wrong credentials of any kind.
pub fn failure_throttle() -> Throttle {
    Throttle::new(FAILURES_BURST, FAILURE_INTERVAL)
}
