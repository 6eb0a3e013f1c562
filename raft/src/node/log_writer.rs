//! The log writer: a thread that makes all calls to the log store.
//!
//! It takes all queued work at once and merges consecutive batches into one write (group commit).
//! Its queue is bounded, and nobody waits for room in it: the core limits its writes in flight.

use std::{collections::BTreeSet, time::Duration};

use skep_host::{disk_operation, sleep_on_thread};
use skep_work::Activity;
use tokio::sync::{
    mpsc::{self, Receiver, error::TrySendError},
    oneshot,
};

use crate::{
    Batch, KeyId, Keyring, LogStore, RotateError, Sizes, Snapshot, SnapshotMeta, StagedSnapshot,
    StorageError,
    core::{Envelope, WRITES_IN_FLIGHT_MAX},
};

/// Maximum queued tasks: all writes of the core, and some of every other kind, such as a snapshot
/// to read per member.
const QUEUE_MAX: usize = WRITES_IN_FLIGHT_MAX + 128;

/// Maximum entry bytes of a merged batch, so that one write does not delay others too long.
const MERGED_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Delay before retrying a write that failed without changing the disk.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// A task for the log store.
pub enum LogTask {
    Append {
        number: u64,
        batch: Batch,
    },
    SaveSnapshot(StagedSnapshot),
    /// Reads the newest snapshot to complete this message.
    ReadSnapshot(Box<Envelope>),
    Compact(u64),
    Rotate {
        keys: Keyring,
        reply: oneshot::Sender<Result<(), RotateError>>,
    },
}

/// Result of a task.
pub enum LogEvent {
    Persisted {
        number: u64,
        sizes: Sizes,
    },
    SnapshotSaved {
        meta: SnapshotMeta,
        sizes: Sizes,
    },
    /// The snapshot was obsolete and was dropped.
    SnapshotDropped,
    SnapshotRead {
        envelope: Box<Envelope>,
        snapshot: Option<Snapshot>,
    },
    /// The keys in use after a compaction or rotation.
    Keys {
        in_use: BTreeSet<KeyId>,
        sizes: Sizes,
        rotated: Option<Rotated>,
    },
    /// The log store has failed, and the thread has ended.
    Failed(StorageError),
}

/// Why a task was not accepted.
pub enum SubmitError {
    /// The queue is full. Returns the task.
    Full(Box<LogTask>),
    /// The thread has ended. Its last event says why.
    Ended,
}

/// The requester of a key rotation, and its result.
pub type Rotated = (oneshot::Sender<Result<(), RotateError>>, Result<(), RotateError>);

/// Submits tasks to the log writer. When it is dropped, the thread finishes queued tasks, closes
/// the log store and ends.
pub struct LogWriter {
    queue: mpsc::Sender<LogTask>,
}

impl LogWriter {
    /// Queues a task. Returns it if the queue is full.
    pub fn submit(&self, work: LogTask) -> Result<(), SubmitError> {
        self.queue.try_send(work).map_err(|error| match error {
            TrySendError::Full(work) => SubmitError::Full(Box::new(work)),
            TrySendError::Closed(_) => SubmitError::Ended,
        })
    }
}

/// Creates the queue of a thread that will call [`run`].
pub fn queue() -> (LogWriter, Receiver<LogTask>) {
    let (queue, work) = mpsc::channel(QUEUE_MAX);
    (LogWriter { queue }, work)
}

/// Runs the thread until the [`LogWriter`] is dropped or the store fails.
pub async fn run(
    mut store: impl LogStore,
    mut queue: Receiver<LogTask>,
    done: mpsc::Sender<LogEvent>,
) {
    while let Some(first) = queue.recv().await {
        let mut next = Some(first);
        while let Some(work) = next.take() {
            let outcome = match work {
                LogTask::Append { number, batch } => {
                    let mut merged = Merged { number, batch };
                    next = merged.take_more(&mut queue);
                    append_with_retries(&mut store, &merged, &done).await
                }
                other => disk_operation(|| perform(&mut store, other)).await,
            };
            let failed = outcome.is_err();
            let answer = outcome.unwrap_or_else(LogEvent::Failed);
            // Stop after a failure, or when the node has stopped and nobody waits for results.
            if done.send(answer).await.is_err() || failed {
                return;
            }
        }
    }
}

/// Appends a batch, and retries transient errors until the node stops. This member's responses wait
/// for the write, so the leader does not count on it meanwhile.
async fn append_with_retries(
    store: &mut impl LogStore,
    merged: &Merged,
    done: &mpsc::Sender<LogEvent>,
) -> Result<LogEvent, StorageError> {
    loop {
        match disk_operation(|| append(store, merged)).await {
            Err(error) if error.is_transient() && !done.is_closed() => {
                tracing::error!(failing = Activity::RaftSnapshot.id(), "{error}; retrying");
                sleep_on_thread(RETRY_DELAY).await;
            }
            outcome => return outcome,
        }
    }
}

fn append(store: &mut impl LogStore, merged: &Merged) -> Result<LogEvent, StorageError> {
    store.append(&merged.batch)?;
    Ok(LogEvent::Persisted { number: merged.number, sizes: store.sizes() })
}

fn perform(store: &mut impl LogStore, work: LogTask) -> Result<LogEvent, StorageError> {
    Ok(match work {
        LogTask::Append { number, batch } => return append(store, &Merged { number, batch }),
        LogTask::SaveSnapshot(staged) => {
            let meta = staged.meta.clone();
            if store.save_snapshot(staged)? {
                LogEvent::SnapshotSaved { meta, sizes: store.sizes() }
            } else {
                LogEvent::SnapshotDropped
            }
        }
        LogTask::ReadSnapshot(envelope) => {
            let snapshot = store.read_snapshot().unwrap_or_else(|error| {
                tracing::error!(
                    failing = Activity::RaftSnapshot.id(),
                    "the newest raft snapshot cannot be read: {error}"
                );
                None
            });
            LogEvent::SnapshotRead { envelope, snapshot }
        }
        LogTask::Compact(through) => {
            store.compact(through)?;
            LogEvent::Keys { in_use: store.keys_in_use(), sizes: store.sizes(), rotated: None }
        }
        LogTask::Rotate { keys, reply } => {
            let outcome = match store.rotate(keys) {
                // A keyring that lacks a key in use changes nothing.
                Err(error @ StorageError::UnknownKey { .. }) => {
                    Err(RotateError::Refused(error.to_string()))
                }
                other => Ok(other?),
            };
            let rotated = Some((reply, outcome));
            LogEvent::Keys { in_use: store.keys_in_use(), sizes: store.sizes(), rotated }
        }
    })
}

/// Batches merged into one.
struct Merged {
    number: u64,
    batch: Batch,
}

impl Merged {
    /// Merges queued batches. Returns the first other task, which must run after them.
    fn take_more(&mut self, queue: &mut Receiver<LogTask>) -> Option<LogTask> {
        let mut bytes = entry_bytes(&self.batch);
        while bytes < MERGED_BYTES_MAX {
            match queue.try_recv() {
                Ok(LogTask::Append { number, batch }) => {
                    bytes += entry_bytes(&batch);
                    self.number = number;
                    merge(&mut self.batch, batch);
                }
                Ok(other) => return Some(other),
                Err(_) => return None,
            }
        }
        None
    }
}

fn entry_bytes(batch: &Batch) -> usize {
    batch.entries.iter().map(|entry| entry.data.len()).sum()
}

/// Merges `second` into `first`, as if written after it.
pub fn merge(first: &mut Batch, second: Batch) {
    if second.hard_state.is_some() {
        first.hard_state = second.hard_state;
    }
    if second.snapshot.is_some() {
        first.snapshot = second.snapshot;
        first.entries.clear();
    }
    if let Some(replaced) = second.entries.first().map(|entry| entry.index) {
        first.entries.retain(|entry| entry.index < replaced);
        first.entries.extend(second.entries);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::{Entry, EntryKind, HardState};

    fn entries(list: &[(u64, u64)]) -> Vec<Entry> {
        let entry = |(index, term): &(u64, u64)| Entry {
            index: *index,
            term: *term,
            kind: EntryKind::Normal,
            data: Bytes::new(),
        };
        list.iter().map(entry).collect()
    }

    fn snapshot(index: u64) -> Snapshot {
        Snapshot { meta: SnapshotMeta { index, term: 1, voters: vec![] }, data: Bytes::new() }
    }

    #[test]
    fn a_later_batch_replaces_the_tail_that_it_conflicts_with() {
        let mut first = Batch { entries: entries(&[(1, 1), (2, 1), (3, 1)]), ..Batch::default() };
        let state = Some(HardState { term: 2, vote: None, commit: 1 });
        merge(
            &mut first,
            Batch { hard_state: state, entries: entries(&[(2, 2)]), ..Batch::default() },
        );
        assert_eq!(first.entries, entries(&[(1, 1), (2, 2)]));
        assert_eq!(first.hard_state, state);
        merge(&mut first, Batch { entries: entries(&[(3, 2)]), ..Batch::default() });
        assert_eq!(first.entries, entries(&[(1, 1), (2, 2), (3, 2)]));
    }

    #[test]
    fn a_snapshot_replaces_the_log_before_it() {
        let mut first = Batch { entries: entries(&[(1, 1), (2, 1)]), ..Batch::default() };
        let second =
            Batch { snapshot: Some(snapshot(5)), entries: entries(&[(6, 2)]), ..Batch::default() };
        merge(&mut first, second);
        assert_eq!(first.snapshot, Some(snapshot(5)));
        assert_eq!(first.entries, entries(&[(6, 2)]));
    }
}
