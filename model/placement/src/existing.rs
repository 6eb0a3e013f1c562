//! The volumes that exist, and which copy a command means by a name.

use std::collections::BTreeSet;

use skep_objects::{
    service::is_global,
    task::{containers::tasks_of, is_alive, is_on_worker},
    volumes::mounts_any,
};
use skep_proto::{skep::VolumePin, swarmkit::Service};
use skep_records::{ReadError, RecordError, delete, volumes};
use skep_store::{Tables, Tx};

use crate::{copies, pins};

/// A node that has a volume. It may have been removed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Host {
    pub id: String,
    pub hostname: String,
}

impl Host {
    pub fn of_node(tables: &Tables, id: &str) -> Host {
        Host { id: id.to_owned(), hostname: volumes::hostname(tables, id).to_owned() }
    }

    pub fn of_pin(pin: &VolumePin) -> Host {
        Host { id: pin.node_id.clone(), hostname: pin.hostname.clone() }
    }
}

/// Returns the nodes on which the volume is pinned, or else in use, or else present. If `is_meant`
/// accepts any pins, only those count.
pub fn hosts(
    tables: &Tables,
    name: &str,
    is_meant: impl Fn(&VolumePin) -> bool,
) -> Result<Vec<Host>, ReadError> {
    let mut pins = pins::of_volume(tables, name)?;
    if pins.iter().any(&is_meant) {
        pins.retain(is_meant);
    }
    if !pins.is_empty() {
        return Ok(pins.iter().map(Host::of_pin).collect());
    }
    let mut ids = nodes_in_use(tables, name);
    if ids.is_empty() {
        ids.extend(copies::keepers(tables, name).map(|node| node.id.clone()));
    }
    Ok(ids.iter().map(|id| Host::of_node(tables, id)).collect())
}

/// Returns the nodes on which tasks use the volume now. Tasks of global services do not count.
pub fn nodes_in_use(tables: &Tables, name: &str) -> BTreeSet<String> {
    let services = tables.all::<Service>().filter(|service| !is_global(service));
    let tasks = services.flat_map(|service| tasks_of(tables, service));
    let names = [name.to_owned()];
    let users =
        tasks.filter(|task| is_alive(task) && is_on_worker(task) && mounts_any(task, &names));
    users.map(|task| task.node_id.clone()).collect()
}

/// Returns the volume name and the node ID of each pin and each copy, readable or not.
pub fn keys(tables: &Tables) -> BTreeSet<[String; 2]> {
    let pins = skep_records::keys::<VolumePin>(tables, &[]).filter_map(|key| key.try_into().ok());
    pins.chain(copies::keys(tables)).collect()
}

/// Removes the pin and the record of a copy that is gone. Sticky slots keep their nodes.
pub fn forget(tx: &mut Tx, name: &str, node_id: &str) -> Result<(), RecordError> {
    delete::<VolumePin>(tx, &[name, node_id])?;
    copies::remove(tx, name, node_id)
}
