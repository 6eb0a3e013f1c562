//! Checks and updates the marks that identify a volume's data, during an operation.

use skep_objects::task::{created_at, state};
use skep_placement::{
    pinned_data::{is_unconfirmed, is_wrong, mark, raised, restores},
    pins,
};
use skep_proto::{
    skep::{DataMark, VolumeOperation, VolumePin, pinned_data::State},
    swarmkit::{Service, Task, TaskState},
};
use skep_store::{Tables, Tx};

use super::{steps::Runner, tasks_on};
use crate::{
    error::{Result, VolumeError, refuse},
    identity::{Checked, refuse_if_wrong, set_data},
    nodes::has_skepd,
    runner::Steps as _,
};

impl Runner {
    /// Checks that the source has the pinned data.
    pub(super) async fn check_source(&self) -> Result<()> {
        let VolumeOperation { volumes, node_id, hostname, .. } = &self.operation;
        for name in volumes {
            let checked = self.volumes.check_data(name, node_id).await?;
            refuse_if_wrong(&self.volumes.store.view(), name, node_id)?;
            if checked == Checked::NoAnswer
                || self.source_pin(name)?.is_some_and(|pin| is_unconfirmed(&pin))
            {
                return Err(VolumeError::Interrupted(format!(
                    "node {hostname} has not identified the data of volume {name}"
                )));
            }
        }
        Ok(())
    }

    /// Returns the mark for the copy on the target. The copy counts as old until the pin has moved
    /// there.
    pub(super) fn mark_of_copy(&self, name: &str) -> Result<Option<DataMark>> {
        let data =
            self.source_pin(name)?.and_then(|pin| pin.data).filter(|data| !data.id.is_empty());
        Ok(data.map(|data| DataMark { id: data.id, generation: 0, is_old: true }))
    }

    /// Marks the source as an old copy before a task can write on the target. The pin first gets a
    /// new generation, which makes the source current again if the move fails.
    pub(super) async fn mark_source_as_old(&mut self) -> Result<()> {
        let VolumeOperation { volumes, node_id, hostname, .. } = self.operation.clone();
        for name in &volumes {
            let data = self.source_pin(name)?.and_then(|pin| pin.data);
            let Some(data) = data.filter(|data| data.state() == State::Matching) else { continue };
            let found = match self.volumes.identify(&node_id, name).await {
                // Its skepd was replaced by an older one.
                Err(VolumeError::Refused(_)) => continue,
                found => found?,
            };
            if found.mark != Some(mark(&data)) {
                return refuse(format!("volume {name} on {hostname} was replaced during the move"));
            }
            self.write(|tx, operation| raise(tx, name, &operation.node_id, State::Raised)).await?;
            let old = DataMark { is_old: true, ..mark(&data) };
            match self.volumes.mark(&node_id, name, Some(mark(&data)), old).await {
                // A full disk must not prevent the move. The review marks the copy later.
                Ok(()) | Err(VolumeError::Refused(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Accepts the files that a restore job has written into volumes without the pinned data.
    pub(super) async fn accept_restored(&mut self) -> Result<()> {
        let node_id = self.operation.node_id.clone();
        for name in self.operation.volumes.clone() {
            let is_wrong = self.source_pin(&name)?.is_some_and(|pin| is_wrong(&pin));
            if !is_wrong || !has_restored(&self.volumes.store.view(), &self.operation, &name) {
                continue;
            }
            match self.volumes.identify(&node_id, &name).await {
                Ok(found) if !found.exists || found.is_empty => {
                    return refuse(format!("the job has left volume {name} empty"));
                }
                Err(error @ (VolumeError::Interrupted(_) | VolumeError::OutcomeUnknown(_)))
                    if has_skepd(&self.volumes.store.view(), &node_id) =>
                {
                    return Err(error);
                }
                // If the node can never tell, the job's exit code decides.
                _ => {}
            }
            self.write(|tx, _| raise(tx, &name, &node_id, State::Accepted)).await?;
        }
        Ok(())
    }

    fn source_pin(&self, name: &str) -> Result<Option<VolumePin>> {
        Ok(pins::get(&self.volumes.store.view(), name, &self.operation.node_id)?)
    }
}

/// Gives a pin the next generation.
pub fn raise(tx: &mut Tx, name: &str, node_id: &str, state: State) -> Result<()> {
    let Some(pin) = pins::get(tx, name, node_id)? else { return Ok(()) };
    // Data without an ID has no mark that the node could be asked for.
    let has_id = pin.data.as_ref().is_some_and(|data| !data.id.is_empty());
    let state = if has_id { state } else { State::Accepted };
    set_data(tx, &pin, raised(pin.data.as_ref(), state, tx.now())).map(drop)
}

/// Whether the operation's job restores the volume, and has succeeded since the stop.
fn has_restored(tables: &Tables, operation: &VolumeOperation, name: &str) -> bool {
    let Some(job) = tables.get_text::<Service>(&operation.job_id) else { return false };
    let tasks = tasks_on(tables, &operation.volumes, &operation.node_id);
    let last = tasks.filter(|task| task.service_id == job.id).max_by_key(|task| created_at(task));
    let is_new = |task: &Task| {
        let version = task.meta.and_then(|meta| meta.version).unwrap_or_default();
        version.index > operation.since_version
    };
    last.is_some_and(|task| {
        state(task) == TaskState::Complete as i32 && is_new(task) && restores(job, task, name)
    })
}
