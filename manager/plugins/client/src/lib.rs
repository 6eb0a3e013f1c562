//! How the leader reaches the plugins of its Docker Engine, and what their protocols have in
//! common. `skep-engine` has the sockets.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

use std::{
    fmt,
    sync::{Arc, OnceLock},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use skep_objects::task::is_wanted;
use skep_proto::{
    ids::TaskId,
    swarmkit::{Task, TaskState},
};
use skep_store::{StoreError, Tx};
use skep_work::Policy;
use tonic::Status;

pub use skep_objects::node::plugins::PluginKind;

/// The delays after failed calls. A repaired plugin is noticed within the longest one.
pub const BACKOFF: Policy = Policy::doubling(Duration::from_millis(500), Duration::from_secs(30));

/// An error is stored in each task that waits.
const ERROR_CHARS_MAX: usize = 500;

/// One plugin.
#[async_trait]
pub trait Plugin: Send + Sync {
    /// Sends an encoded request, and returns the encoded response. The caller sets the timeout.
    async fn call(&self, path: &'static str, request: Bytes) -> Result<Bytes, Status>;
}

/// The plugins of one machine.
#[async_trait]
pub trait PluginSource: Send + Sync {
    /// Finds an enabled plugin. Do not keep it: a new installation has another socket.
    async fn find(&self, kind: PluginKind, name: &str) -> Result<Box<dyn Plugin>, Status>;
}

/// The plugins of this daemon's engine, if it has one. Clones share them.
#[derive(Clone, Default)]
pub struct Plugins(Arc<OnceLock<Box<dyn PluginSource>>>);

impl Plugins {
    /// Sets the source of the plugins. Only the first call has an effect.
    pub fn set(&self, source: impl PluginSource + 'static) {
        self.0.get_or_init(|| Box::new(source));
    }

    /// See [`PluginSource::find`].
    pub async fn find(&self, kind: PluginKind, name: &str) -> Result<Box<dyn Plugin>, Status> {
        let no_engine = "the leader has no Docker Engine; start its skepd with --engine";
        self.0.get().ok_or_else(|| Status::unavailable(no_engine))?.find(kind, name).await
    }
}

impl fmt::Debug for Plugins {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Plugins").finish_non_exhaustive()
    }
}

/// A plugin's error as one line of bounded length.
pub fn error_line(text: &str) -> String {
    let printable = |one: char| if one.is_control() { ' ' } else { one };
    text.trim().chars().take(ERROR_CHARS_MAX).map(printable).collect()
}

/// Writes into the status of a task why its node does not get it yet. An empty text clears that.
pub fn explain_wait(tx: &mut Tx, id: TaskId, text: &str) -> Result<(), StoreError> {
    let task = tx.get::<Task>(&id).filter(|task| is_wanted(task));
    let status = task.and_then(|task| task.status.as_ref());
    if status.is_some_and(|status| status.state() < TaskState::Starting && status.err != text) {
        tx.modify::<Task>(&id, |task| task.status.get_or_insert_default().err = text.into())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_is_one_short_line() {
        assert_eq!(error_line("no\n\x1b[2Jdisk\n"), "no  [2Jdisk");
        assert_eq!(error_line(&"ä".repeat(9000)).chars().count(), ERROR_CHARS_MAX);
    }
}
