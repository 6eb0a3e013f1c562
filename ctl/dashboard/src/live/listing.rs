//! Repeats a list that the leader computes, for as long as a browser is connected.

use std::time::Duration;

use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};

use super::{
    Live,
    tables::{Kind, Tables},
    tick::next_tick,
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
    repeat(live, list, |tables, rows| tables.set_known(kind, "all", rows)).await;
}

/// Passes each result of `list` to `set`, and `None` while none is known. Never returns.
pub async fn repeat<T, F: Future<Output = Option<T>>>(
    live: Live,
    list: impl Fn() -> F,
    set: impl Fn(&mut Tables, Option<T>),
) {
    loop {
        let began = Instant::now();
        if !live.has_browsers() {
            live.change(|tables| set(tables, None));
            sleep(IDLE_INTERVAL).await;
            continue;
        }
        let result = timeout(LIST_TIMEOUT, list()).await.ok().flatten();
        live.change(|tables| set(tables, result));
        sleep((DELAY_FACTOR * began.elapsed()).min(DELAY_MAX)).await;
        next_tick(POLL_INTERVAL).await;
    }
}
