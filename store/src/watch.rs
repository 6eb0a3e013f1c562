//! Watchers: bounded queues of commits, and the history for resuming a watch.

use std::{
    collections::VecDeque,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::{
    Commit, Lagged, ResumeError,
    selector::{Mask, Selector},
};

/// Maximum events in a watcher's queue. A leader that takes over 100,000 tasks writes bursts of
/// some tens of thousands, and a watcher further behind is faster with a new view. Each commit
/// counts as one more, so that the queue is bounded for small commits too.
pub const WATCHER_EVENTS_MAX: usize = 65_536;
/// Maximum size of these events as log entries: as many events of ordinary tasks, but fewer of
/// large configs and secrets, which stay in memory until the watcher has read them.
pub const WATCHER_BYTES_MAX: usize = 128 << 20;
/// Maximum commits in the history: half a minute of a busy cluster, hours of a quiet one.
pub const HISTORY_COMMITS_MAX: usize = 10_000;
/// Maximum size of the history as log entries. In memory, the previous versions of objects take
/// about twice as much.
pub const HISTORY_BYTES_MAX: usize = 2 << 20;

/// State shared by a watcher and the store.
struct Queue {
    selector: Selector,
    state: Mutex<QueueState>,
    wake: Notify,
}

#[derive(Default)]
struct QueueState {
    /// The unread commits, each with its size as a log entry.
    commits: VecDeque<(Arc<Commit>, usize)>,
    weight: usize,
    bytes: usize,
    lagged: bool,
}

impl Queue {
    fn push(&self, mask: Mask, commit: &Arc<Commit>, bytes: usize) {
        let Some(commit) = self.selector.of_commit(mask, commit) else { return };
        let mut waiting = self.state.lock();
        if waiting.lagged {
            return;
        }
        waiting.weight += weight(&commit);
        waiting.bytes += bytes;
        if waiting.weight > WATCHER_EVENTS_MAX || waiting.bytes > WATCHER_BYTES_MAX {
            *waiting = QueueState { lagged: true, ..QueueState::default() };
        } else {
            waiting.commits.push_back((commit, bytes));
        }
        drop(waiting);
        self.wake.notify_one();
    }
}

fn weight(commit: &Commit) -> usize {
    commit.events.len() + 1
}

/// A stream of selected commits.
pub struct Watcher {
    queue: Arc<Queue>,
}

impl Watcher {
    /// Waits for the next commit with selected events. Cancel-safe: no commit is lost.
    ///
    /// After [`Lagged`] it always returns [`Lagged`].
    pub async fn next(&mut self) -> Result<Arc<Commit>, Lagged> {
        loop {
            if let Some(commit) = self.try_next()? {
                return Ok(commit);
            }
            self.queue.wake.notified().await;
        }
    }

    /// Returns the next commit, if one is queued.
    pub fn try_next(&mut self) -> Result<Option<Arc<Commit>>, Lagged> {
        let mut waiting = self.queue.state.lock();
        if waiting.lagged {
            return Err(Lagged);
        }
        let Some((commit, bytes)) = waiting.commits.pop_front() else { return Ok(None) };
        waiting.weight -= weight(&commit);
        waiting.bytes -= bytes;
        Ok(Some(commit))
    }
}

/// All watchers, and the history.
pub(crate) struct Watches {
    queues: Vec<Weak<Queue>>,
    history: VecDeque<HistoryEntry>,
    history_bytes: usize,
    /// The version before the oldest commit in the history.
    history_start: u64,
}

struct HistoryEntry {
    commit: Arc<Commit>,
    mask: Mask,
    bytes: usize,
}

impl Watches {
    pub(crate) fn new() -> Watches {
        Watches { queues: Vec::new(), history: VecDeque::new(), history_bytes: 0, history_start: 0 }
    }

    /// Adds a watcher for future commits.
    pub(crate) fn watch(&mut self, selector: Selector) -> Watcher {
        let queue = Arc::new(Queue { selector, state: Mutex::default(), wake: Notify::new() });
        self.queues.push(Arc::downgrade(&queue));
        Watcher { queue }
    }

    /// Adds a watcher that also gets the commits after `version`; `newest` is the current version.
    pub(crate) fn watch_from(
        &mut self,
        version: u64,
        newest: u64,
        selector: Selector,
    ) -> Result<Watcher, ResumeError> {
        if version > newest {
            return Err(ResumeError::Ahead { asked: version, newest });
        }
        if version < self.history_start {
            return Err(ResumeError::Compacted { asked: version, oldest: self.history_start });
        }
        let watcher = self.watch(selector);
        let first = self.history.partition_point(|entry| entry.commit.version <= version);
        for entry in self.history.range(first..) {
            watcher.queue.push(entry.mask, &entry.commit, entry.bytes);
        }
        Ok(watcher)
    }

    /// Sends a commit to all watchers and adds it to the history. `bytes` is its size in the log.
    pub(crate) fn publish(&mut self, commit: Commit, bytes: usize) {
        let (mask, commit) = (Mask::of_events(&commit.events), Arc::new(commit));
        self.queues.retain(|queue| match queue.upgrade() {
            Some(queue) => {
                queue.push(mask, &commit, bytes);
                true
            }
            None => false,
        });
        self.history_bytes += bytes;
        self.history.push_back(HistoryEntry { commit, mask, bytes });
        while self.history.len() > HISTORY_COMMITS_MAX || self.history_bytes > HISTORY_BYTES_MAX {
            let Some(entry) = self.history.pop_front() else { break };
            self.history_bytes -= entry.bytes;
            self.history_start = entry.commit.version;
        }
    }

    /// Sends watchers a commit that skips versions unknown to this store, and clears the history.
    pub(crate) fn publish_leap(&mut self, commit: Commit) {
        let version = commit.version;
        self.publish(commit, 0);
        self.history.clear();
        self.history_bytes = 0;
        self.history_start = version;
    }
}
