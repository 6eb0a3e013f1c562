//! Writes the audit log on a thread of its own, and records its gaps.
//!
//! A marker file exists from before the first call until all records are on the disk. If a manager
//! finds it at its start, the last one was killed, lost power, or could not write.

use std::{
    fs::{self, File},
    io,
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::SystemTime,
};

use parking_lot::Mutex;
use skep_ca::Clock;
use skep_work::Activity;
use tokio::sync::{mpsc::Receiver, oneshot};
use tracing::warn;

use super::{
    Record,
    files::{Series, create_folder},
    record::REFUSED,
};

const MARKER_FILE: &str = "in-use";
/// The maximum number of entries in one write.
const BATCH_MAX: usize = 1024;

pub(super) enum Entry {
    Record(SystemTime, Box<Record>),
    /// Dropped when everything before it was written.
    Flush(oneshot::Sender<()>),
    /// The manager has stopped.
    Close,
}

/// Lost records that are not yet noted in the files.
#[derive(Clone, Copy, Default)]
pub(super) struct Gap {
    pub records: u64,
    /// Whether the previous run of the manager did not close the log.
    is_unclosed: bool,
}

impl Gap {
    pub fn describe(self) -> Option<String> {
        if self.is_unclosed {
            return Some("the last records before a crash or a full disk, if any".to_owned());
        }
        (self.records > 0).then(|| format!("{} records", self.records))
    }
}

#[derive(Clone)]
pub(super) struct Writer {
    /// The host name for records of gaps.
    pub manager: OnceLock<String>,
    pub folder: PathBuf,
    pub clock: Clock,
    pub gap: Arc<Mutex<Gap>>,
}

impl Writer {
    pub async fn run(self, mut queue: Receiver<Entry>) {
        self.gap.lock().is_unclosed = self.folder.join(MARKER_FILE).exists();
        let (mut entries, mut is_marked) = (Vec::new(), false);
        loop {
            is_marked = is_marked || succeeds(self.mark());
            self.write(std::mem::take(&mut entries));
            if queue.recv_many(&mut entries, BATCH_MAX).await == 0 {
                return;
            }
        }
    }

    fn write(&self, entries: Vec<Entry>) {
        let (mut changes, mut refusals, mut flushes) = (Vec::new(), Vec::new(), Vec::new());
        let (mut is_closed, mut oldest) = (false, self.clock.now());
        for entry in entries {
            match entry {
                Entry::Flush(flush) => flushes.push(flush),
                Entry::Close => is_closed = true,
                Entry::Record(at, record) => {
                    oldest = oldest.min(at);
                    let lines = if record.result == REFUSED { &mut refusals } else { &mut changes };
                    lines.push(line(at, *record));
                }
            }
        }
        self.write_gap(oldest);
        for (lines, series) in [changes, refusals].iter().zip(self.series()) {
            if !lines.is_empty() && !succeeds(series.append(&lines.concat())) {
                self.gap.lock().records += lines.len() as u64;
            }
        }
        if is_closed && self.gap.lock().describe().is_none() {
            succeeds(self.unmark());
        }
    }

    fn write_gap(&self, at: SystemTime) {
        let gap = *self.gap.lock();
        let Some(what) = gap.describe() else { return };
        let record = Record::gap(self.manager.get().map_or("", String::as_str), what);
        if succeeds(Series::changes(&self.folder).append(&line(at, record))) {
            let mut left = self.gap.lock();
            *left = Gap { records: left.records - gap.records, is_unclosed: false };
        }
    }

    fn series(&self) -> [Series; 2] {
        [Series::changes(&self.folder), Series::refusals(&self.folder)]
    }

    fn mark(&self) -> io::Result<()> {
        create_folder(&self.folder)?;
        File::create(self.folder.join(MARKER_FILE))?;
        File::open(&self.folder)?.sync_all()
    }

    fn unmark(&self) -> io::Result<()> {
        self.series().iter().try_for_each(Series::sync)?;
        fs::remove_file(self.folder.join(MARKER_FILE))
    }
}

fn succeeds(result: io::Result<()>) -> bool {
    result
        .inspect_err(
            |error| warn!(failing = Activity::AuditLog.id(), %error, "cannot write the audit log"),
        )
        .is_ok()
}

fn line(at: SystemTime, mut record: Record) -> Vec<u8> {
    record.time = humantime::format_rfc3339_micros(at).to_string();
    let mut line = serde_json::to_vec(&record).unwrap_or_default();
    line.push(b'\n');
    line
}
