//! The blobs that are being transferred, so that others can wait for them.

use std::collections::{BTreeMap, btree_map::Entry};

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::files::Key;

/// At most one transfer for each blob, with a state that others can watch.
pub struct Transfers<S>(Mutex<BTreeMap<Key, watch::Receiver<S>>>);

/// The transfer ends when this is dropped.
pub struct Transfer<'t, S> {
    all: &'t Transfers<S>,
    key: Key,
    pub state: watch::Sender<S>,
}

impl<S> Default for Transfers<S> {
    fn default() -> Transfers<S> {
        Transfers(Mutex::default())
    }
}

impl<S> Transfers<S> {
    /// Registers a transfer of the blob. Returns `None` if the blob already has one.
    pub fn begin(&self, key: Key, state: S) -> Option<Transfer<'_, S>> {
        let mut all = self.0.lock();
        let Entry::Vacant(entry) = all.entry(key.clone()) else { return None };
        let (state, watcher) = watch::channel(state);
        entry.insert(watcher);
        Some(Transfer { all: self, key, state })
    }

    pub fn watch(&self, key: &Key) -> Option<watch::Receiver<S>> {
        self.0.lock().get(key).cloned()
    }

    /// Waits until the present transfer of the blob has ended, if it has one.
    pub async fn ended(&self, key: &Key) {
        let Some(mut watcher) = self.watch(key) else { return };
        while watcher.changed().await.is_ok() {}
    }
}

impl<S> Drop for Transfer<'_, S> {
    fn drop(&mut self) {
        self.all.0.lock().remove(&self.key);
    }
}
