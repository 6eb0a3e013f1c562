//! Asks a node for the data of a pinned volume, and brings the pin and the mark into agreement.

use prost::Message as _;
use skep_objects::task::{id, is_alive, is_on_worker, state};
use skep_placement::{
    identity::{self, Step},
    pinned_data::{self, in_state, is_wrong, obstacle, raised, restores},
    pins, update_waiting_tasks,
};
use skep_proto::{
    ids::TaskId,
    skep::{
        DataMark, FoundData, PinnedData, VolumeCommand, VolumePin, pinned_data::State,
        volume_command::Action,
    },
    swarmkit::{Service, Task, TaskState},
};
use skep_store::{Tables, Tx};
use tracing::{debug, warn};

use crate::{
    Volumes,
    error::{Result, VolumeError, refuse},
    operation::{tasks_on, transitions::replace_tasks},
};

/// The longest path has four steps. The others are for a second check at the same time.
const STEPS_MAX: usize = 10;

/// The result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checked {
    /// The pin says what the node has.
    Current,
    /// The node cannot keep a mark for this volume, or its `skepd` is too old.
    Unsupported,
    /// The node or its engine did not answer.
    NoAnswer,
}

impl Volumes {
    /// Brings a pin up to date. An error is one of the store.
    pub async fn check_data(&self, name: &str, node_id: &str) -> Result<Checked> {
        for _ in 0..STEPS_MAX {
            let Some(pin) = pins::get(&self.store.view(), name, node_id)? else {
                return Ok(Checked::Current);
            };
            // A move or an import changes the marks itself.
            if pin.lock.as_ref().is_some_and(|lock| lock.job_id.is_empty()) {
                return Ok(Checked::Current);
            }
            let found = match self.identify(node_id, name).await {
                Ok(found) => found,
                Err(error) => return self.without_answer(&pin, error).await,
            };
            match identity::next(pin.data.as_ref(), &found) {
                Step::Done => return Ok(Checked::Current),
                Step::Store(data) => self.update_data(&pin, |_| data).await?,
                Step::Accept(mut data) => {
                    let accepted = |tx: &mut Tx| {
                        if data.id.is_empty() {
                            data.id = format!("{:032x}", rand::random::<u128>());
                        }
                        raised(Some(&data), State::Accepted, tx.now())
                    };
                    self.update_data(&pin, accepted).await?;
                }
                Step::Mark(mark) => match self.mark(node_id, name, found.mark, mark).await {
                    // Another check may have been first.
                    Ok(()) | Err(VolumeError::Interrupted(_) | VolumeError::OutcomeUnknown(_)) => {}
                    Err(error) => return self.without_answer(&pin, error).await,
                },
            }
        }
        Ok(Checked::NoAnswer)
    }

    /// Handles a node's failure to identify a volume's data. A node that cannot store a mark must
    /// not keep tasks waiting for one.
    async fn without_answer(&self, pin: &VolumePin, error: VolumeError) -> Result<Checked> {
        debug!(%error, volume = pin.name, "cannot identify the data of a volume");
        if matches!(error, VolumeError::Interrupted(_) | VolumeError::OutcomeUnknown(_)) {
            return Ok(Checked::NoAnswer);
        }
        let Some(data) = &pin.data else { return Ok(Checked::Unsupported) };
        let state = match data.state() {
            State::Raised => State::Accepted,
            // The data never had a mark.
            State::Restored if data.id.is_empty() => State::Claimed,
            _ => return Ok(Checked::Unsupported),
        };
        self.update_data(pin, |_| in_state(data, state)).await?;
        Ok(Checked::Unsupported)
    }

    /// Changes the data of a pin, unless the pin has changed since it was read.
    pub(super) async fn update_data(
        &self,
        pin: &VolumePin,
        data: impl FnOnce(&mut Tx) -> PinnedData,
    ) -> Result<()> {
        let written = self.store.update(|tx| -> Result<Option<VolumePin>> {
            if pins::get(tx, &pin.name, &pin.node_id)?.as_ref() != Some(pin) {
                return Ok(None);
            }
            let data = data(tx);
            set_data(tx, pin, data).map(Some)
        });
        if let Some(obstacle) = written.await?.filter(is_wrong).as_ref().and_then(obstacle) {
            warn!(volume = pin.name, cause = obstacle.cause, "no task may start on a volume");
        }
        Ok(())
    }

    /// Asks a node which data a volume has.
    pub async fn identify(&self, node_id: &str, name: &str) -> Result<FoundData> {
        let answer =
            self.ask_at_once(node_id, VolumeCommand::new(Action::Identify, name, 0)).await?;
        FoundData::decode(&*answer).or_else(|error| refuse(error.to_string()))
    }

    pub(crate) async fn mark(
        &self,
        node_id: &str,
        name: &str,
        expected_mark: Option<DataMark>,
        mark: DataMark,
    ) -> Result<()> {
        let command = VolumeCommand::new(Action::Mark, name, 0);
        let command = VolumeCommand { mark: Some(mark), expected_mark, ..command };
        self.ask_at_once(node_id, command).await.map(drop)
    }
}

/// Stores the data of a pin, updates the tasks that depend on it, and returns the new pin.
pub fn set_data(tx: &mut Tx, old: &VolumePin, data: PinnedData) -> Result<VolumePin> {
    let new = VolumePin { data: Some(data), ..old.clone() };
    pins::update(tx, &new)?;
    if obstacle(old) != obstacle(&new) {
        if is_wrong(&new) {
            replace_unstarted_tasks(tx, &new)?;
        }
        update_waiting_tasks(tx, std::slice::from_ref(&new.name))?;
    }
    Ok(new)
}

/// Replaces the tasks that have their node, and no running container yet. The new ones wait.
pub fn replace_unstarted_tasks(tx: &mut Tx, pin: &VolumePin) -> Result<()> {
    let names = [pin.name.clone()];
    let is_restore = |task: &Task| {
        let service = tx.get_text::<Service>(&task.service_id);
        service.is_some_and(|service| restores(service, task, &pin.name))
    };
    let unstarted = tasks_on(tx, &names, &pin.node_id).filter(|task| {
        is_alive(task) && is_on_worker(task) && state(task) < TaskState::Starting as i32
    });
    let ids: Vec<TaskId> = unstarted.filter(|task| !is_restore(task)).filter_map(id).collect();
    replace_tasks(tx, &ids, "a check of its data")
}

/// Refuses if the pinned volume has the wrong data, because a copy of it would look like the right
/// data.
pub fn refuse_if_wrong(tables: &Tables, name: &str, node_id: &str) -> Result<()> {
    let pin = pins::get(tables, name, node_id)?.filter(is_wrong);
    let obstacle = pin.as_ref().and_then(pinned_data::obstacle);
    obstacle.map_or(Ok(()), |obstacle| refuse(format!("volume {name} {obstacle}")))
}
