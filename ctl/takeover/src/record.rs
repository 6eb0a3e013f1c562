//! The record of a takeover: a JSON file that outlives each run. `pause`, `resume` and `abort`
//! control a run through it.
//!
//! Two locks guard it. The folder's lock is held while the file is read and rewritten. The run's
//! lock, on a file beside it, is held for the whole run.

use std::{
    fs::{self, DirBuilder, File},
    io,
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};
use skep_ctl_base::errors::Failure;
use skep_host::FileLock;

use crate::{
    baseline::Baseline,
    plan::{Direction, Goal, Phase},
};

/// The folder of the takeover records, unless a command names a file.
pub const FOLDER: &str = "/var/lib/skep-takeover";
/// The version of the file's format.
const FORMAT: u32 = 1;

/// The operator's request to a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Wish {
    /// Continue the run.
    #[default]
    Go,
    /// Change nothing more for now.
    Pause,
    /// Lead back to the stock managers.
    Abort,
}

/// A stock manager as it was before the takeover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StockManager {
    pub id: String,
    pub name: String,
    pub availability: String,
    pub labels: std::collections::BTreeMap<String, String>,
}

/// The content of the file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Record {
    pub format: u32,
    pub cluster: String,
    /// The node that this daemon is.
    pub own: String,
    pub wish: Wish,
    pub phase: Phase,
    pub goal: Goal,
    pub stock_managers: Vec<StockManager>,
    pub baseline: Baseline,
    /// The swarm as it was before the first change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<PathBuf>,
}

impl Record {
    /// A record of a takeover that has changed nothing yet.
    pub fn new(cluster: &str, own: &str) -> Record {
        Record {
            format: FORMAT,
            cluster: cluster.to_owned(),
            own: own.to_owned(),
            wish: Wish::Go,
            phase: Phase::Check,
            goal: Goal { direction: Direction::Takeover, ..Goal::default() },
            stock_managers: Vec::new(),
            baseline: Baseline::default(),
            backup: None,
        }
    }
}

/// The file that holds a record.
#[derive(Clone, Debug)]
pub struct RecordFile {
    path: PathBuf,
}

/// Held by the one run that may change the swarm; gone with it, however it ends.
pub struct RunLock {
    _lock: FileLock,
}

impl RecordFile {
    /// Locates the record: the file that the operator names, or else that of this cluster. If the
    /// cluster is not known, takes the only record there is.
    pub fn locate(named: Option<&Path>, cluster: &str) -> Result<Option<RecordFile>, Failure> {
        if let Some(path) = named {
            return Ok(Some(RecordFile { path: path.to_owned() }));
        }
        if !cluster.is_empty() {
            let path = Path::new(FOLDER).join(format!("{cluster}.json"));
            return Ok(Some(RecordFile { path }));
        }
        let entries = match fs::read_dir(FOLDER) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(Failure::Input { what: FOLDER.into(), source }),
        };
        let is_record = |path: &PathBuf| path.extension().is_some_and(|end| end == "json");
        let mut records = entries.flatten().map(|entry| entry.path()).filter(is_record);
        match (records.next(), records.next()) {
            (Some(path), None) => Ok(Some(RecordFile { path })),
            (None, _) => Ok(None),
            (Some(_), Some(_)) => {
                let text = format!("several records in {FOLDER}; set --record");
                Err(Failure::Invalid(text))
            }
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reads the record. Returns `None` if the file does not exist.
    pub fn read(&self) -> Result<Option<Record>, Failure> {
        let text = match fs::read(&self.path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(self.unreadable(source)),
        };
        let damaged = |why: String| {
            let path = self.path.display();
            Failure::Invalid(format!(
                "cannot read the record {path}: {why}; move it away, and use 'skep takeover undo --to' to revert"
            ))
        };
        #[derive(Deserialize)]
        struct Format {
            format: u32,
        }
        let Format { format } =
            serde_json::from_slice(&text).map_err(|error| damaged(error.to_string()))?;
        if format != FORMAT {
            return Err(damaged(format!("unsupported format {format}, expected {FORMAT}")));
        }
        serde_json::from_slice(&text).map(Some).map_err(|error| damaged(error.to_string()))
    }

    /// Changes the record, or makes one from what `new` gives. Others that change it at the same
    /// time wait.
    pub fn update(
        &self,
        new: impl FnOnce() -> Record,
        change: impl FnOnce(&mut Record),
    ) -> Result<Record, Failure> {
        let _folder = self.locked_folder().map_err(|source| self.unwritable(source))?;
        let mut record = self.read()?.unwrap_or_else(new);
        change(&mut record);
        self.write(&record).map_err(|source| self.unwritable(source))?;
        Ok(record)
    }

    /// Removes the record.
    pub fn remove(&self) -> Result<(), Failure> {
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(self.unwritable(error)),
            _ => Ok(()),
        }
    }

    /// Takes the lock that allows changes to the swarm. Returns `None` if another run holds it.
    pub fn lock_run(&self) -> Result<Option<RunLock>, Failure> {
        let lock = || {
            drop(self.locked_folder()?);
            let path = self.path.with_extension("lock");
            let file = File::options().create(true).append(true).mode(0o600).open(path)?;
            match FileLock::try_new(file) {
                Ok(lock) => Ok(Some(RunLock { _lock: lock })),
                Err(fs::TryLockError::WouldBlock) => Ok(None),
                Err(fs::TryLockError::Error(error)) => Err(error),
            }
        };
        lock().map_err(|source| self.unwritable(source))
    }

    /// Makes the folder if need be, and locks it.
    fn locked_folder(&self) -> io::Result<File> {
        let folder = self.folder();
        if !folder.exists() {
            DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        }
        let folder = File::open(folder)?;
        folder.lock()?;
        Ok(folder)
    }

    /// Returns the path of the swarm's backup, which is beside the record.
    pub fn backup_path(&self) -> PathBuf {
        self.path.with_extension("backup")
    }

    /// Deletes that backup, which has all secrets and keys. Returns whether there was one.
    pub fn remove_backup(&self) -> io::Result<bool> {
        match fs::remove_file(self.backup_path()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            removed => removed.map(|()| true),
        }
    }

    /// Replaces the file at once: a crash leaves the old one or the new one.
    fn write(&self, record: &Record) -> io::Result<()> {
        skep_host::replace_file(&self.path, &serde_json::to_vec_pretty(record)?, 0o600)
    }

    fn folder(&self) -> &Path {
        match self.path.parent() {
            Some(folder) if folder != Path::new("") => folder,
            _ => Path::new("."),
        }
    }

    fn unreadable(&self, source: io::Error) -> Failure {
        Failure::Input { what: format!("the record {}", self.path.display()), source }
    }

    fn unwritable(&self, source: io::Error) -> Failure {
        let path = self.path.display();
        Failure::Invalid(format!(
            "cannot write the record {path}: {source}; set another file with --record"
        ))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn file(dir: &Path) -> RecordFile {
        RecordFile::locate(Some(&dir.join("below/record.json")), "").unwrap().unwrap()
    }

    #[test]
    fn a_record_is_private_and_keeps_what_others_change() {
        let dir = tempfile::tempdir().unwrap();
        let file = file(dir.path());
        assert_eq!(file.read().unwrap(), None);
        let new = || Record::new("cluster1", "node1");
        file.update(new, |record| record.phase = Phase::Lead).unwrap();
        file.update(new, |record| record.wish = Wish::Pause).unwrap();
        let expected = Record { phase: Phase::Lead, wish: Wish::Pause, ..new() };
        assert_eq!(file.read().unwrap(), Some(expected));
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(file.path()), 0o600);
        assert_eq!(mode(file.folder()), 0o700);
        file.remove().unwrap();
        file.remove().unwrap();
        assert_eq!(file.read().unwrap(), None);
    }

    #[test]
    fn one_run_at_a_time() {
        let dir = tempfile::tempdir().unwrap();
        let file = file(dir.path());
        let first = file.lock_run().unwrap();
        assert!(first.is_some());
        assert!(file.lock_run().unwrap().is_none());
        drop(first);
        assert!(file.lock_run().unwrap().is_some());
    }

    #[test]
    fn a_record_of_another_format_or_none_at_all_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let file = file(dir.path());
        fs::create_dir(file.folder()).unwrap();
        for (text, expected) in
            [("{\"format\": 9}", "unsupported format 9, expected 1"), ("{", "EOF")]
        {
            fs::write(file.path(), text).unwrap();
            let error = file.read().unwrap_err().to_string();
            assert!(error.contains(expected) && error.contains("undo --to"), "{error}");
        }
    }
}
