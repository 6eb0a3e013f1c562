//! The writes of an operation. Each changes its phase, its locks and its pins together.

use skep_objects::{
    backups::data_names::is_volume,
    service::cron::is_suspended,
    task::{id, is_alive, is_of_job, is_on_worker},
    volumes::{STOP_LABEL, mounts_any, service_name},
};
use skep_placement::{copies, paths, pinned_data::raised, pins, update_waiting_tasks};
use skep_proto::{
    ids::TaskId,
    skep::{
        VolumeLock, VolumeOperation, VolumePin, backup_run,
        pinned_data::State,
        volume_operation::{Kind, Phase},
    },
    swarmkit::{Node, Service, Task, TaskState, TaskStatus},
};
use skep_records::{ReadResult as _, backups::open_runs, save, volumes::hostname};
use skep_scheduler::placement::is_active;
use skep_store::Tx;

use super::{marks, tasks_on};
use crate::{
    error::{Result, VolumeError, refuse},
    identity::set_data,
    plan::checks,
    users::{self, service_names},
};

/// Begins the copy, during which the tasks still run.
pub fn copy(_: &mut Tx, operation: &mut VolumeOperation) -> Result<()> {
    enter(operation, Phase::Copying);
    Ok(())
}

/// Locks the volumes, and has their tasks stopped.
pub fn stop(tx: &mut Tx, operation: &mut VolumeOperation) -> Result<()> {
    let users = checks::restart(tx, operation)?;
    // A task that is pending on a drained node stays so, and is not waited for.
    let takes_tasks =
        tx.get_text::<Node>(&operation.to_node_id).is_some_and(|node| is_active(node));
    let restarted =
        users.iter().filter(|user| user.should_run() && (takes_tasks || user.is_active()));
    operation.service_names = service_names(restarted);
    let tasks = tasks_on(tx, &operation.volumes, &operation.node_id);
    let tasks: Vec<&Task> = tasks.filter(|task| is_alive(task) && is_on_worker(task)).collect();
    if let Some(job) = tasks.iter().find(|task| is_of_job(task)) {
        return Err(VolumeError::Interrupted(format!("job {} has started", service_name(job))));
    }
    let ids: Vec<TaskId> = tasks.into_iter().filter_map(id).collect();
    replace_tasks(tx, &ids, &operation.purpose())?;
    lock(tx, operation, "")?;
    // A task that an interrupted attempt has killed still counts.
    if operation.stopped_at.replace(tx.now()).is_none() {
        operation.since_version = tx.version();
    }
    enter(operation, Phase::Stopping);
    Ok(())
}

/// Records that the tasks have stopped. The operation's job, if any, may now use the volumes.
pub fn stopped(tx: &mut Tx, operation: &mut VolumeOperation) -> Result<()> {
    enter(operation, Phase::Stopped);
    let job = tx.get_text::<Service>(&operation.job_id).and_then(|job| job.spec.as_ref());
    // A job that only the operator starts is a restore.
    if operation.kind() == Kind::Import || job.is_some_and(is_suspended) {
        for name in operation.volumes.iter().filter(|name| is_volume(name)) {
            pins::note_replacement(tx, name)?;
        }
    }
    if operation.kind() == Kind::Job {
        lock(tx, operation, &operation.job_id)?;
        update_waiting_tasks(tx, &operation.volumes)?;
    }
    Ok(())
}

/// Lets the tasks start again once the operation's work is done. After a move, they start on the
/// target.
pub fn start(tx: &mut Tx, operation: &mut VolumeOperation) -> Result<()> {
    if operation.changes_node() {
        // A service may have been created or changed since the stop.
        checks::pins(tx, operation)?;
        checks::restart(tx, operation)?;
        move_pins(tx, operation, &operation.node_id, &operation.to_node_id)?;
    } else if operation.kind() == Kind::Import {
        for name in &operation.volumes {
            marks::raise(tx, name, &operation.node_id, State::Accepted)?;
        }
    }
    operation.is_committed = operation.kind() == Kind::Import;
    operation.since_version = tx.version();
    unlock(tx, operation, Phase::Starting)
}

/// Makes the volumes' tasks wait for a successful restore if an import of several volumes fails
/// while committing. The volumes may then have data from different times.
pub fn await_whole_import(tx: &mut Tx, operation: &VolumeOperation) -> Result<()> {
    let is_committing = (operation.kind(), operation.phase()) == (Kind::Import, Phase::Stopped);
    if !is_committing || operation.changes_node() || operation.volumes.len() < 2 {
        return Ok(());
    }
    for name in &operation.volumes {
        if let Some(pin) = pins::get(tx, name, &operation.node_id).unreadable_as_absent() {
            // With the same generation, the node's mark would count as the right data again.
            set_data(tx, &pin, raised(pin.data.as_ref(), State::Awaited, tx.now()))?;
        }
    }
    Ok(())
}

/// Lets the tasks start, and goes to this phase.
pub fn unlock(tx: &mut Tx, operation: &mut VolumeOperation, phase: Phase) -> Result<()> {
    // While an operation waits for its turn, a lock is that of a backup or a restore.
    for name in operation.volumes.iter().filter(|_| operation.phase() != Phase::Preparing) {
        // An unreadable pin must not keep the other volumes locked.
        let pin = pins::get(tx, name, &operation.node_id).unreadable_as_absent();
        if let Some(pin) = pin.filter(|pin| pin.lock.is_some()) {
            pins::update(tx, &VolumePin { lock: None, ..pin })?;
        }
    }
    enter(operation, phase);
    Ok(update_waiting_tasks(tx, &operation.volumes)?)
}

pub fn lock(tx: &mut Tx, operation: &VolumeOperation, job_id: &str) -> Result<()> {
    for name in operation.volumes.iter().filter(|name| is_volume(name)) {
        let lock = Some(VolumeLock { purpose: operation.purpose(), job_id: job_id.to_owned() });
        let pin = VolumePin { lock, ..own_pin(tx, name, &operation.node_id)? };
        pins::update(tx, &pin)?;
    }
    Ok(())
}

pub fn move_pins(tx: &mut Tx, operation: &VolumeOperation, from: &str, to: &str) -> Result<()> {
    // Members of a data group that mount none of the volumes have kept running.
    let followers = users::with_groups(tx, &operation.volumes, from).into_iter().filter(|user| {
        user.is_active() && user.should_run() && !mounts_any(&user.task, &operation.volumes)
    });
    let ids: Vec<TaskId> = followers.filter_map(|user| id(&user.task)).collect();
    replace_tasks(tx, &ids, &operation.purpose())?;
    for name in &operation.volumes {
        if !is_volume(name) {
            to.parse().map_or(Ok(()), |to| paths::saved::relocate(tx, name, from, to))?;
            continue;
        }
        let pin = own_pin(tx, name, from)?;
        pins::relocate(tx, &pin, to.parse().ok())?;
        marks::raise(tx, name, to, State::Raised)?;
        copies::record_old(tx, name, from)?;
        copies::record(tx, name, to)?;
    }

    // A backup that has waited for the operation follows the data.
    for mut run in open_runs(tx) {
        let waits = run.kind() == backup_run::Kind::Volumes && run.started_at == 0;
        if waits && run.node_id == from && operation.volumes.iter().any(|name| run.concerns(name)) {
            (run.node_id, run.hostname) = (to.to_owned(), hostname(tx, to).to_owned());
            save(tx, &run)?;
        }
    }
    Ok(update_waiting_tasks(tx, &operation.volumes)?)
}

/// Has the orchestrator replace these tasks, whatever their restart policy.
pub fn replace_tasks(tx: &mut Tx, ids: &[TaskId], purpose: &str) -> Result<()> {
    for id in ids {
        tx.modify::<Task>(id, |task| {
            task.annotations
                .get_or_insert_default()
                .labels
                .insert(STOP_LABEL.to_owned(), purpose.to_owned());
        })?;
    }
    Ok(())
}

/// Fails tasks that have no node yet.
pub fn reject_tasks(tx: &mut Tx, ids: &[TaskId], err: String) -> Result<()> {
    let state = TaskState::Rejected.into();
    let status = TaskStatus { state, timestamp: Some(tx.now()), err, ..Default::default() };
    for id in ids {
        tx.modify::<Task>(id, |task| task.status = Some(status.clone()))?;
    }
    Ok(())
}

pub fn enter(operation: &mut VolumeOperation, phase: Phase) {
    operation.set_phase(phase);
    operation.message.clear();
}

fn own_pin(tx: &Tx, name: &str, node_id: &str) -> Result<VolumePin> {
    pins::get(tx, name, node_id)?
        .map_or_else(|| refuse(format!("the pin of volume {name} is gone")), Ok)
}
