//! Queues the records of the audit log. A call waits until its record is written, but a full or
//! hung disk never fails it, so that the swarm can still be repaired.

use std::{
    path::Path,
    sync::{Arc, OnceLock},
    time::Duration,
};

use skep_ca::Clock;
use skep_work::Activity;
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};
use tracing::warn;

use super::{
    Outcome, Record,
    writer::{Entry, Writer},
};

/// Maximum queued entries: about a second at the highest write rate.
const QUEUE_MAX: usize = 16_384;
/// How long a call waits for its audit record to be flushed to disk.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The audit log of a manager. It has no thread and no file before its first record.
pub struct AuditLog {
    writer: Writer,
    queue: OnceLock<mpsc::Sender<Entry>>,
}

impl AuditLog {
    /// Creates the log in this state folder.
    pub fn new(state_dir: &Path, clock: Clock) -> AuditLog {
        let writer = Writer {
            manager: OnceLock::new(),
            folder: state_dir.join("audit"),
            clock,
            gap: Arc::default(),
        };
        AuditLog { writer, queue: OnceLock::new() }
    }

    /// Sets the manager's host name, and starts the writer if the log already has files.
    pub fn resume(&self, manager: &str) {
        self.writer.manager.get_or_init(|| manager.to_owned());
        if self.folder().exists() {
            self.queue();
        }
    }

    /// Marks the log as in use, before a call that a crash could leave without a record.
    pub async fn open(&self) {
        if self.queue.get().is_none() {
            self.queue();
            self.flush().await;
        }
    }

    /// Records a call that has ended now.
    pub fn add(&self, record: Record, outcome: Outcome) {
        let Some(record) = record.ended(outcome) else { return };
        if self.queue().try_send(Entry::Record(self.writer.clock.now(), Box::new(record))).is_err()
        {
            let mut gap = self.writer.gap.lock();
            if gap.records.is_multiple_of(QUEUE_MAX as u64) {
                warn!(
                    failing = Activity::AuditLog.id(),
                    error = "the disk is too slow",
                    "cannot write the audit log"
                );
            }
            gap.records += 1;
        }
    }

    /// Waits until the records added so far are written, for at most `FLUSH_TIMEOUT`.
    pub async fn flush(&self) {
        let (flush, flushed) = oneshot::channel();
        if self.queue.get().is_some_and(|queue| queue.try_send(Entry::Flush(flush)).is_ok()) {
            let _ = timeout(FLUSH_TIMEOUT, flushed).await;
        }
    }

    /// Marks the log as complete. Call it when the manager stops.
    pub async fn close(&self) {
        if self.queue.get().is_some_and(|queue| queue.try_send(Entry::Close).is_ok()) {
            self.flush().await;
        }
    }

    pub(super) fn folder(&self) -> &Path {
        &self.writer.folder
    }

    /// Describes the lost records that are not yet noted in the files, if there are any.
    pub(super) fn unrecorded_gap(&self) -> Option<String> {
        self.writer.gap.lock().describe()
    }

    fn queue(&self) -> &mpsc::Sender<Entry> {
        self.queue.get_or_init(|| {
            let (queue, entries) = mpsc::channel(QUEUE_MAX);
            // Without a thread the queue is closed, and all records count as lost.
            let _ = skep_host::spawn_thread("audit", self.writer.clone().run(entries));
            queue
        })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{super::files::Series, *};

    /// Adds a record, and waits for the writer without a timeout.
    async fn add(log: &AuditLog, action: &str, closes: bool) {
        log.add(Record { action: action.to_owned(), ..Record::default() }, Outcome::Ok);
        if closes {
            log.close().await;
        }
        let (flush, flushed) = oneshot::channel();
        assert!(log.queue().try_send(Entry::Flush(flush)).is_ok());
        flushed.await.unwrap_err();
    }

    fn start(state: &Path) -> AuditLog {
        let log = AuditLog::new(state, Clock::system());
        log.resume("m1");
        log
    }

    /// Returns the recorded actions, the newest first.
    fn actions(log: &AuditLog) -> String {
        let mut read = Vec::new();
        let take = |record: Record| {
            read.push(record.action);
            true
        };
        Series::changes(log.folder()).read(take).unwrap();
        read.join(" ")
    }

    #[tokio::test]
    async fn records_that_a_full_disk_refuses_leave_a_gap_also_through_a_restart() {
        for restarts in [false, true] {
            let state = tempfile::tempdir().unwrap();
            let mut log = start(state.path());
            let file = log.folder().join("changes.log");
            fs::create_dir(log.folder()).unwrap();
            std::os::unix::fs::symlink("/dev/full", &file).unwrap();
            add(&log, "First", false).await;
            add(&log, "Second", restarts).await;
            assert_eq!(log.unrecorded_gap().as_deref(), Some("2 records"));
            fs::remove_file(&file).unwrap();
            if restarts {
                log = start(state.path());
            }
            add(&log, "Third", false).await;
            assert_eq!((&*actions(&log), log.unrecorded_gap()), ("Third RecordsLost", None));
        }
    }

    #[tokio::test]
    async fn a_crash_leaves_a_gap_and_a_stop_does_not() {
        let state = tempfile::tempdir().unwrap();
        add(&start(state.path()), "BeforeStop", true).await;
        add(&start(state.path()), "BeforeCrash", false).await;
        let log = start(state.path());
        add(&log, "Last", false).await;
        assert_eq!(actions(&log), "Last RecordsLost BeforeCrash BeforeStop");
    }
}
