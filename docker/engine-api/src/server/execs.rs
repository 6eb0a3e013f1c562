//! Execs whose output broke off.
//!
//! A client sees only the end of the stream, and takes the missing exit code of a running command
//! for 0. So the inspection that follows must fail, also if another process of the daemon gets it.

use std::{
    collections::VecDeque,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use http::StatusCode;
use parking_lot::Mutex;
use tracing::warn;

use super::error::ApiError;

/// Broken execs that are remembered; the oldest is forgotten first.
const BROKEN_MAX: usize = 1024;
/// A client that has not asked after this time never will.
const MARKER_AGE_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// Cheap to clone.
#[derive(Clone, Default)]
pub struct Execs {
    /// Has an empty file for each exec whose output is not complete.
    folder: Option<Arc<Path>>,
    broken: Arc<Mutex<VecDeque<Broken>>>,
}

struct Broken {
    id: String,
    reason: String,
}

/// An extension of a hijacking response. Unless it is ended, the next process takes it for broken.
#[derive(Clone)]
pub struct OpenExec {
    execs: Execs,
    id: String,
}

impl Execs {
    /// Tracks open execs with marker files in `folder`. Those that earlier processes have left open
    /// there count as broken.
    pub fn in_folder(folder: &Path) -> Execs {
        let execs = Execs { folder: Some(folder.into()), broken: Arc::default() };
        for marker in fs::read_dir(folder).into_iter().flatten().flatten() {
            let id = marker.file_name().to_string_lossy().into_owned();
            let created = marker.metadata().and_then(|file| file.modified());
            if created.ok().and_then(|time| time.elapsed().ok()) > Some(MARKER_AGE_MAX) {
                execs.remove_marker(&id);
            }
            execs.add_broken(id, "skepd was restarted");
        }
        execs
    }

    /// Records that the output of an exec begins.
    pub fn open(&self, id: &str) -> OpenExec {
        // An exec may be what frees a full disk, so it is not refused.
        if let Some(Err(error)) = self.marker(id).map(|path| create(&path)) {
            warn!(%error, "cannot record an exec; its client would not notice a restart of skepd");
        }
        OpenExec { execs: self.clone(), id: id.to_owned() }
    }

    /// Fails once for a broken exec.
    pub fn check(&self, id: &str) -> Result<(), ApiError> {
        let mut all = self.broken.lock();
        let index = all.iter().position(|broken| broken.id == id);
        let Some(Broken { reason, .. }) = index.and_then(|index| all.remove(index)) else {
            return Ok(());
        };
        self.remove_marker(id);
        let text = format!("the output of the command broke off, and it may still run: {reason}");
        Err(ApiError::new(StatusCode::BAD_GATEWAY, text))
    }

    fn add_broken(&self, id: String, reason: &str) {
        let mut all = self.broken.lock();
        all.truncate(BROKEN_MAX - 1);
        all.push_front(Broken { id, reason: reason.to_owned() });
    }

    fn marker(&self, id: &str) -> Option<PathBuf> {
        let is_file_name = id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        self.folder.as_ref().filter(|_| is_file_name).map(|folder| folder.join(id))
    }

    fn remove_marker(&self, id: &str) {
        if let Some(path) = self.marker(id) {
            let _ = fs::remove_file(path);
        }
    }
}

impl OpenExec {
    /// Marks the exec as finished, because the client has all of the output or has left.
    pub fn end(&self) {
        self.execs.remove_marker(&self.id);
    }

    /// Records that the output broke off. Call it before the client sees the end.
    pub fn fail(&self, reason: &str) {
        self.execs.add_broken(self.id.clone(), reason);
    }
}

fn create(marker: &Path) -> io::Result<()> {
    marker.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::write(marker, "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_exec_that_was_left_open_fails_after_restarts() {
        let folder = tempfile::tempdir().unwrap();
        let first = Execs::in_folder(folder.path());
        first.open("complete").end();
        first.open("open");
        assert!(first.check("open").is_ok());

        Execs::in_folder(folder.path());
        let third = Execs::in_folder(folder.path());
        assert!(third.check("complete").is_ok());
        assert!(third.check("open").unwrap_err().to_string().ends_with("skepd was restarted"));
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    }
}
