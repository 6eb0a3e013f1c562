//! Limits how many tests run engines at once under `cargo test`, where they share a process.
//! Under nextest each test is a process, and `.config/nextest.toml` has the limits.

use std::{num::NonZero, sync::LazyLock, thread};

use tokio::sync::{Semaphore, SemaphorePermit};

/// Two tests keep a core busy. With more at once, each would only take longer.
static PERMITS: LazyLock<usize> =
    LazyLock::new(|| 2 * thread::available_parallelism().map_or(1, NonZero::get));
static ENGINES: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(*PERMITS));

/// The right to run engines.
pub type Permit = SemaphorePermit<'static>;

/// Waits until the running test may start engines. One in a module `timed` takes all permits.
pub async fn acquire() -> Permit {
    let is_alone = thread::current().name().is_some_and(|test| test.contains("timed::"));
    let count = if is_alone { *PERMITS } else { 1 };
    ENGINES.acquire_many(count.try_into().unwrap()).await.expect("it is never closed")
}
