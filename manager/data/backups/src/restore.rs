//! Restores volumes and host paths on one node. Each phase is stored, so a new leader continues it.
//!
//! 1. `Waiting`: check that the node takes commands, and that no operation uses the volumes.
//! 2. `Downloading`: the node fetches each backup into a temporary volume. It loads a dump there.
//!    For a worker, the leader first copies the backups of other machines to its repository.
//! 3. `Replacing`: an import stops the tasks, replaces the data, and starts them again. The pins of
//!    a lost node move in the transaction that creates this import.
//!
//! Nothing changes before step 3. If the node loses the download, the run returns to step 1.

use skep_diagnosis::finding::shortened;
use skep_objects::{
    backups::data_names,
    node::is_down_or_removed,
    task::{id, is_alive, is_on_worker},
};
use skep_placement::{copies, paths, pinned_data::in_state, pins, update_waiting_tasks};
use skep_proto::skep::{
    BackupRun, ResticCommand, VolumeOperation, VolumePin, backup,
    backup_run::Phase,
    pinned_data::State,
    volume_command::Action,
    volume_operation::{self, Kind},
};
use skep_store::{Tables, Tx};
use skep_volumes::{
    Result, VolumeError, create_operation, new_operation, pins::check_idle_for_run, refuse,
    replace_tasks, runner::Steps as _, set_data, tasks_on, with_companions,
};

use crate::{
    load,
    worker::{Runner, enter},
};

impl Runner {
    pub(crate) async fn restore(&mut self) -> Result<()> {
        if self.run.phase() != Phase::Replacing {
            self.download().await?;
            self.begin_import().await?;
        }
        let operation = self.until_operation_ends().await?;
        match operation.phase() {
            volume_operation::Phase::Done => Ok(()),
            volume_operation::Phase::Cancelled => Err(VolumeError::Cancelled),
            // A restart of the node's daemon has lost the download.
            _ if operation.stopped_at.is_some() && !operation.is_committed => {
                self.set(|run| enter(run, Phase::Waiting)).await?;
                Err(VolumeError::Interrupted(operation.message))
            }
            _ => refuse(operation.message),
        }
    }

    async fn download(&mut self) -> Result<()> {
        for name in self.run.names() {
            // A new transfer would end that of a running operation.
            check_idle_for_run(&self.store().view(), &name)?;
        }
        // Unlike a probe, this works while the repository is full or locked.
        self.backups.volumes.check_node(&self.run.node_id)?;
        for name in self.run.names() {
            self.check_bound_volumes(&name).await?;
        }
        let transfer_id = self.new_id();
        self.begin(|_, run| {
            run.transfer_id = transfer_id;
            run.warnings.clear();
            enter(run, Phase::Downloading);
            Ok(())
        })
        .await?;
        for volume in self.run.volumes.clone() {
            let mut backup = volume.backup.unwrap_or_default();
            let worker_id = self.make_readable(std::slice::from_mut(&mut backup)).await?;
            self.set(|run| (run.done_bytes, run.total_bytes) = (0, backup.size_bytes)).await?;
            if backup.kind() == backup::Kind::Dump {
                self.load(&volume.name, &backup).await?;
                continue;
            }
            let (snapshot_id, size_bytes) = (backup.id, backup.size_bytes);
            let fetch = ResticCommand { snapshot_id, size_bytes, ..Default::default() };
            let fetch = self.command(Action::Fetch, &volume.name, &worker_id, fetch).await?;
            self.transfer(fetch).await?;
        }
        Ok(())
    }

    async fn begin_import(&mut self) -> Result<()> {
        let mut operation = import_of(&self.store().view(), &self.run);
        check_stop(&operation, &self.run)?;
        let is_from_lost_node = is_from_lost_node(&self.store().view(), &self.run);
        self.backups.check_import(&mut operation, is_from_lost_node).await?;
        self.write(|tx, run| {
            if run.is_cancelled {
                return Err(VolumeError::Cancelled);
            }
            load::check_images(tx, run)?;
            // A lost node may have returned with the real data.
            let mut operation = import_of(tx, run);
            check_stop(&operation, run)?;
            if self::is_from_lost_node(tx, run) {
                take_from_lost_node(tx, run)?;
            }
            create_operation(tx, &mut operation)?;
            run.operation_number = operation.number;
            run.stopped_service_names = operation.service_names;
            enter(run, Phase::Replacing);
            Ok(())
        })
        .await
    }
}

/// Returns the node that a restore moves the volumes away from, if it moves them.
pub fn former_node(run: &BackupRun) -> Option<&str> {
    (!run.from_node_id.is_empty()).then_some(&run.from_node_id)
}

/// Whether a pin or a host path of the run is still on the node that it leaves.
fn has_pin_to_move(tables: &Tables, run: &BackupRun) -> bool {
    let is_on = |name: &str, node_id| {
        if data_names::is_volume(name) {
            pins::is_pinned_on(tables, name, node_id)
        } else {
            paths::saved::is_on(tables, name, node_id)
        }
    };
    former_node(run).is_some_and(|id| run.names().iter().any(|name| is_on(name, id)))
}

pub fn is_from_lost_node(tables: &Tables, run: &BackupRun) -> bool {
    has_pin_to_move(tables, run) && is_down_or_removed(tables, &run.from_node_id)
}

/// Builds the import operation that fills the volumes with the downloaded data. The import also
/// moves their pins, unless the pinned node is down or removed.
pub fn import_of(tables: &Tables, run: &BackupRun) -> VolumeOperation {
    let moves = has_pin_to_move(tables, run) && !is_down_or_removed(tables, &run.from_node_id);
    let node_id = if moves { &run.from_node_id } else { &run.node_id };
    VolumeOperation {
        to_node_id: run.node_id.clone(),
        to_hostname: run.hostname.clone(),
        transfer_id: run.transfer_id,
        may_replace: true,
        may_leave_data: true,
        is_for_backup: true,
        ..new_operation(tables, Kind::Import, run.names(), node_id)
    }
}

/// Refuses an import that would stop tasks, unless the request allows that.
pub fn check_stop(import: &VolumeOperation, run: &BackupRun) -> Result<()> {
    if run.may_stop || import.service_names.is_empty() {
        return Ok(());
    }
    refuse(format!(
        "volume {} is in use by {}; add --stop to restart its tasks with the data of the backup",
        import.volumes.join(", "),
        shortened(&import.service_names)
    ))
}

/// Pins the volumes on the run's node, where they await their data. So do the other volumes that
/// their tasks need. The slots with host paths go there too.
fn take_from_lost_node(tx: &mut Tx, run: &BackupRun) -> Result<()> {
    let BackupRun { from_node_id, node_id, .. } = run;
    let names = with_companions(tx, &run.names(), from_node_id);
    let tasks = tasks_on(tx, &names, from_node_id);
    let ids =
        Vec::from_iter(tasks.filter(|task| is_alive(task) && is_on_worker(task)).filter_map(id));
    for name in run.names().into_iter().filter(|name| !data_names::is_volume(name)) {
        node_id.parse().map_or(Ok(()), |to| paths::saved::relocate(tx, &name, from_node_id, to))?;
    }
    for name in &names {
        let Some(old) = pins::get(tx, name, from_node_id)? else { continue };
        if pins::get(tx, name, node_id)?.is_some() {
            return refuse(format!("volume {name} is already pinned on {}", run.hostname));
        }
        // Its data is a host path, for which the tasks wait.
        if paths::saved::is_bound_volume(tx, name, from_node_id) {
            pins::relocate(tx, &VolumePin { data: None, ..old }, node_id.parse().ok())?;
            continue;
        }
        pins::relocate(tx, &old, node_id.parse().ok())?;
        copies::record_old(tx, name, &old.node_id)?;
        if let Some(new) = pins::get(tx, name, node_id)? {
            set_data(tx, &new, in_state(&new.data.clone().unwrap_or_default(), State::Awaited))?;
        }
        copies::record(tx, name, node_id)?;
    }
    replace_tasks(tx, &ids, "a restore")?;
    Ok(update_waiting_tasks(tx, &names)?)
}
