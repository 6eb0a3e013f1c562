//! The check and the cleanup of the repository. After a change of leader, each begins again.
//!
//! A check:
//! 1. reads a part of the data, or all of it after damage, and stores whether it is damaged;
//! 2. looks for the last backup of each schedule;
//! 3. opens the newest backup of the swarm's state.
//!
//! A cleanup:
//! 1. fails if the last check has found damage, or if its result cannot be read;
//! 2. chooses the expired backups of this swarm, and the snapshots of failed runs;
//! 3. removes them, the receipts first.

use std::collections::BTreeMap;

use futures::TryStreamExt as _;
use skep_objects::backups::Retention;
use skep_proto::skep::{
    Backup, BackupStatus, backup,
    backup_run::{Kind, Phase},
};
use skep_resources::{
    backups::{status_key, statuses},
    check_versions, get, get_readable, save,
};
use skep_restic::{
    ResticError,
    catalog::{Catalog, SWARM_FILE, Series, host, series},
};
use skep_store::{Tables, Tx};
use skep_volumes::{Result, refuse};

use crate::{
    retention, sources, stored_repository, swarm_name,
    worker::{Runner, enter},
};

/// Each check reads another part, so a weekly one reads all data each month.
const PARTS: u32 = 4;

impl Runner {
    pub(crate) async fn check(&mut self) -> Result<()> {
        self.set(|run| enter(run, Phase::Running)).await?;
        let status = check_status(&self.store().view())?;
        // A part without the damage must not end the finding.
        let reads_all = self.run.read_all || status.is_damaged;
        let part = (!reads_all).then_some((status.checks % PARTS + 1, PARTS));
        let checked = self.backups.repositories.check(self.backups.access()?, part).await;
        if matches!(checked, Ok(()) | Err(ResticError::Damaged(_))) {
            self.write(|tx, _| {
                let mut status = check_status(tx)?;
                let is_damaged = checked.is_err() || (status.is_damaged && !reads_all);
                if status.is_damaged && !is_damaged {
                    forget_failed_cleanups(tx)?;
                }
                status.is_damaged = is_damaged;
                status.checks = status.checks.wrapping_add(checked.is_ok().into());
                Ok(save(tx, &status)?)
            })
            .await?;
        }
        checked?;
        let catalog = self.backups.catalog().await?;
        check_recorded(&self.store().view(), &catalog)?;
        self.open_newest_state(&catalog).await?;
        let read =
            part.map_or("all data".into(), |(part, of)| format!("part {part} of {of} of the data"));
        self.set(|run| run.message = format!("read {read}, and found no damage")).await
    }

    async fn open_newest_state(&self, catalog: &Catalog) -> Result<()> {
        let swarm = [swarm_name(&self.store().view())?];
        let access = self.backups.access()?;
        let newest = catalog.of_lineage(&swarm).find(|backup| backup.kind() == backup::Kind::Swarm);
        let Some(newest) = newest else { return Ok(()) };
        let pieces = self.backups.repositories.read(access.clone(), &newest.id, SWARM_FILE);
        let file = pieces.try_collect::<Vec<_>>().await?.concat();
        self.backups.state.verify(file, &access.password).await.or_else(|why| {
            refuse(format!(
                "backup {} of the swarm's state cannot be opened: {why}; run 'skep backup run --swarm'",
                newest.short_id()
            ))
        })
    }

    pub(crate) async fn clean_up(&mut self) -> Result<()> {
        if check_status(&self.store().view())?.is_damaged {
            return refuse("removed nothing, because the last check has found damage");
        }
        self.set(|run| enter(run, Phase::Running)).await?;
        let all = self.backups.repositories.snapshots(self.backups.access()?).await?;
        let catalog = Catalog::new(&all);
        let (expired, incomplete) = obsolete(&self.store().view(), &catalog, self.backups.now())?;
        // Without its receipt, a snapshot that an interruption leaves is removed the next time.
        let receipts = expired.iter().filter_map(|backup| catalog.receipt(backup));
        let snapshots = expired.iter().chain(&incomplete).map(|backup| backup.id.as_str());
        let mut ids = Vec::from_iter(receipts.chain(snapshots).map(str::to_owned));
        let host = host(&swarm_name(&self.store().view())?);
        ids.extend(skep_images::backup::obsolete(&self.store().view(), &all, &host, &ids));
        self.backups.repositories.forget(self.backups.access()?, &ids).await?;
        let message =
            format!("removed backups: {} expired, {} incomplete", expired.len(), incomplete.len());
        self.set(|run| run.message = message).await
    }
}

/// The result of the last check.
pub fn check_status(tables: &Tables) -> Result<BackupStatus> {
    let never_checked = || BackupStatus { kind: Kind::Check.into(), ..Default::default() };
    Ok(get(tables, &status_key(Kind::Check, "", 0))?.unwrap_or_else(never_checked))
}

/// Clears the failures of the cleanups that damage has prevented.
fn forget_failed_cleanups(tx: &mut Tx) -> Result<()> {
    let Some(status) = get_readable(tx, &status_key(Kind::Cleanup, "", 0)) else { return Ok(()) };
    Ok(save(tx, &BackupStatus { failures: 0, error: String::new(), ..status })?)
}

/// Checks that the repository still has the last backup of each schedule.
fn check_recorded(tables: &Tables, catalog: &Catalog) -> Result<()> {
    let swarm = swarm_name(tables)?;
    // The schedule reports a damaged status as a failure, and repeats its backup.
    check_versions::<BackupStatus>(tables, &[])?;
    let scheduled = statuses(tables).into_iter().filter(|status| !status.schedule.is_empty());
    let mut recorded = scheduled.filter_map(|status| status.last);
    match recorded.find(|last| last.swarm == swarm && catalog.find(&last.id).is_none()) {
        Some(last) => refuse(format!(
            "backup {} is gone from the repository, but is the last one of {}; run 'skep backup run'",
            last.short_id(),
            if last.volume.is_empty() { "the swarm's state" } else { &last.volume }
        )),
        None => Ok(()),
    }
}

/// The backups of this swarm that have expired, and the snapshots of failed runs that a complete
/// backup has followed.
fn obsolete<'c>(
    tables: &Tables,
    catalog: &'c Catalog,
    now: i64,
) -> Result<(Vec<&'c Backup>, Vec<&'c Backup>)> {
    let swarm = swarm_name(tables)?;
    let settings = stored_repository(tables)?.settings.unwrap_or_default();
    let mut keeps = BTreeMap::new();
    keeps.extend(Retention::parse(&settings.keep).map(|keep| ((String::new(), 0), (keep, ""))));
    for source in sources::all(tables) {
        let rule = (source.keep, sources::stack(tables, &source.run.service_name));
        keeps.extend(
            source.run.volumes.into_iter().map(|volume| ((volume.name, volume.slot), rule)),
        );
    }
    let mut all: BTreeMap<Series<'c>, Vec<&Backup>> = BTreeMap::new();
    for backup in catalog.backups.iter().filter(|backup| backup.swarm == swarm) {
        all.entry(series(backup)).or_default().push(backup);
    }
    let mut expired = Vec::new();
    for ((_, volume, slot), backups) in &all {
        if let Some(&(keep, stack)) = keeps.get(&((*volume).to_owned(), *slot)) {
            // A stack that takes the name of a removed stack's volume must not delete its backups.
            let mut of_stack = backups.clone();
            of_stack.retain(|backup| catalog.is_of_stack(backup, stack));
            expired.extend(retention::expired(&of_stack, keep, now));
        }
    }
    let is_followed = |snapshot: &&'c Backup| {
        let newest = all.get(&series(snapshot)).and_then(|backups| backups.first());
        snapshot.swarm == swarm && newest.is_some_and(|newest| newest.number >= snapshot.number)
    };
    Ok((expired, catalog.unconfirmed.iter().filter(is_followed).collect()))
}
