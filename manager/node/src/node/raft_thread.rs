//! The thread of the raft node and its connections. On the other threads, its messages would wait
//! behind the calls of thousands of workers, and a leader that is short of CPU would lose its
//! followers.

use std::{convert::Infallible, io, thread};

use tokio::{
    runtime::{Builder, Handle},
    sync::oneshot,
};

/// A thread with a runtime. Dropping it ends the thread and its tasks.
pub struct RaftThread {
    runtime: Handle,
    _running: oneshot::Sender<Infallible>,
}

impl RaftThread {
    /// Starts the thread. On a simulated machine, which has only one thread, uses the current
    /// runtime.
    pub async fn start() -> io::Result<RaftThread> {
        let (running, dropped) = oneshot::channel();
        if skep_host::simulated::current().is_some() {
            return Ok(RaftThread { runtime: Handle::current(), _running: running });
        }
        let (started, runtime) = oneshot::channel();
        // A runtime may only be dropped outside of other runtimes, so it is created on the new
        // thread.
        let run = move || match Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                let _ = started.send(Ok(runtime.handle().clone()));
                let _ = runtime.block_on(dropped);
            }
            Err(error) => drop(started.send(Err(error))),
        };
        thread::Builder::new().name("raft".to_owned()).spawn(run)?;
        Ok(RaftThread { runtime: runtime.await.map_err(io::Error::other)??, _running: running })
    }

    /// The runtime.
    pub fn runtime(&self) -> &Handle {
        &self.runtime
    }
}
