//! Which nodes have a volume, and whether a move has left it there as an old copy.

use skep_proto::{ids::NodeId, skep::VolumeCopy, swarmkit::Node};
use skep_records::{ReadError, RecordError, delete, delete_damaged, repair};
use skep_store::{Tables, Tx};

/// Reads the record of a volume's copy on a node.
pub fn get(tables: &Tables, name: &str, node_id: &str) -> Result<Option<VolumeCopy>, ReadError> {
    skep_records::get(tables, &[name, node_id])
}

/// Whether the node has an old copy of the volume.
pub fn is_old(tables: &Tables, name: &str, node_id: &str) -> Result<bool, ReadError> {
    Ok(get(tables, name, node_id)?.is_some_and(|copy| copy.is_old))
}

/// Returns the volume name and the node ID of each copy record, readable or not.
pub fn keys(tables: &Tables) -> impl Iterator<Item = [String; 2]> {
    skep_records::keys::<VolumeCopy>(tables, &[]).filter_map(|key| key.try_into().ok())
}

/// Returns the nodes that have a volume of this name, except those whose copy is known to be old.
pub fn keepers<'t>(tables: &'t Tables, name: &str) -> impl Iterator<Item = &'t Node> + use<'t> {
    skep_records::keys::<VolumeCopy>(tables, &[name]).filter_map(|key| {
        let [name, node_id] = key.as_slice() else { return None };
        let node = &**tables.get_text::<Node>(node_id)?;
        (is_old(tables, name, node_id) != Ok(true)).then_some(node)
    })
}

/// Returns the node that has the volume, if exactly one allowed node has it.
pub(crate) fn only_keeper(
    tables: &Tables,
    name: &str,
    is_allowed: impl Fn(&Node) -> bool,
) -> Option<NodeId> {
    let mut nodes = keepers(tables, name).filter(|node| is_allowed(node));
    nodes.next().filter(|_| nodes.next().is_none())?.id.parse().ok()
}

/// Records that a node has a volume.
pub fn record(tx: &mut Tx, name: &str, node_id: &str) -> Result<(), RecordError> {
    store(tx, VolumeCopy { name: name.into(), node_id: node_id.into(), is_old: false })
}

/// Records that a node has an old copy of a volume.
pub fn record_old(tx: &mut Tx, name: &str, node_id: &str) -> Result<(), RecordError> {
    store(tx, VolumeCopy { name: name.into(), node_id: node_id.into(), is_old: true })
}

/// Removes a record, also a damaged one.
pub fn remove(tx: &mut Tx, name: &str, node_id: &str) -> Result<(), RecordError> {
    delete_damaged::<VolumeCopy>(tx, &[name, node_id])?;
    delete::<VolumeCopy>(tx, &[name, node_id])
}

/// Stores a record, also in place of a damaged one. That of a newer version stays as it is.
fn store(tx: &mut Tx, copy: VolumeCopy) -> Result<(), RecordError> {
    match get(tx, &copy.name, &copy.node_id) {
        Ok(Some(stored)) if stored == copy => Ok(()),
        Err(ReadError::Newer(_)) => Ok(()),
        _ => Ok(repair(tx, &copy)?.apply(tx)?),
    }
}
