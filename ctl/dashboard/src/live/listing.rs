//! Repeats a list that the leader computes, for as long as a browser is connected.

use std::time::Duration;

use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};

use super::{
    Live,
    tables::{Kind, Phase},
};

/// Interval between checks for a connected browser while there is none.
pub const IDLE_INTERVAL: Duration = Duration::from_millis(200);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A list may read all tasks. The next one comes after this many times its duration.
const DELAY_FACTOR: u32 = 50;
const DELAY_MAX: Duration = Duration::from_secs(30);
const LIST_TIMEOUT: Duration = Duration::from_secs(10);
pub const REPLY_BYTES_MAX: usize = 256 << 20;

/// Keeps the list in one row. While it is not known, there is no row. Never returns.
pub async fn follow<F: Future<Output = Option<Value>>>(
    live: Live,
    kind: Kind,
    list: impl Fn() -> F,
) {
    loop {
        let began = Instant::now();
        if !live.has_browsers() {
            live.change(|tables| tables.remove(kind, "all"));
            sleep(IDLE_INTERVAL).await;
            continue;
        }
        if let Ok(Some(rows)) = timeout(LIST_TIMEOUT, list()).await {
            live.change(|tables| tables.set(kind, "all", 0, Phase::default(), &rows));
        } else {
            live.change(|tables| tables.remove(kind, "all"));
        }
        sleep((DELAY_FACTOR * began.elapsed()).clamp(POLL_INTERVAL, DELAY_MAX)).await;
    }
}
