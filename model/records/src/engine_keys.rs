//! The network keys of engines that have missed a rotation.
//!
//! An engine without a readable record gets the current keys. That is the safe side: a restart of
//! the engine then repairs its keys, and old ones would cut off an engine that is up to date.

use skep_objects::{cluster, node::has_no_engine};
use skep_proto::{
    skep::{EngineKeys, NetworkKeyId},
    swarmkit::{EncryptionKey, Node, node_status::State},
};
use skep_store::{StoreError, Tables, Tx};

use crate::{Typed, remove, repair};

impl Typed for EngineKeys {
    const KIND: &'static str = "skep.engine-keys";
    const MESSAGE: &'static str = "skep.v1.EngineKeys";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.node_id.clone()]
    }
}

/// Returns the engine keys record of a node, if it has a readable one.
pub fn get(tables: &Tables, node_id: &str) -> Option<EngineKeys> {
    crate::get_readable(tables, &[node_id])
}

/// Stores a record, unless a newer version has written one for the node.
pub fn set(tx: &mut Tx, record: &EngineKeys) -> Result<(), StoreError> {
    repair(tx, record).map_or(Ok(()), |write| write.apply(tx))
}

/// Removes the record of a node.
pub fn forget(tx: &mut Tx, node_id: &str) -> Result<(), StoreError> {
    remove::<EngineKeys>(tx, &[node_id]).map_or(Ok(()), |write| write.apply(tx))
}

/// Returns the identity by which engines distinguish keys: the subsystem and the Lamport time.
pub fn id(key: &EncryptionKey) -> NetworkKeyId {
    NetworkKeyId { subsystem: key.subsystem.clone(), lamport_time: key.lamport_time }
}

/// Whether the node is an engine that has had a session, and may have none now.
pub fn is_away(node: &Node) -> bool {
    node.description.is_some()
        && !has_no_engine(node.description.as_ref())
        && node.status.as_ref().is_none_or(|status| status.state() != State::Ready)
}

/// Records the current keys for an engine that is about to miss their rotation. The record of a
/// removed node is dropped.
pub fn before_rotation(tx: &mut Tx, node_id: &str) -> Result<(), StoreError> {
    let Some(is_away) = tx.get_text::<Node>(node_id).map(|node| is_away(node)) else {
        return forget(tx, node_id);
    };
    if !is_away || get(tx, node_id).is_some() {
        return Ok(());
    }
    let Some(cluster) = cluster::get(tx) else { return Ok(()) };
    let keys = cluster.network_bootstrap_keys.iter().map(id).collect();
    set(tx, &EngineKeys { node_id: node_id.to_owned(), keys, has_returned: false })
}
