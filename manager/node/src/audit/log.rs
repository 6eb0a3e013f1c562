//! Writes the audit log on a thread of its own. Calls never wait for it: records that cannot be
//! written are counted, and their number is recorded when writing works again.

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
        mpsc::{Receiver, SyncSender, sync_channel},
    },
    thread,
    time::{Duration, SystemTime},
};

use skep_ca::Clock;
use tokio::sync::oneshot;
use tracing::warn;

use super::{Outcome, Record, files::Series, record::REFUSED};

/// Records that wait to be written: a second of the fastest writes.
const QUEUE_MAX: usize = 16_384;

/// The pause after a write. Waking the thread would cost more than a record.
const BATCH_INTERVAL: Duration = Duration::from_millis(10);

/// How long a reader waits for what is queued.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

enum Entry {
    Record(SystemTime, Box<Record>),
    /// Dropped when everything before it was written.
    Flush(oneshot::Sender<()>),
}

/// The audit log of a manager. It has no thread and no file before its first record.
pub struct AuditLog {
    folder: PathBuf,
    clock: Clock,
    queue: OnceLock<SyncSender<Entry>>,
    lost: Arc<AtomicU64>,
}

impl AuditLog {
    /// The log in this state folder.
    pub fn new(state_dir: &Path, clock: Clock) -> AuditLog {
        AuditLog {
            folder: state_dir.join("audit"),
            clock,
            queue: OnceLock::new(),
            lost: Arc::default(),
        }
    }

    /// Records a call that has ended now.
    pub fn add(&self, record: Record, outcome: Outcome) {
        let Some(record) = record.ended(outcome) else { return };
        if self
            .queue
            .get_or_init(|| self.start())
            .try_send(Entry::Record(self.clock.now(), Box::new(record)))
            .is_err()
            && self.lost.fetch_add(1, Relaxed).is_multiple_of(QUEUE_MAX as u64)
        {
            warn!(
                failing = "audit-log",
                error = "the disk is too slow",
                "cannot write the audit log"
            );
        }
    }

    /// Waits until the files have the records so far, and returns their folder.
    pub(super) async fn flushed(&self) -> PathBuf {
        let (flush, flushed) = oneshot::channel();
        if self.queue.get().is_some_and(|queue| queue.try_send(Entry::Flush(flush)).is_ok()) {
            let _ = tokio::time::timeout(FLUSH_TIMEOUT, flushed).await;
        }
        self.folder.clone()
    }

    /// Records that were lost, and of which the files do not tell yet.
    pub(super) fn lost(&self) -> u64 {
        self.lost.load(Relaxed)
    }

    fn start(&self) -> SyncSender<Entry> {
        let (queue, entries) = sync_channel(QUEUE_MAX);
        let (folder, lost) = (self.folder.clone(), self.lost.clone());
        // Without a thread the queue is closed, and all records count as lost.
        let _ = thread::Builder::new()
            .name("audit".to_owned())
            .spawn(move || write(&entries, &folder, &lost));
        queue
    }
}

/// Lines for one series.
#[derive(Default)]
struct Batch {
    lines: Vec<u8>,
    records: u64,
}

impl Batch {
    fn add(&mut self, at: SystemTime, mut record: Record, counts_as: u64) {
        record.time = humantime::format_rfc3339_micros(at).to_string();
        if serde_json::to_writer(&mut self.lines, &record).is_ok() {
            self.lines.push(b'\n');
        }
        self.records += counts_as;
    }
}

fn write(entries: &Receiver<Entry>, folder: &Path, lost: &AtomicU64) {
    while let Ok(first) = entries.recv() {
        let (mut changes, mut refusals, mut flushes) =
            (Batch::default(), Batch::default(), Vec::new());
        let mut gap = lost.swap(0, Relaxed);
        for entry in std::iter::once(first).chain(entries.try_iter().take(QUEUE_MAX)) {
            match entry {
                Entry::Flush(flush) => flushes.push(flush),
                Entry::Record(at, record) => {
                    if gap > 0 {
                        changes.add(at, gap_record(&record.manager, gap), std::mem::take(&mut gap));
                    }
                    if record.result == REFUSED { &mut refusals } else { &mut changes }
                        .add(at, *record, 1);
                }
            }
        }
        lost.fetch_add(gap, Relaxed);
        for (batch, series) in
            [(changes, Series::changes(folder)), (refusals, Series::refusals(folder))]
        {
            if batch.records > 0
                && let Err(error) = series.append(&batch.lines)
            {
                lost.fetch_add(batch.records, Relaxed);
                warn!(failing = "audit-log", %error, "cannot write the audit log");
            }
        }
        drop(flushes);
        thread::sleep(BATCH_INTERVAL);
    }
}

fn gap_record(manager: &str, lost: u64) -> Record {
    Record {
        manager: manager.to_owned(),
        action: "RecordsLost".to_owned(),
        object: format!("{lost} records"),
        result: "failed".to_owned(),
        ..Record::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn records_that_a_full_disk_refuses_are_counted_in_the_next_one() {
        let state = tempfile::tempdir().unwrap();
        let log = AuditLog::new(state.path(), Clock::system());
        let file = log.flushed().await.join("changes.log");
        std::fs::create_dir(&log.folder).unwrap();
        std::os::unix::fs::symlink("/dev/full", &file).unwrap();
        let add = |action: &str| {
            log.add(Record { action: action.to_owned(), ..Record::default() }, Outcome::Ok)
        };
        add("First");
        add("Second");
        log.flushed().await;
        assert_eq!(log.lost(), 2);
        std::fs::remove_file(&file).unwrap();
        add("Third");
        let mut read = Vec::new();
        Series::changes(&log.flushed().await)
            .read(|record| {
                read.push(format!("{} {}", record.action, record.object));
                true
            })
            .unwrap();
        assert_eq!(
            (read, log.lost()),
            (vec!["Third ".to_owned(), "RecordsLost 2 records".to_owned()], 0)
        );
    }
}
