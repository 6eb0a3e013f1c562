//! The record of the backups that this swarm has made. [`skep_restic::history`] explains it.

use skep_proto::skep::{Backup, BackupStamp, BackupWriters};
use skep_records::{
    ReadError,
    backups::{lineage, writers},
    repair, save,
};
use skep_restic::{
    catalog::Catalog,
    history::{self, TAGGED_MAX},
};
use skep_store::{Tables, Tx};
use skep_volumes::Result;

/// The number of leaders that are remembered as writers. A backup counts as foreign once this many
/// leaders have followed the one that made it.
const WRITERS_MAX: usize = 4096;

/// Counts a run before anything of it is uploaded, and returns its history.
pub fn count_run(tx: &mut Tx, swarm: &str, writer: u32) -> Result<Vec<BackupStamp>> {
    let mut record = known(tx, swarm)?;
    match record.own.last_mut().filter(|last| last.writer == writer) {
        Some(last) => last.count = last.count.saturating_add(1),
        None => record.own.push(BackupStamp { writer, count: 1 }),
    }
    record.own.drain(..record.own.len().saturating_sub(WRITERS_MAX));
    repair(tx, &record)?.apply(tx)?;
    Ok(record.own.split_off(record.own.len().saturating_sub(TAGGED_MAX)))
}

/// Marks the backups that copies of this swarm have made. The tables must be newer than the
/// catalog.
pub fn mark_foreign(tables: &Tables, catalog: &mut Catalog) -> Result<()> {
    for (index, swarm) in lineage(tables)?.iter().enumerate() {
        let own = known(tables, swarm)?.own;
        if index == 0 {
            catalog.mark_foreign(swarm, &own);
        } else {
            catalog.mark_diverged(swarm, &own);
        }
    }
    Ok(())
}

/// Returns the foreign backups under the swarm name `swarm` that the operator has not accepted.
pub fn unaccepted<'c>(
    tables: &Tables,
    swarm: &str,
    catalog: &'c Catalog,
) -> Result<Vec<&'c Backup>> {
    let accepted = known(tables, swarm)?.accepted;
    let all = catalog.backups.iter().chain(&catalog.unconfirmed);
    let foreign = all.filter(|backup| backup.is_foreign && backup.swarm == swarm);
    Ok(foreign.filter(|backup| !history::includes(&accepted, backup)).collect())
}

/// Records that the operator knows of these foreign backups.
pub fn accept(tx: &mut Tx, swarm: &str, backups: &[&Backup]) -> Result<()> {
    let mut record = writers(tx, swarm)?;
    for stamp in backups.iter().filter_map(|backup| backup.history.last()) {
        match record.accepted.iter_mut().find(|known| known.writer == stamp.writer) {
            Some(known) => known.count = known.count.max(stamp.count),
            None => record.accepted.push(*stamp),
        }
    }
    record.accepted.drain(..record.accepted.len().saturating_sub(WRITERS_MAX));
    Ok(save(tx, &record)?)
}

/// Reads the known writers of a swarm. A damaged record counts as empty, so backups continue, and
/// all earlier ones count as foreign and are not deleted.
fn known(tables: &Tables, swarm: &str) -> Result<BackupWriters> {
    match writers(tables, swarm) {
        Err(ReadError::Damaged(_)) => {
            Ok(BackupWriters { swarm: swarm.into(), ..Default::default() })
        }
        record => Ok(record?),
    }
}
