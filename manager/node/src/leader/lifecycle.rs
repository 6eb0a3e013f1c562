//! Starts, supervises and stops the control loops of one leadership.

use std::panic::{AssertUnwindSafe, resume_unwind};

use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use tokio::task::JoinError;
use tokio_util::task::AbortOnDropHandle;
use tracing::error;

/// A named control loop. Its future never returns, and is safe to drop at any await.
pub(super) struct Loop {
    name: &'static str,
    future: BoxFuture<'static, ()>,
}

impl Loop {
    /// Creates a loop that shares one task with the other loops and the watchdog.
    pub fn new(name: &'static str, future: impl Future<Output = ()> + Send + 'static) -> Loop {
        Loop { name, future: future.boxed() }
    }

    /// Creates a loop with its own task, for work that must not wait while the other loops go
    /// through all objects.
    pub fn spawned(name: &'static str, future: impl Future<Output = ()> + Send + 'static) -> Loop {
        Loop::new(name, run_in_task(future.boxed()))
    }

    async fn run(self) -> &'static str {
        // No state is used after a panic: it is passed on.
        if let Err(panic) = AssertUnwindSafe(self.future).catch_unwind().await {
            error!(name = self.name, "a control loop panicked");
            resume_unwind(panic);
        }
        self.name
    }
}

/// Runs a future in its own task, and passes on its panic. The future is boxed, because the code of
/// a task is compiled once for each type of future.
async fn run_in_task(future: BoxFuture<'static, ()>) {
    let ended = AbortOnDropHandle::new(tokio::spawn(future)).await;
    if let Err(Ok(panic)) = ended.map_err(JoinError::try_into_panic) {
        resume_unwind(panic);
    }
}

/// Runs the loops until one returns, then stops the others and returns its name. The panic of a
/// loop is passed on to the caller. Dropping the future stops all loops.
pub(super) async fn run(loops: Vec<Loop>) -> &'static str {
    let mut running: FuturesUnordered<_> = loops.into_iter().map(Loop::run).collect();
    match running.next().await {
        Some(name) => name,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio_util::sync::CancellationToken;

    use super::*;

    type Constructor = fn(&'static str, BoxFuture<'static, ()>) -> Loop;
    const CONSTRUCTORS: [Constructor; 2] = [Loop::new, Loop::spawned];

    /// One endless loop of each kind, and a future that resolves when both were dropped.
    fn endless_loops() -> (Vec<Loop>, impl Future) {
        let tokens = [CancellationToken::new(), CancellationToken::new()];
        let loops = CONSTRUCTORS.iter().zip(&tokens).map(|(constructor, token)| {
            let guard = token.clone().drop_guard();
            constructor("endless", pending().map(|()| drop(guard)).boxed())
        });
        (loops.collect(), futures::future::join_all(tokens.map(CancellationToken::cancelled_owned)))
    }

    #[tokio::test]
    async fn a_loop_that_returns_is_named_and_stops_the_others() {
        for constructor in CONSTRUCTORS {
            let (mut loops, stopped) = endless_loops();
            loops.push(constructor("short", async {}.boxed()));
            assert_eq!(run(loops).await, "short");
            stopped.await;
        }
    }

    #[tokio::test]
    async fn a_panic_reaches_the_caller_and_stops_the_others() {
        for constructor in CONSTRUCTORS {
            let (mut loops, stopped) = endless_loops();
            loops.push(constructor("broken", async { panic!("a bug") }.boxed()));
            let panic = tokio::spawn(run(loops)).await.unwrap_err().into_panic();
            assert_eq!(panic.downcast_ref(), Some(&"a bug"));
            stopped.await;
        }
    }

    #[tokio::test]
    async fn dropping_the_future_stops_all_loops() {
        let (loops, stopped) = endless_loops();
        assert_eq!(run(loops).now_or_never(), None);
        stopped.await;
    }
}
