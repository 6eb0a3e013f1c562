//! Runs histories that have only a leader's store and control loops, without raft and the network.

use std::{
    io,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use futures::{FutureExt as _, future::BoxFuture};
use skep_ca::Clock;
use skep_host::simulated::{self, SimulatedHost, SimulatedListener, SimulatedStream};
use skep_objects::time::unix_seconds;
use tokio::time::sleep;

use crate::{Violation, timeline};

/// Midnight of a day in 2027.
const START_SECONDS: i64 = 20_833 * 24 * 3600;
/// The interval at which the clock advances, workers report, and tasks write.
pub const TICK: Duration = Duration::from_millis(500);

/// Runs a history in virtual time, with a clock that follows it.
pub fn run(history: impl AsyncFnOnce(Clock) -> Result<(), Violation>) -> Result<(), Violation> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().start_paused(true).build().map_err(Violation::new)?;
    let with_clock = async {
        let clock = Clock::manual(UNIX_EPOCH + Duration::from_secs(START_SECONDS.unsigned_abs()));
        tokio::spawn(keep_time(clock.clone()));
        history(clock).await
    };
    let result = simulated::enter(Arc::new(NoDevices), || runtime.block_on(with_clock));
    let result = timeline::take_panic().map_or(result, |panic| Err(Violation::new(panic)));
    if let Err(violation) = &result {
        timeline::record("violation", violation);
    }
    timeline::stop();
    result
}

/// Moves the clock and the timeline ahead. No timer notices it.
pub fn advance(clock: &Clock, duration: Duration) {
    clock.advance(duration);
    timeline::set_now(Duration::from_secs(unix_seconds(clock.now()).abs_diff(START_SECONDS)));
}

async fn keep_time(clock: Clock) {
    loop {
        sleep(TICK).await;
        advance(&clock, TICK);
    }
}

/// With it, blocking work runs on the one thread.
struct NoDevices;

impl SimulatedHost for NoDevices {
    fn connect(&self, _: &str) -> BoxFuture<'static, io::Result<Box<dyn SimulatedStream>>> {
        async { Err(io::ErrorKind::Unsupported.into()) }.boxed()
    }

    fn listen(&self, _: &str) -> io::Result<Box<dyn SimulatedListener>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn before_disk_operation(&self) -> BoxFuture<'static, ()> {
        async {}.boxed()
    }

    fn after_disk_operation(&self) -> BoxFuture<'static, ()> {
        async {}.boxed()
    }
}
