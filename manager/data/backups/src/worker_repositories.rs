//! Which repository a node may open.
//!
//! A manager's machine has the password anyway, and saves to the main repository. A worker gets
//! only its own, which [`skep_restic::workers`] describes. Before a worker restores a backup of
//! another machine, the leader copies that one snapshot there. An empty worker ID stands for the
//! main repository.

use std::collections::BTreeSet;

use futures::{StreamExt as _, stream};
use skep_proto::{
    pairing::has_managers_state,
    skep::{Backup, ResticAccess},
    swarmkit::Node,
};
use skep_records::save;
use skep_restic::{
    ResticError, Snapshot,
    workers::{OPENED_MAX, of_folder},
};
use skep_store::Tx;
use skep_volumes::{Result, VolumeError, runner::Steps as _};

use crate::{Backups, stored_repository, worker::Runner};

impl Backups {
    /// Returns the ID of the repository to which a node saves. Fails unless it takes commands.
    pub(crate) fn own_repository(&self, node_id: &str) -> Result<String> {
        let node = self.volumes.check_node(node_id)?;
        Ok(if has_managers_state(&node) { String::new() } else { node.id.clone() })
    }

    /// Returns the leader's access to a repository.
    pub(crate) async fn access_to(&self, worker_id: &str) -> Result<ResticAccess> {
        Ok(self.repositories.of_worker(self.access()?, worker_id).await?)
    }

    /// Returns the access to send to a node, after recording the node as a recipient of the
    /// storage's keys. All access that leaves the leader comes from here.
    pub(crate) async fn access_for_node(
        &self,
        node_id: &str,
        worker_id: &str,
    ) -> Result<ResticAccess> {
        let access = self.access_to(worker_id).await?;
        self.record_recipients(&[node_id.to_owned()]).await?;

        let own = self.own_repository(node_id)?;
        if !own.is_empty() && own != worker_id {
            return Err(VolumeError::Interrupted("the node is no longer a manager".into()));
        }
        Ok(access)
    }

    /// Initializes the repository of a worker unless it exists, and returns whether it is new.
    pub(crate) async fn prepare_repository(&self, worker_id: &str) -> Result<bool> {
        let is_new = self.repositories.prepare_worker(self.access()?, worker_id).await?;
        let record = |tx: &mut Tx| {
            let mut repository = stored_repository(tx)?;
            if !repository.worker_ids.iter().any(|id| id == worker_id) {
                repository.worker_ids.push(worker_id.to_owned());
                save(tx, &repository)?;
            }
            Ok::<_, VolumeError>(is_new)
        };
        Ok(self.volumes.store.update(record).await?)
    }

    /// Stops listing the repositories of removed workers that have no snapshots.
    pub(crate) async fn forget_empty_repositories(&self, snapshots: &[Snapshot]) -> Result<()> {
        let used = BTreeSet::from_iter(snapshots.iter().map(|it| &it.worker_id));
        let forget = |tx: &mut Tx| {
            let mut repository = stored_repository(tx)?;
            let count = repository.worker_ids.len();
            repository
                .worker_ids
                .retain(|id| used.contains(id) || tx.get_text::<Node>(id).is_some());
            if repository.worker_ids.len() < count {
                save(tx, &repository)?;
            }
            Ok::<_, VolumeError>(())
        };
        Ok(self.volumes.store.update(forget).await?)
    }

    /// Does the work in the repository of each of these workers, also if it fails in one. Returns
    /// the first error, and damage before any other.
    pub(crate) async fn in_each_repository<F>(
        &self,
        worker_ids: Vec<String>,
        work: impl Fn(String, ResticAccess) -> F,
    ) -> Result<std::result::Result<(), ResticError>>
    where
        F: Future<Output = std::result::Result<(), ResticError>>,
    {
        let (main, work) = (&self.access()?, &work);
        let in_one = |id: String| async move {
            let done = match self.repositories.of_worker(main.clone(), &id).await {
                Ok(access) => work(id.clone(), access).await,
                Err(error) => Err(error),
            };
            // The survey reports the backups that are gone with a repository.
            let error = done.err().filter(|error| *error != ResticError::NoRepository);
            error.map(|error| of_folder(&id, error))
        };
        let errors: Vec<_> =
            stream::iter(worker_ids).map(in_one).buffered(OPENED_MAX).collect().await;
        let errors = errors.into_iter().flatten();
        Ok(errors.min_by_key(|error| !matches!(error, ResticError::Damaged(_))).map_or(Ok(()), Err))
    }
}

impl Runner {
    /// Returns a repository that has all these backups, and that the run's node may open. Backups
    /// that must be copied there get the IDs of their copies.
    pub(crate) async fn make_readable(&mut self, backups: &mut [Backup]) -> Result<String> {
        let own = self.backups.own_repository(&self.run.node_id)?;
        if let [first, others @ ..] = &*backups
            && own.is_empty()
            && others.iter().all(|other| other.worker_id == first.worker_id)
        {
            return Ok(first.worker_id.clone());
        }

        for backup in backups.iter_mut().filter(|backup| backup.worker_id != own) {
            let message = format!(
                "copying backup {} to the repository of {}",
                backup.short_id(),
                self.run.hostname
            );
            self.set(|run| run.message = message).await?;
            self.await_cleanup().await;
            backup.id = self.copy_backup(backup, &own).await?;
            backup.worker_id.clone_from(&own);
            self.set(|run| run.message.clear()).await?;
        }
        Ok(own)
    }

    async fn copy_backup(&self, backup: &Backup, worker_id: &str) -> Result<String> {
        let copy = async {
            if !worker_id.is_empty() {
                self.backups.prepare_repository(worker_id).await?;
            }
            let from = self.backups.access_to(&backup.worker_id).await?;
            let to = self.backups.access_to(worker_id).await?;
            Result::Ok(self.backups.repositories.copy(from, to, &backup.id).await?)
        };
        copy.await.map_err(|error| match error {
            VolumeError::Refused(why) if !worker_id.is_empty() => VolumeError::Refused(format!(
                "cannot copy backup {} for the worker {}: {why}. A restore onto a manager, with \
                 --node, only reads the repository",
                backup.short_id(),
                self.run.hostname
            )),
            other => other,
        })
    }
}
