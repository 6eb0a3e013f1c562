//! Backs up the data of one task or data group. Each phase is stored, so a new leader continues it.
//!
//! 1. `Waiting`: check the identity of the data, and that the repository accepts writes.
//! 2. `Copying`: copy the data with a short stop or pause, or run the dump. The mode `files` skips
//!    this.
//! 3. `Uploading`: the node runs restic for each part, and the leader saves a receipt for it.
//!
//! A run counts only when all its parts have receipts. Otherwise it is never restored, and a later
//! cleanup deletes it. Tasks are stopped only in step 2. For the swarm's state, the leader itself
//! runs step 3, the images first.

use bytes::Bytes;
use skep_access::entry;
use skep_objects::{data_names::is_volume, labels, volumes::mounts_path};
use skep_placement::{
    pinned_data::{is_unconfirmed, mark},
    pins,
};
use skep_proto::{
    prost_types,
    skep::{
        Backup, BackupRun, BackupStatus, DataMark, ResticCommand, VolumeCommand, backup,
        backup_run::{Kind, Mode, Phase},
        pinned_data::State,
        volume_command::Action,
        volume_operation,
    },
};
use skep_records::{backups::status_key, get_readable, save};
use skep_restic::catalog::{self, SWARM_FILE, series};
use skep_store::{Tables, Tx};
use skep_volumes::{
    Checked, Result, VolumeError, check_window, create_operation, new_operation, pins::check_idle,
    refuse, refuse_if_wrong, users,
};
use tokio::time::Instant;

use crate::{
    retention::shrunk_from,
    sources, swarm_name,
    worker::{Runner, enter},
    writers,
};

/// The period in which all files are read in full once. restic skips a file by its timestamps,
/// which a write through a memory mapping does not always update.
const FULL_READ_SECONDS: i64 = 28 * 24 * 3600;

impl Runner {
    pub(crate) async fn save_volumes(&mut self) -> Result<()> {
        let is_copying = self.run.phase() == Phase::Copying;
        // These copies are one command to the node, which has ended with the last attempt.
        let is_cut = is_copying && matches!(self.run.mode(), Mode::Command | Mode::Pause);
        if self.run.phase() == Phase::Waiting || is_cut {
            self.begin_backup().await?;
        } else if !is_copying {
            // If the node is only away, it still has the copy.
            self.probe().await?;
        }
        if self.run.phase() == Phase::Copying {
            self.copy().await?;
        }
        let uploaded = self.upload().await;
        if matches!(uploaded, Err(VolumeError::Interrupted(_) | VolumeError::OutcomeUnknown(_))) {
            self.set(|run| enter(run, Phase::Waiting)).await?;
        }
        uploaded
    }

    /// Enters the first phase of the mode, if the data is right and the repository accepts writes.
    async fn begin_backup(&mut self) -> Result<()> {
        check_window(self.run.start_before, self.backups.now())?;
        for name in self.run.names() {
            self.confirmed_mark(&name).await?;
            check_idle(&self.store().view(), &name)
                .map_err(|error| VolumeError::Interrupted(error.to_string()))?;
        }

        self.probe().await?;
        if matches!(self.run.mode(), Mode::Stop | Mode::Pause) {
            self.leave_out_oversized().await?;
        }

        let transfer_id = self.new_id();
        let writer = self.writer;
        match self.run.mode() {
            Mode::Files => {
                self.begin(|tx, run| begin_upload(tx, run, writer, tx.now().seconds)).await
            }
            Mode::Stop => self.begin_snapshot().await,
            Mode::Command | Mode::Pause => {
                if self.run.mode() == Mode::Command {
                    self.dump_target()?;
                } else {
                    check_stopped_stacks(&self.store().view(), &self.run)?;
                }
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
        let kind = volume_operation::Kind::Snapshot;
        let run = &self.run;
        let mut operation = new_operation(&self.store().view(), kind, run.names(), &run.node_id);
        check_stopped_stacks(&self.store().view(), run)?;
        operation.is_for_backup = true;
        operation.start_before = run.start_before;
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
        let writer = self.writer;
        if self.run.mode() == Mode::Command {
            let began = self.backups.now();
            self.dump().await?;
            return self.write(|tx, run| begin_upload(tx, run, writer, began)).await;
        }
        if self.run.mode() == Mode::Pause {
            return self.copy_paused().await;
        }
        let operation = self.until_operation_ends().await?;
        match operation.phase() {
            volume_operation::Phase::Done => {}
            volume_operation::Phase::Cancelled => return Err(VolumeError::Cancelled),
            _ => return refuse(operation.message),
        }
        self.write(|tx, run| {
            run.transfer_id = operation.transfer_id;
            begin_upload(tx, run, writer, operation.stopped_at.unwrap_or_default().seconds)
        })
        .await
    }

    /// Tells the node to copy the volumes while their tasks are paused. The node pauses and resumes
    /// the tasks by itself, so a leader failure cannot leave them paused.
    async fn copy_paused(&mut self) -> Result<()> {
        let (writer, began, names) = (self.writer, self.backups.now(), self.run.names());
        let command = VolumeCommand {
            volume_names: names.clone(),
            pause_limit_millis: self
                .run
                .max_downtime_seconds
                .max(1)
                .unsigned_abs()
                .saturating_mul(1000),
            ..VolumeCommand::new(Action::CopyPaused, &names[0], self.run.transfer_id)
        };
        let copied = self.transfer(command).await?;
        // A volume may have been removed and created again during the copy.
        for name in &names {
            self.confirmed_mark(name).await?;
        }
        self.write(|tx, run| {
            run.downtime_millis = copied.pause_millis;
            begin_upload(tx, run, writer, began)
        })
        .await
    }

    async fn upload(&mut self) -> Result<()> {
        self.await_cleanup().await;

        for index in 0..self.run.volumes.len() {
            let mut backup = self.run.volumes[index].backup.clone().unwrap_or_default();
            if !backup.id.is_empty() {
                continue;
            }

            let attempt = self.new_id();
            let previous = self.previous(&backup).await?;
            let save = ResticCommand {
                host: catalog::host(&backup.swarm),
                tags: catalog::tags(&backup, attempt),
                snapshot_id: parent_id(&previous, &backup),
                ..Default::default()
            };
            let mut command = self.command(Action::Save, &backup.volume, save).await?;

            // If no copy was made, restic reads the live volume, whose data mark must match.
            let has_copy = matches!(self.run.mode(), Mode::Stop | Mode::Pause);
            if !has_copy && backup.kind() == backup::Kind::Files {
                command.transfer_id = 0;
                command.expected_mark = self.confirmed_mark(&backup.volume).await?;
            }

            let began = Instant::now();
            let saved = self.transfer(command).await?;
            let millis = u64::try_from(began.elapsed().as_millis()).unwrap_or(0);
            if saved.snapshot_id.is_empty() {
                return refuse(format!("node {} has saved no snapshot", self.run.hostname));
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

        self.write(|tx, run| {
            let pause_millis = if run.mode() == Mode::Pause { run.downtime_millis } else { 0 };
            let mut backups = run.volumes.iter().filter_map(|volume| volume.backup.clone());
            backups.try_for_each(|backup| record(tx, backup, pause_millis))
        })
        .await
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
        match status.map(|status| (status.last, status.failures)) {
            Some((Some(last), _)) if last.kind == backup.kind => return Ok(last),
            Some((None, 0)) => return Ok(Backup::default()),
            _ => {}
        }

        let catalog = self.backups.catalog().await?;
        let view = self.store().view();
        let stack = sources::stack(&view, &backup.service_name);
        let mut earlier = catalog.of_lineage(std::slice::from_ref(&backup.swarm));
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

    /// Asks the node whether the volume has its pinned data. A dump also works with a volume that
    /// can have no mark. A host path has none.
    async fn confirmed_mark(&self, name: &str) -> Result<Option<DataMark>> {
        if !is_volume(name) {
            return Ok(None);
        }
        let volumes = &self.backups.volumes;
        let BackupRun { node_id, hostname, .. } = &self.run;
        let checked = volumes.check_data(name, node_id).await?;
        refuse_if_wrong(&self.store().view(), name, node_id)?;
        let Some(pin) = pins::get(&self.store().view(), name, node_id)? else {
            // An unreadable pin may be the reason.
            pins::of_volume(&self.store().view(), name)?;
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
            None if self.run.mode() == Mode::Command && self.run.volumes[0].name == name => {
                Ok(None)
            }
            None => {
                // The node's error says why the volume has no mark.
                volumes.identify(node_id, name).await?;
                refuse(format!("volume {name} does not exist on {hostname} yet"))
            }
        }
    }
}

/// Returns the snapshot whose unchanged files restic need not read, or an empty text.
fn parent_id(previous: &Backup, new: &Backup) -> String {
    let [before, now] = [previous, new].map(|backup| backup.created_at / FULL_READ_SECONDS);
    if before == now { previous.id.clone() } else { String::new() }
}

/// Checks that a backup that a deployer may have set up stops no other stack. A deployer who may
/// mount a host path must not stop the other stacks that mount it.
fn check_stopped_stacks(tables: &Tables, run: &BackupRun) -> Result<()> {
    let names = run.names();
    let users = users::of_volumes(tables, &names, &run.node_id);
    let may_be_of_deployer = users
        .iter()
        .any(|user| user.name() == run.service_name && entry::stays_in_stack(tables, &user.task));
    let has_outsider = users.iter().any(|user| {
        labels::stack(&user.service) != Some(&run.stack)
            && names.iter().any(|name| mounts_path(&user.task, name))
    });
    if may_be_of_deployer && has_outsider {
        return Err(VolumeError::Denied(format!(
            "a service outside of stack {} mounts one of its host paths, and would be stopped; \
             leave that path out with skep.volume-backup.only, or use files instead of stop",
            run.stack
        )));
    }
    Ok(())
}

/// Describes the backups of the data as it was at this time.
fn begin_upload(tx: &mut Tx, run: &mut BackupRun, writer: u32, created_at: i64) -> Result<()> {
    let draft = draft(tx, run, writer, created_at)?;
    let has_dump = run.mode() == Mode::Command;
    for (index, volume) in run.volumes.iter_mut().enumerate() {
        let mut backup = Backup { volume: volume.name.clone(), slot: volume.slot, ..draft.clone() };
        if has_dump && index == 0 {
            backup.set_kind(backup::Kind::Dump);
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
