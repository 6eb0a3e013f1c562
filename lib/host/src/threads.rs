//! Work that blocks. A simulated machine has one thread, so it runs such work as tasks.

use std::{any::Any, io, thread, time::Duration};

use futures::FutureExt as _;
use tokio::task::{JoinError, JoinHandle};

use crate::simulated::current;

type AnyResult = Box<dyn Any + Send>;

/// Runs blocking work like tokio's function of this name: the work starts at once, and continues if
/// the future is dropped. `work` must not wait for other tasks.
pub fn spawn_blocking<R: Send + 'static, W: FnOnce() -> R + Send + 'static>(
    work: W,
) -> impl Future<Output = Result<R, JoinError>> + Send + Unpin + use<R, W> {
    spawn_boxed(Box::new(move || Box::new(work())))
        .map(|result| Ok(*result?.downcast().expect("the result has the type that `work` returns")))
}

/// Spawns boxed work. This is not generic, because tokio's code for a task is compiled six times
/// for each type of work.
fn spawn_boxed(work: Box<dyn FnOnce() -> AnyResult + Send>) -> JoinHandle<AnyResult> {
    match current() {
        Some(_) => tokio::spawn(async { work() }),
        None => tokio::task::spawn_blocking(work),
    }
}

/// Runs a future that may block on a thread of its own. It has no runtime, so it can use channels
/// but no timers.
pub fn spawn_thread(name: &str, work: impl Future<Output = ()> + Send + 'static) -> io::Result<()> {
    if current().is_some() {
        tokio::spawn(work);
        return Ok(());
    }
    let thread = thread::Builder::new().name(name.to_owned());
    thread.spawn(|| futures::executor::block_on(work)).map(drop)
}

/// Sleeps in a future of [`spawn_thread`].
pub async fn sleep_on_thread(duration: Duration) {
    match current() {
        Some(_) => tokio::time::sleep(duration).await,
        None => thread::sleep(duration),
    }
}

/// Runs a disk operation in a future of [`spawn_thread`]. A simulated machine decides how long it
/// takes.
pub async fn disk_operation<R>(operation: impl FnOnce() -> R) -> R {
    let Some(host) = current() else { return operation() };
    host.before_disk_operation().await;
    let result = operation();
    host.after_disk_operation().await;
    result
}
