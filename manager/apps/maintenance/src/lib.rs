//! Keeps a swarm patched: `images` applies new digests of the tags that run, and `machines` empties
//! and reboots machines. Each step is stored, so a new leader continues it.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod images;
mod machines;
mod pace;
mod service;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use futures::future::BoxFuture;
use skep_backups::Backups;
use skep_ca::Clock;
use skep_control::control::errors::ControlError;
use skep_deployments::Deployer;
use skep_objects::time::unix_seconds;
use skep_proto::skep::{MachineCommand, ServiceHealth};
use skep_raft_group::RaftGroup;
use skep_records::{
    ReadError, Typed,
    runs::{self, Run},
};
use skep_resource_usage::Reports;
use skep_store::{Store, Tx};
use tonic::Status;

pub use self::images::{Query, Registries, RegistriesHandle};

/// The loops, and the services `skep.v1.Maintenance` and `skep.v1.Shutdowns`. Cheap to clone.
#[derive(Clone)]
pub struct Maintenance {
    /// The swarm's objects.
    pub store: Store,
    /// The raft group.
    pub group: Arc<dyn RaftGroup>,
    /// The time of day.
    pub clock: Clock,
    /// The nodes' reports about their machines.
    pub reports: Reports,
    /// Runs the deployments of updates.
    pub deployer: Deployer,
    /// Saves the data before an update.
    pub backups: Backups,
    /// Knows the digests of tags.
    pub registries: RegistriesHandle,
    /// The rest of this manager.
    pub manager: Arc<dyn Manager>,
}

/// The operations that maintenance needs from the manager that runs it.
#[async_trait::async_trait]
pub trait Manager: Send + Sync {
    /// Returns the first problem that `skep doctor` finds. The text stays the same for as long as
    /// the problem lasts.
    async fn problem(&self) -> Result<Option<String>, Status>;

    /// Returns the health of each service and its sites.
    async fn service_health(&self) -> Result<Vec<ServiceHealth>, Status>;

    /// Sends a command to the daemon with this ID. `FAILED_PRECONDITION` is its refusal.
    async fn command(&self, daemon_id: &str, command: MachineCommand) -> Result<(), Status>;

    /// Writes what a window has started into the audit log.
    fn audit(&self, action: &str, object: String, stack: &str);
}

impl Maintenance {
    /// Runs the leader's maintenance loops. Never returns. It is safe to drop the future.
    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            tokio::join!(images::run(&self), machines::run(&self));
        })
    }

    /// Returns the current time in Unix seconds.
    fn now(&self) -> i64 {
        unix_seconds(self.clock.now())
    }

    /// Removes the damaged records of a kind, which would otherwise stop its loop for good.
    async fn remove_damaged<T: Typed>(&self) -> Result<(), Status> {
        let view = self.store.view();
        let damaged: Vec<_> = skep_records::keys::<T>(&view, &[])
            .filter(|key| matches!(skep_records::get::<T>(&view, key), Err(ReadError::Damaged(_))))
            .collect();
        for key in damaged {
            tracing::warn!(kind = T::KIND, ?key, "removing a damaged record");
            let remove = |tx: &mut Tx| {
                Ok(skep_records::remove::<T>(tx, &key).map_or(Ok(()), |write| write.apply(tx))?)
            };
            self.write(remove).await?;
        }
        Ok(())
    }

    /// Changes a run, unless it has changed since it was read.
    async fn change<T: Run>(
        &self,
        read: &T,
        change: impl FnOnce(&mut Tx, &mut T) -> Result<(), ControlError>,
    ) -> Result<(), Status> {
        let unless_changed =
            |tx: &mut Tx, run: &mut T| if run == read { change(tx, run) } else { Ok(()) };
        self.write(|tx| runs::change(tx, read, unless_changed).map(drop)).await
    }

    async fn write<R>(
        &self,
        change: impl FnOnce(&mut Tx) -> Result<R, ControlError>,
    ) -> Result<R, Status> {
        Ok(self.store.update(change).await.map_err(ControlError::from)?)
    }
}
