//! Leads an engine that has missed rotations to the current network keys.
//!
//! Of each new set, a running engine adds only one key of each subsystem to its key ring, and
//! removes only one. After a larger change it cannot talk to the others until it restarts. So it
//! gets sets that differ by one key each.
//!
//! The store has the set that is being sent, and the engine has that set or the one before. The
//! record advances only after a heartbeat, so any leader can continue by sending it again.

use std::{collections::BTreeSet, time::Duration};

use skep_objects::cluster;
use skep_proto::{
    ids::NodeId,
    skep::{EngineKeys, NetworkKeyId},
    swarmkit::{EncryptionKey, Node},
};
use skep_records::engine_keys;
use skep_store::{Store, StoreError, Tables, Tx};
use tokio::time::sleep;
use tonic::Status;

use super::{node_state::NodeChange, sessions::Session};

/// How long after sending keys a heartbeat confirms them. An earlier heartbeat may have been sent
/// before the keys arrived.
const DELIVERY_DELAY: Duration = Duration::from_secs(1);

/// Returns the network keys of a rotation step, in the form that a session message carries.
///
/// Retired keys are not stored. An engine keeps the value that it already has for a key, and a key
/// that it lacks is removed again in a later step. So any unique and secret value will do.
pub fn keys(tables: &Tables, step: &[NetworkKeyId]) -> Vec<EncryptionKey> {
    let current = current(tables);
    let key_for = |id: &NetworkKeyId| {
        if let Some(key) = current.iter().find(|key| engine_keys::id(key) == *id) {
            return Some(key.clone());
        }
        let base = current.iter().find(|key| key.subsystem == id.subsystem)?;
        let mask = (!id.lamport_time).to_le_bytes().into_iter().cycle();
        let value = base.key.iter().zip(mask).map(|(byte, mask)| byte ^ mask).collect();
        Some(EncryptionKey { key: value, lamport_time: id.lamport_time, ..base.clone() })
    };
    step.iter().filter_map(key_for).collect()
}

/// Waits until the engine has the step that was sent, and stores the next one. Safe to drop.
pub async fn advance(store: &Store, session: &Session, sent: &[NetworkKeyId]) {
    sleep(DELIVERY_DELAY).await;
    session.heartbeat_received.notified().await;
    let node_id = session.node.as_str();
    let written = store.update(|tx| {
        let record = engine_keys::get(tx, node_id).filter(|record| record.keys == sent);
        let Some(record) = record else { return Ok(()) };
        match next_step(sent, current(tx)) {
            Some(keys) => engine_keys::set(tx, &EngineKeys { keys, ..record }),
            None => engine_keys::forget(tx, node_id),
        }
    });
    if let Err(error) = written.await {
        tracing::debug!(node = node_id, %error, "cannot store an engine's next keys; retrying");
    }
}

/// Drops the record of an engine that has restarted: it takes any set as its first one.
pub async fn restarted(store: &Store, node: NodeId) -> Result<(), Status> {
    if engine_keys::get(&store.view(), node.as_str()).is_none() {
        return Ok(());
    }
    let written = store.update(|tx| engine_keys::forget(tx, node.as_str())).await;
    written.map_err(|error| Status::aborted(error.to_string()))
}

/// Marks the record of an engine that returns. If the engine is ready without that mark, a stock or
/// older leader has sent it the current keys, and the record is dropped. Returns whether it wrote.
pub fn note_return(tx: &mut Tx, stored: &Node, change: &NodeChange) -> Result<bool, StoreError> {
    let Some(record) = engine_keys::get(tx, &stored.id).filter(|record| !record.has_returned)
    else {
        return Ok(false);
    };
    if !engine_keys::is_away(stored) {
        engine_keys::forget(tx, &stored.id)?;
    } else if matches!(change, NodeChange::Ready { .. }) {
        engine_keys::set(tx, &EngineKeys { has_returned: true, ..record })?;
    } else {
        return Ok(false);
    }
    Ok(true)
}

fn current(tables: &Tables) -> &[EncryptionKey] {
    cluster::get(tables).map(|cluster| &cluster.network_bootstrap_keys[..]).unwrap_or_default()
}

/// Replaces the oldest retired key of each subsystem with the oldest missing one. `None` if no key
/// is missing.
fn next_step(step: &[NetworkKeyId], current: &[EncryptionKey]) -> Option<Vec<NetworkKeyId>> {
    let mut current: Vec<NetworkKeyId> = current.iter().map(engine_keys::id).collect();
    current.sort_by_key(|id| id.lamport_time);
    let mut next = step.to_vec();
    next.sort_by_key(|id| id.lamport_time);
    let mut changed = BTreeSet::new();
    for missing in current.iter().filter(|id| !step.contains(id)) {
        if changed.insert(&missing.subsystem) {
            let is_retired =
                |id: &NetworkKeyId| id.subsystem == missing.subsystem && !current.contains(id);
            if let Some(oldest) = next.iter().position(is_retired) {
                next.remove(oldest);
            }
            next.push(missing.clone());
        }
    }
    (!changed.is_empty()).then_some(next)
}
