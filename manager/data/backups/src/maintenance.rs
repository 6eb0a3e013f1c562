//! The check and the cleanup of the repository. After a change of leader, each begins again.
//!
//! A check:
//! 1. reads a part of the data, or all of it after damage, and stores whether it is damaged;
//! 2. compares the statuses with the repository;
//! 3. opens the newest backup of the swarm's state.
//!
//! A cleanup:
//! 1. fails if there is damage, if that is unknown, or if a copy of the swarm makes backups too;
//! 2. chooses the expired runs of this swarm, and the snapshots of failed runs;
//! 3. removes them, the receipts first, and the copies that restores have left.
//!
//! Both include the repositories of the workers.

use std::{collections::BTreeMap, time::Duration};

use futures::TryStreamExt as _;
use skep_proto::skep::{
    Backup, BackupRun, BackupStatus, backup,
    backup_run::{Kind, Phase},
};
use skep_records::{
    backups::{open_runs, status_key},
    check_versions, get, get_readable, save,
};
use skep_restic::{
    ResticError,
    catalog::{Catalog, SWARM_FILE, host, worker_ids},
};
use skep_store::{Store, Tables, Tx};
use skep_volumes::{Result, VolumeError, refuse, runner::Steps as _};
use tokio::time::sleep;

use crate::{
    expiry::{Obsolete, obsolete},
    runs,
    survey::Survey,
    swarm_name,
    worker::{Runner, enter},
};

/// A cleanup gives up when backups have waited for it this many minutes.
const HOLD_MINUTES_MAX: u32 = 30;
/// The number of parts into which checks divide the repository's data. Each check reads the next
/// part, so weekly checks read all data each month.
const PARTS: u32 = 4;

impl Runner {
    pub(crate) async fn check(&mut self) -> Result<()> {
        self.set(|run| enter(run, Phase::Running)).await?;
        let status = check_status(&self.store().view())?;
        // A part without the damage must not end the finding.
        let reads_all = self.run.read_all || status.is_damaged;
        let part = (!reads_all).then_some((status.checks % PARTS + 1, PARTS));
        let checked = self.check_all_repositories(part).await?;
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
        // The schedule reports a damaged status as a failure, and repeats its backup.
        check_versions::<BackupStatus>(&self.store().view(), &[])?;
        let Survey { catalog, losses, .. } = self.backups.survey().await?;
        if let Some(loss) = losses.first() {
            return refuse(format!("{loss}; run 'skep backup run'"));
        }
        self.open_newest_state(&catalog).await?;
        let read =
            part.map_or("all data".into(), |(part, of)| format!("part {part} of {of} of the data"));
        self.set(|run| run.message = format!("read {read}, and found no damage")).await
    }

    async fn check_all_repositories(
        &self,
        part: Option<(u32, u32)>,
    ) -> Result<std::result::Result<(), ResticError>> {
        let (repositories, main) = (&self.backups.repositories, self.backups.access()?);
        if let Err(error) = repositories.check(main.clone(), part).await {
            return Ok(Err(error));
        }
        let ids = Vec::from_iter(worker_ids(&repositories.snapshots(main, &[]).await?));
        self.backups.in_each_repository(ids, |_, access| repositories.check(access, part)).await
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
        let store = self.store().clone();
        tokio::select! {
            error = until_backups_are_held_up(store) => Err(error),
            result = self.remove_obsolete() => result,
        }
    }

    async fn remove_obsolete(&mut self) -> Result<()> {
        self.set(|run| enter(run, Phase::Running)).await?;
        let Survey { snapshots, catalog, foreign, .. } = self.backups.survey().await?;
        let view = self.store().view();
        if check_status(&view)?.is_damaged {
            return refuse("removed nothing, because damage was found in the repository");
        }
        if foreign > 0 {
            return refuse(
                "removed nothing, because a copy of this swarm has made backups under its name; \
                 see 'skep doctor'",
            );
        }
        let Obsolete { expired, incomplete, copies } =
            obsolete(&view, &catalog, self.backups.now())?;
        let removed = || expired.iter().chain(&incomplete);
        // Without its receipt, a snapshot that an interruption leaves is removed the next time.
        let mut in_main =
            Vec::from_iter(removed().filter_map(|it| catalog.receipt(it)).map(str::to_owned));
        let mut in_workers: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for Backup { id, worker_id, .. } in removed().chain(&copies) {
            if worker_id.is_empty() {
                in_main.push(id.clone());
            } else {
                in_workers.entry(worker_id.clone()).or_default().push(id.clone());
            }
        }
        let mut of_main = snapshots.clone();
        of_main.retain(|snapshot| snapshot.worker_id.is_empty());
        let host = host(&swarm_name(&view)?);
        in_main.extend(skep_images::backup::obsolete(&view, &of_main, &host, &in_main));
        drop(view);

        let repositories = &self.backups.repositories;
        repositories.forget(self.backups.access()?, &in_main).await?;
        let in_workers = &in_workers;
        let forget =
            |id: String, access| async move { repositories.forget(access, &in_workers[&id]).await };
        self.backups.in_each_repository(in_workers.keys().cloned().collect(), forget).await??;
        self.backups.forget_empty_repositories(&snapshots).await?;

        let message =
            format!("removed backups: {} expired, {} incomplete", expired.len(), incomplete.len());
        self.set(|run| run.message = message).await
    }
}

pub(crate) async fn until_backups_are_held_up(store: Store) -> VolumeError {
    let is_held_up = |run: &BackupRun| {
        matches!(run.kind(), Kind::Volumes | Kind::Swarm) && run.phase() != Phase::Copying
    };
    let mut minutes = 0;
    while minutes < HOLD_MINUTES_MAX {
        sleep(Duration::from_secs(60)).await;
        minutes = if open_runs(&store.view()).iter().any(is_held_up) { minutes + 1 } else { 0 };
    }
    VolumeError::Refused(format!(
        "it was interrupted, because backups had waited for it for {HOLD_MINUTES_MAX} minutes"
    ))
}

/// Records that a run other than the check has met damage. The check then reads all data.
pub fn record_damage(tx: &mut Tx, cause: &str) -> Result<()> {
    // An unreadable status counts as damage already.
    let Some(mut status) = get_readable::<BackupStatus>(tx, &status_key(Kind::Check, "", 0)) else {
        return Ok(());
    };
    if !std::mem::replace(&mut status.is_damaged, true) {
        runs::fail(&mut status, cause, tx.now().seconds);
    }
    Ok(save(tx, &status)?)
}

/// Returns the result of the last repository check.
pub fn check_status(tables: &Tables) -> Result<BackupStatus> {
    let never_checked = || BackupStatus { kind: Kind::Check.into(), ..Default::default() };
    Ok(get(tables, &status_key(Kind::Check, "", 0))?.unwrap_or_else(never_checked))
}

/// Clears the failures of the cleanups that damage or foreign backups have prevented.
pub fn forget_failed_cleanups(tx: &mut Tx) -> Result<()> {
    let key = status_key(Kind::Cleanup, "", 0);
    let Some(mut status) = get_readable(tx, &key) else { return Ok(()) };
    runs::clear_failure(&mut status);
    Ok(save(tx, &status)?)
}
