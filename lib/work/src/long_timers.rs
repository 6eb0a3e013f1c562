//! Shortens timers of hours and days, so that a test with real processes sees them expire.

use std::{env, num::NonZeroU32, sync::LazyLock, time::Duration};

/// The environment variable with which tests shorten timers. docs/contributing/testing.md lists the
/// timers that it divides.
const VARIABLE: &str = "SKEP_TEST_TIMER_DIVISOR";

static DIVISOR: LazyLock<NonZeroU32> = LazyLock::new(|| {
    let Some(divisor) = env::var(VARIABLE).ok().and_then(|text| text.parse().ok()) else {
        return NonZeroU32::MIN;
    };
    tracing::warn!(%divisor, "{VARIABLE} shortens long timers; set it only in tests");
    divisor
});

/// Returns the time to wait for a timer of hours or days: `duration`, unless a test has shortened
/// it. Do not use it for a timer that protects data, or that limits how long real work may take.
pub fn scaled(duration: Duration) -> Duration {
    duration / DIVISOR.get()
}
