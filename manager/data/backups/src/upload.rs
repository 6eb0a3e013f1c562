//! The last phase of a backup: snapshots, their receipts, and the status of the data.
//!
//! The node runs restic for each part, and the leader saves a receipt for it. The leader itself
//! uploads the swarm's state, the images first.

use bytes::Bytes;
use skep_proto::skep::{
    Backup, BackupRun, BackupStatus, ResticCommand, backup,
    backup_run::{Kind, Mode, Phase},
    volume_command::Action,
};
use skep_records::{
    backups::{lineage, status_key},
    get_readable, save,
};
use skep_restic::catalog::{self, SWARM_FILE, series};
use skep_store::{Tables, Tx};
use skep_volumes::{Result, VolumeError, refuse, runner::Steps as _};
use tokio::time::Instant;

use crate::{
    left_out::{StepResult, of_part},
    retention::shrunk_from,
    sources, swarm_name,
    worker::{Runner, enter},
    writers,
};

/// The period in which all files are read in full once. restic skips a file by its timestamps,
/// which a write through a memory mapping does not always update.
const FULL_READ_SECONDS: i64 = 28 * 24 * 3600;

impl Runner {
    /// Has the node upload each part that has no receipt yet.
    pub(crate) async fn upload(&mut self) -> StepResult {
        self.await_cleanup().await;

        for index in 0..self.run.volumes.len() {
            let mut backup = self.run.volumes[index].backup.clone().unwrap_or_default();
            if !backup.id.is_empty() {
                continue;
            }

            let attempt = self.new_id();
            let previous = self.previous(&backup).await?;
            backup.worker_id = self.backups.own_repository(&self.run.node_id)?;
            let save = ResticCommand {
                host: catalog::host(&backup.swarm),
                tags: catalog::tags(&backup, attempt),
                snapshot_id: parent_id(&previous, &backup),
                ..Default::default()
            };
            let mut command =
                self.command(Action::Save, &backup.volume, &backup.worker_id, save).await?;

            // If no copy was made, restic reads the live volume, whose data mark must match.
            let has_copy = matches!(self.run.mode(), Mode::Stop | Mode::Pause);
            if !has_copy && backup.kind() == backup::Kind::Files {
                command.transfer_id = 0;
                command.expected_mark =
                    self.confirmed_mark(&backup.volume).await.map_err(of_part(&backup.volume))?;
            }

            let began = Instant::now();
            let saved = self.transfer(command).await.map_err(of_part(&backup.volume))?;
            let millis = u64::try_from(began.elapsed().as_millis()).unwrap_or(0);
            if saved.snapshot_id.is_empty() {
                let why = format!("node {} has saved no snapshot", self.run.hostname);
                return Err(VolumeError::Refused(why).into());
            }

            backup.id = saved.snapshot_id;
            backup.size_bytes = saved.total_bytes;
            backup.files = saved.files;
            backup.shrunk_from_bytes = shrunk_from(&previous, &backup).unwrap_or(0);
            self.save_receipt(&backup, attempt).await?;
            self.set(|run| {
                run.upload_millis = run.upload_millis.saturating_add(millis);
                run.volumes[index].backup = Some(backup);
            })
            .await?;
        }

        let record_all = |tx: &mut Tx, run: &mut BackupRun| {
            let pause_millis = if run.mode() == Mode::Pause { run.downtime_millis } else { 0 };
            let mut backups = run.volumes.iter().filter_map(|volume| volume.backup.clone());
            backups.try_for_each(|backup| record(tx, backup, pause_millis))
        };
        Ok(self.write(record_all).await?)
    }

    pub(crate) async fn save_state(&mut self) -> Result<()> {
        if self.run.swarm_backup.is_none() {
            self.upload_state().await?;
        }
        self.backups.survey().await.map(drop)
    }

    async fn upload_state(&mut self) -> Result<()> {
        self.set(|run| enter(run, Phase::Uploading)).await?;
        let attempt = self.new_id();
        let access = self.backups.access()?;
        let drafted = |tx: &mut Tx| draft(tx, &self.run, self.writer, tx.now().seconds);
        let mut backup = self.store().update(drafted).await?;
        // First, so that the state names their snapshot. It is saved even if they cannot be.
        let host = catalog::host(&backup.swarm);
        let images = match &self.backups.images {
            Some(images) => images.back_up(access.clone(), &host).await,
            None => Ok(None),
        };
        let file = self.backups.state.seal(&access.password).await?;
        backup.size_bytes = file.len() as u64;
        backup.files = 1;
        let mut tags = catalog::tags(&backup, attempt);
        tags.extend(images.as_ref().ok().cloned().flatten());
        backup.id = self.backups.repositories.save(access, &host, &tags, SWARM_FILE, file).await?;
        self.save_receipt(&backup, attempt).await?;
        if let Err(error) = images {
            return refuse(format!("the state was saved, but not the images: {error}"));
        }
        self.write(|tx, run| {
            run.swarm_backup = Some(backup.clone());
            record(tx, backup, 0)
        })
        .await
    }

    /// Returns the last backup of the same volume and kind, or an empty `Backup` if there is none.
    async fn previous(&self, backup: &Backup) -> Result<Backup> {
        // A damaged status is replaced by one with a failure and without a backup.
        let status = readable_status(&self.store().view(), backup);
        let swarms = lineage(&self.store().view())?;
        match status.map(|status| (status.last, status.failures)) {
            Some((Some(last), _)) if last.kind == backup.kind => return Ok(last),
            // The state of a restored swarm may be older than the first backup of the data.
            Some((None, 0)) if swarms.len() == 1 => return Ok(Backup::default()),
            _ => {}
        }

        let catalog = self.backups.catalog().await?;
        let view = self.store().view();
        let stack = sources::stack(&view, &backup.service_name);
        let mut earlier = catalog.of_lineage(&swarms);
        let last =
            earlier.find(|old| series(old) == series(backup) && catalog.is_of_stack(old, stack));
        // Only its size counts. It may be of other data, so restic must not skip files by it.
        let Backup { size_bytes, shrunk_from_bytes, .. } = last.cloned().unwrap_or_default();
        Ok(Backup { kind: backup.kind, size_bytes, shrunk_from_bytes, ..Default::default() })
    }

    async fn save_receipt(&self, backup: &Backup, attempt: u64) -> Result<()> {
        let host = catalog::host(&backup.swarm);
        let mut tags = catalog::receipt_tags(backup, attempt);
        tags.extend(catalog::stack_tag(sources::stack(&self.store().view(), &backup.service_name)));
        let text = Bytes::from(format!("The snapshot {} is a complete backup.\n", backup.id));
        let name = catalog::receipt_file(backup);
        self.backups.repositories.save(self.backups.access()?, &host, &tags, &name, text).await?;
        Ok(())
    }
}

/// Returns the snapshot whose unchanged files restic need not read, or an empty text.
fn parent_id(previous: &Backup, new: &Backup) -> String {
    let [before, now] = [previous, new].map(|backup| backup.created_at / FULL_READ_SECONDS);
    let is_usable = before == now && previous.worker_id == new.worker_id;
    if is_usable { previous.id.clone() } else { String::new() }
}

/// Describes the backups of the data as it was at this time.
pub fn begin_upload(tx: &mut Tx, run: &mut BackupRun, writer: u32, created_at: i64) -> Result<()> {
    let draft = draft(tx, run, writer, created_at)?;
    let has_dump = run.mode() == Mode::Command;
    for (index, volume) in run.volumes.iter_mut().enumerate() {
        let mut backup = Backup { volume: volume.name.clone(), slot: volume.slot, ..draft.clone() };
        if has_dump && index == 0 {
            backup.set_kind(backup::Kind::Dump);
            backup.is_incomplete = !run.missing.is_empty();
        }
        volume.backup = Some(backup);
    }
    enter(run, Phase::Uploading);
    Ok(())
}

/// Counts the run as one of this swarm, and returns what all its backups have in common.
fn draft(tx: &mut Tx, run: &BackupRun, writer: u32, created_at: i64) -> Result<Backup> {
    let kind = if run.kind() == Kind::Swarm { backup::Kind::Swarm } else { backup::Kind::Files };
    let swarm = swarm_name(tx)?;
    Ok(Backup {
        kind: kind.into(),
        history: writers::count_run(tx, &swarm, writer)?,
        parts: run.volumes.len().max(1).try_into().unwrap_or(u32::MAX),
        is_partial: !run.left_out.is_empty(),
        swarm,
        number: run.number,
        service_name: run.service_name.clone(),
        hostname: run.hostname.clone(),
        created_at,
        ..Default::default()
    })
}

fn readable_status(tables: &Tables, backup: &Backup) -> Option<BackupStatus> {
    let kind = if backup.kind() == backup::Kind::Swarm { Kind::Swarm } else { Kind::Volumes };
    get_readable(tables, &status_key(kind, &backup.volume, backup.slot))
}

fn record(tx: &mut Tx, backup: Backup, pause_millis: u64) -> Result<()> {
    let Some(status) = readable_status(tx, &backup) else { return Ok(()) };
    // Only the repository needs the whole history.
    let history = Vec::from_iter(backup.history.last().copied());
    Ok(save(
        tx,
        &BackupStatus { last: Some(Backup { history, ..backup }), pause_millis, ..status },
    )?)
}
