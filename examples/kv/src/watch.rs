//! Watchers of keys, each with a bounded queue. A watcher that does not keep up must start again,
//! so it never blocks others.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::mpsc::{self, error::TrySendError};

use crate::state::{Change, State};

/// Maximum queued changes per watcher.
pub const BEHIND_MAX: usize = 4096;
/// Maximum watchers per member, because each change is compared with every watcher's prefix.
pub const WATCHERS_MAX: usize = 1024;

struct Watcher {
    prefix: Bytes,
    queue: mpsc::Sender<Change>,
    /// Set before the queue is closed if the watcher must start again.
    restart: Arc<AtomicBool>,
}

/// All watchers of a member.
#[derive(Default)]
pub struct Watchers {
    all: Mutex<Vec<Watcher>>,
}

/// A running watch.
pub struct Watch {
    /// The state at its start. The watcher reads the keys with its prefix.
    pub state: State,
    changes: mpsc::Receiver<Change>,
    restart: Arc<AtomicBool>,
}

/// An event for a watcher.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchEvent {
    /// A key has changed. Changes arrive in the order in which they were made.
    Change(Change),
    /// Changes were missed. Start again.
    Restart,
    /// This member is stopping. Use another one.
    End,
}

impl Watch {
    /// The next event. There are none after [`WatchEvent::Restart`] or [`WatchEvent::End`]. Safe to
    /// drop.
    pub async fn next(&mut self) -> WatchEvent {
        match self.changes.recv().await {
            Some(change) => WatchEvent::Change(change),
            None if self.restart.load(Relaxed) => WatchEvent::Restart,
            None => WatchEvent::End,
        }
    }
}

impl Watchers {
    /// Starts a watch at this state, which must not change meanwhile. `None` if there are too many.
    pub fn begin(&self, prefix: Bytes, state: &State) -> Option<Watch> {
        let mut all = self.all.lock();
        if all.len() >= WATCHERS_MAX {
            all.retain(|watcher| !watcher.queue.is_closed());
        }
        if all.len() >= WATCHERS_MAX {
            return None;
        }
        let (queue, changes) = mpsc::channel(BEHIND_MAX);
        let restart = Arc::new(AtomicBool::new(false));
        all.push(Watcher { prefix, queue, restart: restart.clone() });
        Some(Watch { state: state.clone(), changes, restart })
    }

    /// Sends changes to the watchers with a matching prefix.
    pub fn notify(&self, changes: &[Change]) {
        let mut all = self.all.lock();
        all.retain(|watcher| {
            let mine = changes.iter().filter(|change| change.key.starts_with(&watcher.prefix));
            mine.cloned().all(|change| match watcher.queue.try_send(change) {
                Ok(()) => true,
                Err(TrySendError::Closed(_)) => false,
                Err(TrySendError::Full(_)) => {
                    watcher.restart.store(true, Relaxed);
                    false
                }
            })
        });
    }

    /// Whether there are no watchers.
    pub fn is_empty(&self) -> bool {
        self.all.lock().is_empty()
    }

    /// Number of watchers.
    pub fn len(&self) -> usize {
        self.all.lock().len()
    }

    /// The state was replaced, so the individual changes are unknown.
    pub fn restart(&self) {
        for watcher in self.all.lock().drain(..) {
            watcher.restart.store(true, Relaxed);
        }
    }

    /// Ends all watches.
    pub fn end(&self) {
        self.all.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(key: &str, revision: u64) -> Change {
        Change { key: Bytes::copy_from_slice(key.as_bytes()), value: None, revision }
    }

    #[tokio::test]
    async fn a_watcher_gets_changes_of_its_prefix_in_order() {
        let watchers = Watchers::default();
        let mut watch = watchers.begin("a/".into(), &State::default()).unwrap();
        watchers.notify(&[change("a/1", 1), change("b/1", 2), change("a/2", 3)]);
        watchers.end();
        assert_eq!(watch.next().await, WatchEvent::Change(change("a/1", 1)));
        assert_eq!(watch.next().await, WatchEvent::Change(change("a/2", 3)));
        assert_eq!(watch.next().await, WatchEvent::End);
    }

    #[tokio::test]
    async fn a_slow_watcher_must_restart_and_blocks_nobody() {
        let watchers = Watchers::default();
        let mut slow = watchers.begin("".into(), &State::default()).unwrap();
        let mut quick = watchers.begin("x".into(), &State::default()).unwrap();
        for revision in 0..=BEHIND_MAX as u64 {
            watchers.notify(&[change("a", revision)]);
        }
        watchers.notify(&[change("x", 9)]);
        assert_eq!(quick.next().await, WatchEvent::Change(change("x", 9)));
        for revision in 0..BEHIND_MAX as u64 {
            assert_eq!(slow.next().await, WatchEvent::Change(change("a", revision)));
        }
        assert_eq!(slow.next().await, WatchEvent::Restart);
        assert_eq!(watchers.len(), 1);
    }

    #[tokio::test]
    async fn the_number_of_watchers_is_limited() {
        let watchers = Watchers::default();
        let begin = || watchers.begin("".into(), &State::default());
        let mut held: Vec<_> = (0..WATCHERS_MAX).filter_map(|_| begin()).collect();
        assert!(begin().is_none());
        held.pop();
        assert!(begin().is_some());
    }
}
