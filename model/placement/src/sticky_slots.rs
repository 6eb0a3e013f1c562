//! The nodes of sticky slots.

use skep_objects::{names, volumes::host_paths::HostPath};
use skep_proto::{ids::NodeId, skep::StickySlot, swarmkit::Node};
use skep_records::{ReadError, RecordError, delete, list_readable, save, volumes::slot_key};
use skep_store::{Tables, Tx};

/// The host paths of earlier specs that a slot remembers, for rollbacks.
const FORMER_PATHS_MAX: usize = 32;

/// Reads the record of a sticky slot.
pub fn get(
    tables: &Tables,
    service_name: &str,
    slot: u64,
) -> Result<Option<StickySlot>, ReadError> {
    skep_records::get(tables, &slot_key(service_name, slot))
}

/// Reads the slot records of a service, ordered by slot.
pub fn list(tables: &Tables, service_name: &str) -> Result<Vec<StickySlot>, ReadError> {
    let mut slots: Vec<StickySlot> =
        skep_records::list(tables, &[&service_name.to_lowercase()]).collect::<Result<_, _>>()?;
    slots.sort_by_key(|record| record.slot);
    Ok(slots)
}

/// Returns the slots of a service that have a record, readable or not, in ascending order.
pub fn numbers(tables: &Tables, service_name: &str) -> Vec<u64> {
    skep_records::numbers::<StickySlot>(tables, &[&service_name.to_lowercase()])
}

/// Returns the readable slot records of all services.
pub fn readable(tables: &Tables) -> impl Iterator<Item = StickySlot> {
    list_readable(tables, &[])
}

/// Removes the record of a slot.
pub fn remove(tx: &mut Tx, service_name: &str, slot: u64) -> Result<(), RecordError> {
    delete::<StickySlot>(tx, &slot_key(service_name, slot))
}

/// Records the node of a slot, or that it has none.
pub fn set(
    tx: &mut Tx,
    service_name: &str,
    slot: u64,
    node: Option<NodeId>,
) -> Result<(), RecordError> {
    let node_id = node.map(|node| node.to_string()).unwrap_or_default();
    let old = get(tx, service_name, slot)?;
    if old.as_ref().is_some_and(|record| record.node_id == node_id) {
        return Ok(());
    }
    let mut former = old.into_iter().flat_map(|record| [record.node_id, record.left_node_id]);
    let left_node_id = former.find(|id| !id.is_empty() && *id != node_id).unwrap_or_default();
    let hostname =
        tx.get_text::<Node>(&node_id).map_or("", |node| names::hostname(node)).to_owned();
    let service_name = service_name.to_owned();
    let host_paths = Vec::new();
    save(tx, &StickySlot { service_name, slot, node_id, hostname, host_paths, left_node_id })
}

/// Records that the node of a slot has these host paths.
pub fn add_paths(
    tx: &mut Tx,
    service_name: &str,
    slot: u64,
    paths: Vec<HostPath>,
) -> Result<(), RecordError> {
    if paths.is_empty() {
        return Ok(());
    }
    let Some(mut record) = get(tx, service_name, slot)? else { return Ok(()) };
    let mut paths = Vec::from_iter(paths.into_iter().map(|host_path| host_path.path));
    if paths.iter().all(|path| record.host_paths.contains(path)) {
        return Ok(());
    }
    record.host_paths.retain(|path| !paths.contains(path));
    record.host_paths.truncate(FORMER_PATHS_MAX);
    paths.append(&mut record.host_paths);
    save(tx, &StickySlot { host_paths: paths, ..record })
}
