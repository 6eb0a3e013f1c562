//! Resets the records about backups, in the transaction that ends the restore of a swarm.

use skep_proto::skep::{
    BackupLineage, BackupRun, BackupStatus,
    backup_run::{Kind, Phase},
};
use skep_records::{
    ReadError, Typed as _,
    backups::{lineage, open_runs, statuses, unscheduled},
    delete, save,
};
use skep_restic::catalog::restored_name;
use skep_store::Tx;

use crate::error::Result;

/// Prepares a swarm that was restored: it gets a new name, and its schedules begin anew.
pub fn after_restore(tx: &mut Tx) -> Result<()> {
    let now = tx.now().seconds;
    match lineage(tx) {
        // No backup and no cleanup runs with this record.
        Err(ReadError::Damaged(_)) => {}
        // A newer record fails: after an upgrade, the swarm would prune its original's backups.
        swarms => {
            let mut swarms = swarms?;
            swarms.insert(0, restored_name(&swarms[0], now));
            save(tx, &BackupLineage { swarms })?;
        }
    }
    for mut run in open_runs(tx) {
        run.set_phase(Phase::Cancelled);
        save(tx, &BackupRun { ended_at: now, message: "the swarm was restored".into(), ..run })?;
    }
    for status in statuses(tx) {
        if status.kind() == Kind::Swarm {
            delete::<BackupStatus>(tx, &status.key())?;
        } else {
            save(tx, &unscheduled(status))?;
        }
    }
    Ok(())
}
