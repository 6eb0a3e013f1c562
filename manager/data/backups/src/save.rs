//! Backs up the data of one task or data group. Each phase is stored, so a new leader continues it.
//!
//! 1. `Waiting`: check the identity of the data, and that the repository accepts writes.
//! 2. `Copying`: copy the data with a short stop or pause, or run the dump. The mode `files` skips
//!    this.
//! 3. `Uploading`: `upload` saves each part with a receipt.
//!
//! A part that fails in any phase is left out, and the run continues with the others.
//!
//! A run counts only when all its parts have receipts. Otherwise it is never restored, and a later
//! cleanup deletes it. Tasks are stopped only in step 2.

use skep_access::entry;
use skep_objects::{backups::data_names::is_volume, labels, volumes::mounts_path};
use skep_placement::{
    pinned_data::{is_unconfirmed, mark},
    pins,
};
use skep_proto::{
    prost_types,
    skep::{
        BackupFailure, BackupRun, DataMark, ResticProgress, VolumeCommand, VolumeOperation,
        backup_run::{Mode, Phase},
        pinned_data::State,
        volume_command::Action,
        volume_operation,
    },
    swarmkit::Node,
};
use skep_store::{Tables, Tx};
use skep_volumes::{
    Checked, Result, VolumeError, check_window, create_operation, new_operation,
    pins::check_idle_for_run, refuse, refuse_if_wrong, runner::Steps as _, users,
};

use crate::{
    left_out::{StepError, StepResult, leave_out, of_part},
    upload::begin_upload,
    worker::{Runner, enter},
};

impl Runner {
    pub(crate) async fn save_volumes(&mut self) -> Result<()> {
        loop {
            let Err(StepError { error, part }) = self.save_parts().await else { return Ok(()) };
            match part.filter(|name| self.run.volumes.len() > 1 && self.run.concerns(name)) {
                Some(name) => self.continue_without(&name, &error).await?,
                None => return Err(error),
            }
        }
    }

    /// Leaves a part out. The others begin again, but keep a copy that is complete.
    async fn continue_without(&mut self, name: &str, error: &VolumeError) -> Result<()> {
        // The upload of any part fails while the repository is away.
        if self.run.phase() == Phase::Uploading {
            self.probe().await?;
        }
        let writer = self.writer;
        self.interruptions.reset();
        self.write(|tx, run| {
            leave_out(run, name, error.to_string());
            let drafted =
                run.volumes[0].backup.as_ref().filter(|_| run.phase() == Phase::Uploading);
            // The receipts so far count the part, so the upload begins again under a new stamp.
            if let Some(created_at) = drafted.map(|backup| backup.created_at) {
                return begin_upload(tx, run, writer, created_at);
            }
            run.attempts = 0;
            enter(run, Phase::Waiting);
            Ok(())
        })
        .await
    }

    async fn save_parts(&mut self) -> StepResult {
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
        if let Err(StepError {
            error: VolumeError::Interrupted(_) | VolumeError::OutcomeUnknown(_),
            ..
        }) = uploaded
        {
            self.set(|run| enter(run, Phase::Waiting)).await?;
        }
        uploaded
    }

    /// Enters the first phase of the mode, if the data is right and the repository accepts writes.
    async fn begin_backup(&mut self) -> StepResult {
        check_window(self.run.start_before, self.backups.now())?;
        // A run whose pin cannot be read has no node, and fails with that error below.
        let node_id = &self.run.node_id;
        if !node_id.is_empty() && self.store().view().get_text::<Node>(node_id).is_none() {
            let why = "the node with its data was removed; run 'skep volume restore --all'";
            return Err(VolumeError::Refused(why.into()).into());
        }
        for name in self.run.names() {
            self.confirmed_mark(&name).await.map_err(of_part(&name))?;
            check_idle_for_run(&self.store().view(), &name)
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
                let upload =
                    |tx: &mut Tx, run: &mut _| begin_upload(tx, run, writer, tx.now().seconds);
                return Ok(self.begin(upload).await?);
            }
            Mode::Stop => return self.begin_snapshot().await,
            Mode::Command => self.check_dump_target()?,
            Mode::Pause => check_stopped_stacks(&self.store().view(), &self.run)?,
        }
        let copy = |_: &mut Tx, run: &mut BackupRun| {
            run.transfer_id = transfer_id;
            enter(run, Phase::Copying);
            Ok(())
        };
        Ok(self.begin(copy).await?)
    }

    /// Checks that a task can run the dump. If none starts in time, only the dump fails.
    fn check_dump_target(&mut self) -> StepResult {
        let error = match self.dump_target() {
            Ok(_) => return Ok(()),
            Err(VolumeError::Interrupted(why)) if !self.interruptions.may_retry() => {
                VolumeError::Refused(why)
            }
            Err(error) => error,
        };
        Err(of_part(&self.run.volumes[0].name)(error))
    }

    async fn begin_snapshot(&mut self) -> StepResult {
        check_stopped_stacks(&self.store().view(), &self.run)?;
        let mut operation = self.snapshot_of(self.run.names());
        if let Err(error) = self.backups.volumes.check(&mut operation).await {
            return Err(self.attribute_refusal(error).await);
        }
        let copy = |tx: &mut Tx, run: &mut BackupRun| {
            create_operation(tx, &mut operation)?;
            run.operation_number = operation.number;
            run.stopped_service_names = operation.service_names;
            enter(run, Phase::Copying);
            Ok(())
        };
        Ok(self.begin(copy).await?)
    }

    fn snapshot_of(&self, names: Vec<String>) -> VolumeOperation {
        let (kind, run) = (volume_operation::Kind::Snapshot, &self.run);
        let seconds = run.max_downtime_seconds.max(1);
        VolumeOperation {
            is_for_backup: true,
            start_before: run.start_before,
            max_downtime: Some(prost_types::Duration { seconds, nanos: 0 }),
            ..new_operation(&self.store().view(), kind, names, &run.node_id)
        }
    }

    /// Finds a part whose snapshot is refused also without the others, while another one's is not.
    async fn attribute_refusal(&self, error: VolumeError) -> StepError {
        let (mut refused, mut has_good_part) = (None, false);
        for name in self.run.names() {
            match self.backups.volumes.check(&mut self.snapshot_of(vec![name.clone()])).await {
                Ok(()) => has_good_part = true,
                Err(error) => refused = refused.or(Some(of_part(&name)(error))),
            }
        }
        refused.filter(|_| has_good_part).unwrap_or(error.into())
    }

    /// Puts the data into temporary volumes.
    async fn copy(&mut self) -> StepResult {
        let writer = self.writer;
        if self.run.mode() == Mode::Command {
            let (began, name) = (self.backups.now(), self.run.volumes[0].name.clone());
            self.dump().await.map_err(of_part(&name))?;
            return Ok(self.write(|tx, run| begin_upload(tx, run, writer, began)).await?);
        }
        if self.run.mode() == Mode::Pause {
            return self.copy_paused().await;
        }

        let operation = self.until_operation_ends().await?;
        if !operation.killed_service_names.is_empty() {
            self.set(|run| run.killed_service_names = operation.killed_service_names).await?;
            let error = VolumeError::Backup(BackupFailure::Killed, operation.message);
            return Err(self.for_deployers(error).into());
        }
        match operation.phase() {
            volume_operation::Phase::Done => {}
            volume_operation::Phase::Cancelled => return Err(VolumeError::Cancelled.into()),
            _ => return refuse(operation.message).map_err(of_part(&operation.failed_name)),
        }
        let upload = |tx: &mut Tx, run: &mut BackupRun| {
            run.transfer_id = operation.transfer_id;
            begin_upload(tx, run, writer, operation.stopped_at.unwrap_or_default().seconds)
        };
        Ok(self.write(upload).await?)
    }

    /// Tells the node to copy the volumes while their tasks are paused. The node pauses and resumes
    /// the tasks by itself, so a leader failure cannot leave them paused.
    async fn copy_paused(&mut self) -> StepResult {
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
        let mut copied = ResticProgress::default();
        let result = self.follow(command, &mut copied).await;
        result.map_err(of_part(&copied.failed_name))?;
        // A volume may have been removed and created again during the copy.
        for name in &names {
            self.confirmed_mark(name).await.map_err(of_part(name))?;
        }
        let upload = |tx: &mut Tx, run: &mut BackupRun| {
            run.downtime_millis = copied.pause_millis;
            begin_upload(tx, run, writer, began)
        };
        Ok(self.write(upload).await?)
    }

    /// Asks the node whether the volume has its pinned data. A dump also works with a volume that
    /// can have no mark. A host path has none.
    pub(crate) async fn confirmed_mark(&self, name: &str) -> Result<Option<DataMark>> {
        if !is_volume(name) {
            return self.check_bound_volumes(name).await.map(|()| None);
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
