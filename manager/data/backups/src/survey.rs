//! Compares the statuses with what the repository has, after each backup of the state and in each
//! check and cleanup. A backup that is gone becomes a failure, and foreign backups are counted.

use std::collections::BTreeSet;

use skep_proto::skep::{Backup, BackupStatus, backup_run::Kind};
use skep_records::{
    Typed as _,
    backups::{lineage, status_key, statuses},
    get_readable, save,
};
use skep_restic::{Snapshot, catalog::Catalog};
use skep_store::Tx;
use skep_volumes::Result;

use crate::{Backups, runs, sources, swarm_name, writers};

/// The contents of the main repository, and of those of the workers.
pub struct Survey {
    pub snapshots: Vec<Snapshot>,
    pub catalog: Catalog,
    /// The foreign backups that the operator has not accepted.
    pub foreign: usize,
    /// A sentence for each schedule whose last backup is gone.
    pub losses: Vec<String>,
}

impl Backups {
    pub(crate) async fn survey(&self) -> Result<Survey> {
        let store = &self.volumes.store;
        // Backups that end during the listing need not be in it.
        let mut lost = statuses(&store.view());
        let worker_ids = self.repository()?.worker_ids;
        let snapshots = self.repositories.snapshots(self.access()?, &worker_ids).await?;
        let catalog = self.catalog_of(&snapshots)?;

        let ids = BTreeSet::from_iter(catalog.backups.iter().map(|backup| backup.id.as_str()));
        lost.retain(|status| status.last.as_ref().is_some_and(|last| !ids.contains(&*last.id)));
        let mut losses = Vec::new();
        for loss in store.batch(lost, |tx, status| record_loss(tx, &status, &catalog)).await {
            losses.extend(loss?);
        }
        let foreign = store.update(|tx| record_foreign(tx, &catalog)).await?;
        Ok(Survey { snapshots, catalog, foreign, losses })
    }
}

/// Replaces the last backup with the newest one that is left.
fn record_loss(tx: &mut Tx, seen: &BackupStatus, catalog: &Catalog) -> Result<Option<String>> {
    let stored = get_readable::<BackupStatus>(tx, &seen.key());
    let Some(mut status) = stored.filter(|status| status.last == seen.last) else {
        return Ok(None);
    };
    let Some(gone) = status.last.take() else { return Ok(None) };

    if status.kind() == Kind::Drill {
        save(tx, &status)?;
        return Ok(None);
    }

    // Fall back to the newest remaining backup of the same volume, slot and stack.
    let swarms = lineage(tx)?;
    let stack = sources::stack(tx, &gone.service_name);
    let is_earlier = |backup: &&Backup| {
        (&backup.volume, backup.slot) == (&gone.volume, gone.slot)
            && catalog.is_of_stack(backup, stack)
    };
    runs::replace_last(&mut status, catalog.of_lineage(&swarms).find(is_earlier).cloned());

    // The loss counts as a failure only for scheduled backups.
    let loss = (!status.schedule.is_empty()).then(|| {
        format!(
            "backup {} is gone from the repository, but was the last one of {}",
            gone.short_id(),
            if gone.volume.is_empty() { "the swarm's state" } else { &gone.volume }
        )
    });
    if let Some(loss) = &loss {
        runs::fail(&mut status, loss, tx.now().seconds);
    }
    save(tx, &status)?;
    Ok(loss)
}

/// Returns the number of foreign backups that are not accepted.
pub fn record_foreign(tx: &mut Tx, catalog: &Catalog) -> Result<usize> {
    let count = writers::unaccepted(tx, &swarm_name(tx)?, catalog)?.len();
    let foreign_backups = count.try_into().unwrap_or(u32::MAX);
    let status = get_readable::<BackupStatus>(tx, &status_key(Kind::Swarm, "", 0));
    if let Some(status) = status.filter(|status| status.foreign_backups != foreign_backups) {
        save(tx, &BackupStatus { foreign_backups, ..status })?;
    }
    Ok(count)
}
