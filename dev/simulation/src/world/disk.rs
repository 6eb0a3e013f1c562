//! The disk under a manager's raft log. The files are real; this decides how long operations take,
//! and what a power failure leaves of one.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use parking_lot::Mutex;
use rand::{RngExt as _, rngs::StdRng};
use tokio::{sync::watch, time::sleep};

/// The longest sync of a working disk.
const SYNC_MILLISECONDS_MAX: u64 = 3;
/// The file with the entries. The others are written only after it is synced.
const LOG_FILE: &str = "log";
const SECTOR_BYTES: usize = 512;
/// The number of bytes that a torn write keeps: less than any frame of the log, and more than a
/// frame's header.
const TORN_BYTES: usize = 32;

/// The part of a write that survives a power failure during it.
#[derive(Clone, Copy, Debug)]
pub enum Survival {
    Nothing,
    Beginning,
    Everything,
}

/// The inode and the content of each file.
type Files = BTreeMap<PathBuf, (u64, Vec<u8>)>;

enum PowerFailure {
    NotPlanned,
    AtNextOperation(Survival),
    /// The power fails during the current operation. Holds the files as they were before it.
    DuringOperation(Survival, Files),
    Happened,
}

pub struct Disk {
    folder: PathBuf,
    is_hung: watch::Sender<bool>,
    failure: Mutex<PowerFailure>,
    rng: Mutex<StdRng>,
}

impl Disk {
    pub fn new(folder: PathBuf, rng: StdRng) -> Disk {
        let failure = Mutex::new(PowerFailure::NotPlanned);
        Disk { folder, is_hung: watch::Sender::new(false), failure, rng: Mutex::new(rng) }
    }

    pub fn set_hung(&self, is_hung: bool) {
        self.is_hung.send_if_modified(|was| std::mem::replace(was, is_hung) != is_hung);
    }

    pub fn is_hung(&self) -> bool {
        *self.is_hung.borrow()
    }

    /// The next operation never completes. The caller must then power the machine off.
    pub fn fail_at_next_operation(&self, survival: Survival) {
        *self.failure.lock() = PowerFailure::AtNextOperation(survival);
    }

    pub fn has_lost_power(&self) -> bool {
        matches!(*self.failure.lock(), PowerFailure::Happened)
    }

    pub fn cancel_failure(&self) {
        *self.failure.lock() = PowerFailure::NotPlanned;
    }

    pub async fn before_operation(&self) {
        let _ = self.is_hung.subscribe().wait_for(|is_hung| !is_hung).await;
        let mut failure = self.failure.lock();
        if let PowerFailure::AtNextOperation(survival) = *failure {
            *failure = PowerFailure::DuringOperation(survival, read(&self.folder));
        }
    }

    pub async fn after_operation(&self) {
        if self.interrupt() {
            std::future::pending::<()>().await;
        }
        let milliseconds = self.rng.lock().random_range(0..=SYNC_MILLISECONDS_MAX);
        if milliseconds > 0 {
            sleep(Duration::from_millis(milliseconds)).await;
        }
    }

    fn interrupt(&self) -> bool {
        let mut failure = self.failure.lock();
        let PowerFailure::DuringOperation(survival, before) = &*failure else { return false };
        match survival {
            Survival::Nothing => undo_append(before, &read(&self.folder), 0),
            Survival::Beginning => undo_append(before, &read(&self.folder), TORN_BYTES),
            Survival::Everything => {}
        }
        *failure = PowerFailure::Happened;
        true
    }
}

/// Copies a folder with all that is in it.
pub fn copy_folder(from: &Path, to: &Path) -> std::io::Result<()> {
    fs::create_dir(to)?;
    fs::set_permissions(to, fs::metadata(from)?.permissions())?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_folder(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}

fn read(folder: &Path) -> Files {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let file = |entry: fs::DirEntry| {
        Some((entry.path(), (entry.metadata().ok()?.ino(), fs::read(entry.path()).ok()?)))
    };
    entries.filter_map(file).collect()
}

/// Takes an append back but for its first bytes. An operation that has replaced files is kept: the
/// simulation of the raft crate covers those.
fn undo_append(before: &Files, after: &Files, kept_bytes: usize) {
    let inodes = |files: &Files| files.values().map(|(inode, _)| *inode).collect::<Vec<_>>();
    if inodes(before) != inodes(after) {
        return;
    }
    for ((path, (_, old)), (_, new)) in before.iter().zip(after.values()) {
        let mut content = old.clone();
        if path.ends_with(LOG_FILE) {
            content.resize(new.len(), 0);
            if let Some(changed) = content.iter().zip(new).position(|(old, new)| old != new) {
                let frame = changed - changed % SECTOR_BYTES;
                content[frame..][..kept_bytes].copy_from_slice(&new[frame..][..kept_bytes]);
            }
        }
        fs::write(path, content).expect("the file was just read");
    }
}
