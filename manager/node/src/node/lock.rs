//! Autolock on one manager: its key file follows the cluster's unlock key, and the raft log's key
//! is rotated if it has been stored unencrypted.

use std::sync::Arc;

use bytes::Bytes;
use skep_ca::{
    KeyFile, UnlockKey,
    key_file::{DataKeys, Kek},
};
use skep_objects::cluster::{self, unlock_key};
use skep_proto::swarmkit::Cluster;
use skep_raft::{DataKey, Keyring, NodeHandle};
use skep_store::{Kind, Selector, Store, Tables};
use tracing::{error, info};
use zeroize::Zeroizing;

use super::{NodeError, chain};

/// Returns the keyring of the node's raft log. Creates the keys if there are none.
pub async fn keyring(key_file: &KeyFile) -> Result<Keyring, NodeError> {
    let file = key_file.clone();
    let keys = blocking(move || match file.data_keys() {
        Some(keys) => Ok(keys),
        None => {
            let keys = DataKeys::generate();
            file.set_data_keys(Some(keys.clone())).map(|()| keys)
        }
    })
    .await
    .map_err(|error| NodeError::Ended(error.to_string()))?
    .map_err(|error| NodeError::Identity(chain(&error)))?;
    ring(&keys).ok_or_else(|| {
        NodeError::Identity("the key file's data keys have an unexpected length".to_owned())
    })
}

/// Converts a key file's data keys to a keyring. Returns `None` if a key has the wrong length.
fn ring(keys: &DataKeys) -> Option<Keyring> {
    let key = |secret: &skep_ca::Secret| {
        let bytes: [u8; 32] = secret.expose().try_into().ok()?;
        Some(DataKey::new(Zeroizing::new(bytes)))
    };
    let older = keys.older.iter().map(key).collect::<Option<Vec<_>>>()?;
    Some(Keyring { current: key(&keys.current)?, older })
}

/// Returns the key-encryption key that the cluster object prescribes.
pub fn wanted(cluster: &Cluster) -> Kek {
    let key = unlock_key(cluster);
    let raw = key.map(|key| &key.key).filter(|key: &&Bytes| !key.is_empty());
    let version = cluster.meta.as_ref().and_then(|meta| meta.version.as_ref());
    Kek {
        key: raw.and_then(|raw| UnlockKey::from_raw(raw)),
        version: version.map_or(0, |version| version.index),
    }
}

/// Keeps the key file encrypted with the cluster's current unlock key. Never returns.
pub async fn follow(store: &Store, raft: &NodeHandle, key_file: &KeyFile) {
    loop {
        let (view, mut watcher) = store.watch(Selector::kinds(&[Kind::Cluster]));
        apply(&view, raft, key_file).await;
        drop(view);
        while watcher.next().await.is_ok() {
            apply(&store.view(), raft, key_file).await;
        }
    }
}

async fn apply(tables: &Tables, raft: &NodeHandle, key_file: &KeyFile) {
    let Some(cluster) = cluster::get(tables) else { return };
    let wanted = wanted(cluster);
    let current = key_file.kek();
    let same =
        wanted.key.as_ref().map(|key| key.raw()) == current.key.as_ref().map(|key| key.raw());
    if !same {
        let file = key_file.clone();
        let sealed = wanted.key.is_some();
        match blocking(move || file.rotate_kek(wanted)).await {
            Ok(Ok(true)) => info!(sealed, "node key re-encrypted with the swarm's unlock key"),
            Ok(Ok(false)) => {}
            Ok(Err(error)) => {
                let error = chain(&error);
                error!(error, "cannot re-encrypt the node's key; it keeps its old unlock key")
            }
            Err(error) => error!(%error, "sealing the node's key failed"),
        }
    }
    if key_file.data_keys().is_some_and(|keys| keys.needs_rotation) {
        rotate_data_keys(raft, key_file).await;
    }
}

/// Rotates the key of the raft log, and drops the old key once nothing on disk needs it.
async fn rotate_data_keys(raft: &NodeHandle, key_file: &KeyFile) {
    let Some(next) = key_file.data_keys().and_then(|keys| keys.rotated()) else {
        error!("the raft log has too many keys already; the next snapshot lets old ones go");
        return;
    };
    let Some(ring) = ring(&next) else {
        error!("the key file's data keys have an unexpected length");
        return;
    };

    // The new key must be on disk before anything is encrypted with it.
    let (file, keys) = (key_file.clone(), next.clone());
    match blocking(move || file.set_data_keys(Some(keys))).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => {
            let error = chain(&error);
            return error!(error, "the new key of the raft log cannot be stored");
        }
        Err(error) => return error!(%error, "storing the new key of the raft log failed"),
    }

    let current = ring.current.id();
    if let Err(error) = raft.rotate_keys(ring).await {
        return error!(%error, "cannot encrypt the raft log with its new key");
    }
    let only_current =
        |status: &Arc<skep_raft::Status>| status.keys_in_use.iter().all(|key| *key == current);
    if raft.watch_status().wait_for(only_current).await.is_err() {
        // The node has stopped. Its next start finds both keys and continues.
        return;
    }

    let only = DataKeys { older: Vec::new(), ..next };
    let file = key_file.clone();
    match blocking(move || file.set_data_keys(Some(only))).await {
        Ok(Ok(())) => info!("raft log key rotated"),
        Ok(Err(error)) => {
            error!(error = chain(&error), "the old key of the raft log cannot be removed")
        }
        Err(error) => error!(%error, "letting go of the old key of the raft log failed"),
    }
}

async fn blocking<R: Send + 'static>(
    work: impl FnOnce() -> R + Send + 'static,
) -> Result<R, tokio::task::JoinError> {
    skep_host::spawn_blocking(work).await
}
