//! Limits the backups and the runs of a caller who is no administrator. `skep-access` has the
//! rules; this applies them to what only the leader knows.

use std::collections::BTreeMap;

use skep_proto::skep::{BackupRun, BackupRuns, backup, backup_run::Kind};
use skep_records::backups::lineage;
use skep_restic::catalog::Catalog;
use skep_store::{Tables, Tx};
use skep_volumes::{Result, Rights, VolumeError, refuse, with_companions};
use tokio::sync::Semaphore;

use crate::{Backups, restore::former_node, runs};

/// Limits the listings of users at a time. Each is a process of restic on the leader.
static LISTINGS_OF_USERS: Semaphore = Semaphore::const_new(2);

impl Backups {
    /// Asks the leader to end the runs of a volume, or all runs, and returns them.
    pub async fn cancel(&self, volume: &str, rights: Option<&dyn Rights>) -> Result<BackupRuns> {
        let cancel = |tx: &mut Tx| {
            let cancelled = runs::cancel(tx, volume)?;
            cancelled.runs.iter().try_for_each(|run| check_run(tx, rights, run))?;
            Ok::<_, VolumeError>(cancelled)
        };
        Ok(self.volumes.store.update(cancel).await?)
    }

    /// Returns the catalog with only the backups that the caller may use. To the caller, the others
    /// appear not to exist.
    pub(crate) async fn catalog_for(&self, rights: Option<&dyn Rights>) -> Result<Catalog> {
        let Some(rights) = rights else { return self.catalog().await };
        self.repository()?;
        let _permit = LISTINGS_OF_USERS.acquire().await;
        // The error of restic may have the URL of the repository.
        let Ok(mut catalog) = self.catalog().await else {
            return refuse(
                "cannot read the repository; 'skep backup ls' shows the cause to an administrator",
            );
        };
        retain_usable(&self.volumes.store.view(), rights, &mut catalog)?;
        Ok(catalog)
    }
}

fn retain_usable(tables: &Tables, rights: &dyn Rights, catalog: &mut Catalog) -> Result<()> {
    let swarms = lineage(tables)?;
    let mut backups = std::mem::take(&mut catalog.backups);
    // A decision may read all services, and a volume has many backups.
    let mut decided = BTreeMap::<(String, String), bool>::new();
    backups.retain(|backup| {
        let stack = catalog.stack(backup);
        let decide = || rights.may_use_backup(tables, stack, &backup.volume);
        swarms.contains(&backup.swarm)
            && backup.kind() != backup::Kind::Swarm
            && *decided.entry((stack.to_owned(), backup.volume.clone())).or_insert_with(decide)
    });
    catalog.backups = backups;
    Ok(())
}

/// Checks all volumes that a run saves, replaces or moves. They can be more than the request names.
pub fn check_run(tables: &Tables, rights: Option<&dyn Rights>, run: &BackupRun) -> Result<()> {
    let Some(rights) = rights else { return Ok(()) };
    let names = run.names();
    let has_path = !names.iter().all(|name| skep_objects::backups::data_names::is_volume(name));
    // Like a drill, the restore of a dump runs a command in a container.
    let mut backups = run.volumes.iter().flat_map(|volume| &volume.backup);
    let has_dump = backups.any(|backup| backup.kind() == backup::Kind::Dump);
    if run.kind() == Kind::Drill || run.kind() == Kind::Restore && (has_path || has_dump) {
        return Err(VolumeError::Denied(
            "only administrators may do this with drills, and with restores of host paths or dumps"
                .into(),
        ));
    }
    names.iter().try_for_each(|name| rights.check_volume_change(tables, name))?;
    let Some(from_node_id) = former_node(run) else { return Ok(()) };
    let moved = with_companions(tables, &names, from_node_id);
    if moved.iter().all(|name| rights.check_volume_change(tables, name).is_ok()) {
        return Ok(());
    }
    // The user may not see the names of those volumes.
    Err(VolumeError::Denied(format!(
        "volume {} would leave {} together with a volume that is foreign or shared; ask an \
         administrator to restore it",
        names.join(", "),
        run.from_hostname
    )))
}
