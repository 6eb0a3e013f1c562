//! Whether a task may have the node that the scheduler proposes.

use skep_objects::{
    node::has_no_engine,
    settings::ServiceSettings,
    volumes::{Mounted, of_task},
};
use skep_proto::{
    ids::NodeId,
    pairing::partner_id,
    prost_types::Timestamp,
    skep::{VolumePin, pinned_data::State},
    swarmkit::{Node, Service, Task},
};
use skep_records::{ReadError, ReadResult as _, volumes};
use skep_store::Tables;

use crate::{
    DataWait, Question, Subject, copies, locate, paths,
    pinned_data::{self, Obstacle},
    pins,
};

/// The decision that the scheduler must carry out for a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Admission {
    /// Assign it, and record its data.
    Assign,
    /// Label it with this node instead, which has its data.
    Elsewhere(NodeId),
    /// Hold it with this question about the node.
    Ask(Question),
    /// Leave it as it is. The leader repeats the question about its paths by itself.
    Asked,
}

/// Decides about a task and its proposed node. After an error, the task stays pending.
pub fn admit(
    tables: &Tables,
    service: &Service,
    task: &Task,
    node: NodeId,
    now: Timestamp,
) -> Result<Admission, DataWait> {
    let required = locate(tables, Subject::Task(service, task))?;
    if let Some(other) = required.filter(|required| *required != node) {
        return Ok(Admission::Elsewhere(other));
    }
    check_locks(tables, service, task, node)?;
    // A simulated node has every path.
    if !Question::Paths.is_answered(task, node, now)
        && !paths::needed(tables, service, task).is_empty()
        && tables.get::<Node>(&node).is_some_and(|node| !has_no_engine(node.description.as_ref()))
    {
        let is_asked = Question::Paths.open(task).is_some();
        return Ok(if is_asked { Admission::Asked } else { Admission::Ask(Question::Paths) });
    }
    let is_checked = Question::Volumes.is_answered(task, node, now)
        || pins_to_check(tables, task, node).is_empty();
    Ok(if is_checked { Admission::Assign } else { Admission::Ask(Question::Volumes) })
}

/// Returns the task's volumes that are pinned on this node, and whose data the node may be able to
/// identify.
pub fn pins_to_check(tables: &Tables, task: &Task, node: NodeId) -> Vec<String> {
    let has_skepd = || tables.get::<Node>(&node).is_some_and(|node| partner_id(node).is_some());
    let has_id = |pin: &VolumePin| pin.data.as_ref().is_some_and(|data| !data.id.is_empty());
    // `check_locks` holds the task of an unreadable pin.
    let pin = |name: &str| pins::get(tables, name, node.as_str()).unreadable_as_absent();
    let pins = of_task(task).into_iter().filter_map(|volume| pin(&volume.name));
    pins.filter(|pin| has_id(pin) || has_skepd()).map(|pin| pin.name).collect()
}

/// Checks that no lock and no wrong data keeps the task from its volumes on this node.
pub fn check_locks(
    tables: &Tables,
    service: &Service,
    task: &Task,
    node: NodeId,
) -> Result<(), DataWait> {
    paths::saved::check_lock(tables, task, node)?;
    let mounted = of_task(task);
    let mut needs_lock = !mounted.is_empty()
        && ServiceSettings::of_service(service).stop_limit().is_ok_and(|limit| limit.is_some());
    for Mounted { name, .. } in mounted {
        let pin = pins::get(tables, &name, node.as_str())?;
        match pin.as_ref().and_then(|pin| pin.lock.as_ref()) {
            Some(lock) if lock.job_id == service.id => needs_lock = false,
            Some(lock) => return Err(DataWait::Locked { name, purpose: lock.purpose.clone() }),
            None if task.node_id.is_empty() && is_outdated(tables, &name, node.as_str())? => {
                let hostname = volumes::hostname(tables, node.as_str()).to_owned();
                return Err(DataWait::OldCopy { name, hostname });
            }
            None => {}
        }
        if let Some(obstacle) = pin.and_then(|pin| data_obstacle(tables, service, task, &pin)) {
            return Err(DataWait::WrongData { name, obstacle: obstacle.into() });
        }
    }
    if needs_lock { Err(DataWait::InUse(node)) } else { Ok(()) }
}

/// A volume without its data admits only the job that restores it.
fn data_obstacle(
    tables: &Tables,
    service: &Service,
    task: &Task,
    pin: &VolumePin,
) -> Option<Obstacle> {
    if pinned_data::is_just_restored(tables) {
        return pinned_data::obstacle_in(pin, State::Restored);
    }
    if pinned_data::is_wrong(pin) && pinned_data::restores(service, task, &pin.name) {
        return None;
    }
    pinned_data::obstacle(pin)
}

/// Whether a move has left the volume on this node, and its pin is elsewhere.
fn is_outdated(tables: &Tables, name: &str, node_id: &str) -> Result<bool, ReadError> {
    Ok(pins::is_pinned(tables, name)
        && !pins::is_pinned_on(tables, name, node_id)
        && copies::is_old(tables, name, node_id)?)
}
