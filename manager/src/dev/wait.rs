//! Waits for a condition of the swarm.

use std::time::Duration;

use tokio::time::{Instant, sleep};

/// Long enough for an unoptimized build on a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(60);
/// Short, because the pause after a killed leader is measured with it.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Repeats `attempt` until it succeeds. After the timeout, returns its last error.
pub async fn until<T>(
    what: &str,
    mut attempt: impl AsyncFnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match attempt().await {
            Ok(value) => return Ok(value),
            Err(error) if Instant::now() >= deadline => {
                return Err(error.context(format!("timed out waiting for {what}")));
            }
            Err(_) => sleep(POLL_INTERVAL).await,
        }
    }
}
