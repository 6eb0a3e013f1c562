//! The steps of a backup. Its snapshot counts only when the receipt is saved.

use bytes::Bytes;
use skep_objects::pinned_data::{is_unconfirmed, mark};
use skep_proto::{
    prost_types,
    skep::{
        Backup, BackupRun, BackupStatus, DataMark, ResticCommand, backup,
        backup_run::{Kind, Mode, Phase},
        pinned_data::State,
        volume_command::Action,
        volume_operation,
    },
};
use skep_resources::{backups::status_key, get, save, volumes::pin};
use skep_restic::catalog::{self, SWARM_FILE};
use skep_store::{Tables, Tx};
use skep_volumes::{
    Checked, Result, VolumeError, create_operation, new_operation, pins::check_idle, refuse,
    refuse_if_wrong,
};
use tokio::time::Instant;

use crate::{
    retention::has_shrunk,
    sources, swarm_name,
    worker::{Runner, enter},
};

impl Runner {
    pub(crate) async fn save_volumes(&mut self) -> Result<()> {
        let is_copying = self.run.phase() == Phase::Copying;
        if self.run.phase() == Phase::Waiting || is_copying && self.run.mode() == Mode::Command {
            self.begin_backup().await?;
        } else if !is_copying {
            // If the node is only away, it still has the copy.
            self.probe().await?;
        }
        if self.run.phase() == Phase::Copying {
            self.copy().await?;
        }
        let uploaded = self.upload().await;
        if matches!(uploaded, Err(VolumeError::Interrupted(_))) {
            self.set(|run| enter(run, Phase::Waiting)).await?;
        }
        uploaded
    }

    /// Nothing is stopped unless the data is right, and the repository takes writes.
    async fn begin_backup(&mut self) -> Result<()> {
        for name in self.run.names() {
            self.confirmed_mark(&name).await?;
            check_idle(&self.store().view(), &name)
                .map_err(|error| VolumeError::Interrupted(error.to_string()))?;
        }
        self.probe().await?;
        let transfer_id = self.new_id();
        match self.run.mode() {
            Mode::Files => self.begin(|tx, run| begin_upload(tx, run, tx.now().seconds)).await,
            Mode::Stop => self.begin_snapshot().await,
            Mode::Command => {
                self.dump_target()?;
                self.begin(|_, run| {
                    run.transfer_id = transfer_id;
                    enter(run, Phase::Copying);
                    Ok(())
                })
                .await
            }
        }
    }

    async fn begin_snapshot(&mut self) -> Result<()> {
        let (kind, run) = (volume_operation::Kind::Snapshot, &self.run);
        let mut operation = new_operation(&self.store().view(), kind, run.names(), &run.node_id);
        operation.is_for_backup = true;
        operation.max_downtime =
            Some(prost_types::Duration { seconds: run.max_downtime_seconds.max(1), nanos: 0 });
        self.backups.volumes.check(&mut operation).await?;
        self.begin(|tx, run| {
            create_operation(tx, &mut operation)?;
            run.operation_number = operation.number;
            run.stopped_service_names = operation.service_names;
            enter(run, Phase::Copying);
            Ok(())
        })
        .await
    }

    /// Puts the data into temporary volumes.
    async fn copy(&mut self) -> Result<()> {
        if self.run.mode() == Mode::Command {
            let began = self.backups.now();
            self.dump().await?;
            return self.write(|tx, run| begin_upload(tx, run, began)).await;
        }
        let operation = self.until_operation_ends().await?;
        match operation.phase() {
            volume_operation::Phase::Done => {}
            volume_operation::Phase::Cancelled => return Err(VolumeError::Cancelled),
            _ => return refuse(operation.message),
        }
        self.write(|tx, run| {
            run.transfer_id = operation.transfer_id;
            begin_upload(tx, run, operation.stopped_at.unwrap_or_default().seconds)
        })
        .await
    }

    async fn upload(&mut self) -> Result<()> {
        for index in 0..self.run.volumes.len() {
            let mut backup = self.run.volumes[index].backup.clone().unwrap_or_default();
            if !backup.id.is_empty() {
                continue;
            }
            let (attempt, previous) = (self.new_id(), previous(&self.store().view(), &backup));
            let save = ResticCommand {
                host: catalog::host(&backup.swarm),
                tags: catalog::tags(&backup, attempt),
                snapshot_id: previous.id.clone(),
                previous_at: previous.created_at,
                ..Default::default()
            };
            let mut command = self.command(Action::Save, &backup.volume, save).await?;
            if self.run.mode() == Mode::Files {
                command.expected_mark = self.confirmed_mark(&backup.volume).await?;
            }
            let began = Instant::now();
            let saved = self.transfer(command).await?;
            let millis = u64::try_from(began.elapsed().as_millis()).unwrap_or(0);
            if saved.snapshot_id.is_empty() {
                return refuse(format!("node {} has saved no snapshot", self.run.hostname));
            }
            (backup.id, backup.size_bytes, backup.files) =
                (saved.snapshot_id, saved.total_bytes, saved.files);
            let backup = self.confirm(backup, attempt).await?;
            self.write(|tx, run| {
                run.upload_millis = run.upload_millis.saturating_add(millis);
                run.volumes[index].backup = Some(backup.clone());
                record(tx, backup)
            })
            .await?;
        }
        Ok(())
    }

    pub(crate) async fn save_state(&mut self) -> Result<()> {
        if self.run.swarm_backup.is_some() {
            return Ok(());
        }
        self.set(|run| enter(run, Phase::Uploading)).await?;
        let (attempt, access) = (self.new_id(), self.backups.access()?);
        let mut backup = draft(&self.store().view(), &self.run, self.backups.now())?;
        // First, so that the state names their snapshot. It is saved even if they cannot be.
        let host = catalog::host(&backup.swarm);
        let images = match &self.backups.images {
            Some(images) => images.back_up(access.clone(), &host).await,
            None => Ok(None),
        };
        let file = self.backups.state.seal(&access.password).await?;
        (backup.size_bytes, backup.files) = (file.len() as u64, 1);
        let mut tags = catalog::tags(&backup, attempt);
        tags.extend(images.as_ref().ok().cloned().flatten());
        backup.id = self.backups.repositories.save(access, &host, &tags, SWARM_FILE, file).await?;
        let backup = self.confirm(backup, attempt).await?;
        if let Err(error) = images {
            return refuse(format!("the state was saved, but not the images: {error}"));
        }
        self.write(|tx, run| {
            run.swarm_backup = Some(backup.clone());
            record(tx, backup)
        })
        .await
    }

    /// Saves the receipt.
    async fn confirm(&self, mut backup: Backup, attempt: u64) -> Result<Backup> {
        let previous = previous(&self.store().view(), &backup);
        // The size of the state follows the number of tasks.
        if backup.kind() != backup::Kind::Swarm && has_shrunk(&previous, &backup) {
            backup.shrunk_from_bytes = previous.size_bytes;
        }
        let (host, mut tags) =
            (catalog::host(&backup.swarm), catalog::receipt_tags(&backup, attempt));
        tags.extend(catalog::stack_tag(sources::stack(&self.store().view(), &backup.service_name)));
        let text = Bytes::from(format!("The snapshot {} is a complete backup.\n", backup.id));
        // restic's own retention groups by the name.
        let name = format!("receipt-{}", backup.volume);
        self.backups.repositories.save(self.backups.access()?, &host, &tags, &name, text).await?;
        Ok(backup)
    }

    /// Asks the node whether the volume has its pinned data. A dump also works with a volume that
    /// can have no mark.
    async fn confirmed_mark(&self, name: &str) -> Result<Option<DataMark>> {
        let (volumes, BackupRun { node_id, hostname, .. }) = (&self.backups.volumes, &self.run);
        let checked = volumes.check_data(name, node_id).await?;
        refuse_if_wrong(&self.store().view(), name, node_id)?;
        let Some(pin) = pin(&self.store().view(), name, node_id)? else {
            return refuse(format!(
                "volume {name} is not pinned on {hostname}; make its service sticky, or run 'skep volume pin {name}'"
            ));
        };
        if checked == Checked::NoAnswer || is_unconfirmed(&pin) {
            return Err(VolumeError::Interrupted(format!(
                "node {hostname} has not identified the data of volume {name}; check that skepd runs there"
            )));
        }
        match pin.data.filter(|data| data.state() == State::Matching) {
            Some(data) => Ok(Some(mark(&data))),
            None if self.run.mode() == Mode::Command => Ok(None),
            None => {
                // The node's error says why the volume has no mark.
                volumes.identify(node_id, name).await?;
                refuse(format!("volume {name} does not exist on {hostname} yet"))
            }
        }
    }
}

/// Describes the backups of the data as it was at this time.
fn begin_upload(tx: &mut Tx, run: &mut BackupRun, created_at: i64) -> Result<()> {
    let draft = draft(tx, run, created_at)?;
    for volume in &mut run.volumes {
        volume.backup =
            Some(Backup { volume: volume.name.clone(), slot: volume.slot, ..draft.clone() });
    }
    enter(run, Phase::Uploading);
    Ok(())
}

fn draft(tables: &Tables, run: &BackupRun, created_at: i64) -> Result<Backup> {
    let kind = match (run.kind(), run.mode()) {
        (Kind::Swarm, _) => backup::Kind::Swarm,
        (_, Mode::Command) => backup::Kind::Dump,
        _ => backup::Kind::Files,
    };
    Ok(Backup {
        kind: kind.into(),
        swarm: swarm_name(tables)?,
        number: run.number,
        service_name: run.service_name.clone(),
        hostname: run.hostname.clone(),
        created_at,
        ..Default::default()
    })
}

fn status_of(tables: &Tables, backup: &Backup) -> Option<BackupStatus> {
    let kind = if backup.kind() == backup::Kind::Swarm { Kind::Swarm } else { Kind::Volumes };
    get(tables, &status_key(kind, &backup.volume, backup.slot)).ok()?
}

/// The last backup of the same kind, or an empty one.
fn previous(tables: &Tables, backup: &Backup) -> Backup {
    let last = status_of(tables, backup).and_then(|status| status.last);
    last.filter(|last| last.kind == backup.kind).unwrap_or_default()
}

fn record(tx: &mut Tx, backup: Backup) -> Result<()> {
    let Some(status) = status_of(tx, &backup) else { return Ok(()) };
    Ok(save(tx, &BackupStatus { last: Some(backup), ..status })?)
}
