//! The file system of a state folder. A manager whose disk is full stops until it has room.

use std::{
    fs::File,
    io::{self, Write as _},
    path::Path,
    time::{Duration, Instant},
};

use crate::{Action, Finding, Id, Risk, Severity, title};

/// Free space with which skepd can hold the log and three snapshots of a small swarm. It stops when
/// it cannot write.
const FREE_BYTES_MIN: u64 = 256 << 20;
/// With less free space than this, a disk counts as full.
pub const FREE_BYTES_FULL: u64 = 16 << 20;
/// The free space that a swarm with 100,000 tasks needs.
const FREE_BYTES_ENOUGH: u64 = 2 << 30;
/// Writes that are timed; their median counts.
const TIMED_WRITES: usize = 5;
/// About the size of a small log entry.
const TIMED_BYTES: usize = 4096;

/// The space of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// The total size of the file system.
    pub total_bytes: u64,
    /// The space that is available to users other than root.
    pub free_bytes: u64,
}

/// Returns the total and free space of the file system that `dir` is on, or will be created on.
pub fn space(dir: &Path) -> io::Result<Space> {
    let stat = rustix::fs::statvfs(existing(dir))?;
    let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
    Ok(Space { total_bytes: bytes(stat.f_blocks), free_bytes: bytes(stat.f_bavail) })
}

/// Returns a finding unless `dir` has enough space for the state of skepd.
pub fn check_free(dir: &Path, free_bytes: Result<u64, &str>) -> Option<Finding> {
    const ID: Id = Id::DiskSpace;
    let shown = dir.display();
    let finding = match free_bytes {
        Err(error) => {
            let what = format!("cannot read the free space of {shown}: {error}");
            Finding::new(ID, Severity::Unchecked, title!("the free disk space is unknown"), what)
                .advice(Risk::None, "Make sure that 2 GiB are free.")
        }
        Ok(free) if free < FREE_BYTES_ENOUGH => {
            let severity =
                if free < FREE_BYTES_MIN { Severity::Problem } else { Severity::Warning };
            let what = format!("only {} MiB free for the state of skepd in {shown}", free >> 20);
            Finding::new(ID, severity, title!("the disk of the state folder is nearly full"), what)
                .advice(Risk::None, "Free disk space: 2 GiB are enough for a large swarm.")
                .level(u32::from(free < FREE_BYTES_FULL))
        }
        Ok(_) => return None,
    };
    Some(
        finding
            .actions([Action::run(Risk::None, ["df", "-h", &existing(dir).display().to_string()])]),
    )
}

/// Measures how long a small write takes to reach the disk. The test file has no name, so nothing
/// is left behind. Also fails if the file system does not support unnamed files.
pub fn sync_time(dir: &Path) -> io::Result<Duration> {
    let mut file = unnamed_file(dir)?;
    let mut times = Vec::with_capacity(TIMED_WRITES);
    for _ in 0..TIMED_WRITES {
        let start = Instant::now();
        file.write_all(&[0; TIMED_BYTES])?;
        file.sync_data()?;
        times.push(start.elapsed());
    }
    times.sort_unstable();
    Ok(times[TIMED_WRITES / 2])
}

#[cfg(target_os = "linux")]
fn unnamed_file(dir: &Path) -> io::Result<File> {
    use rustix::fs::{Mode, OFlags};
    let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
    Ok(rustix::fs::open(dir, flags, Mode::RUSR | Mode::WUSR)?.into())
}

#[cfg(not(target_os = "linux"))]
fn unnamed_file(_: &Path) -> io::Result<File> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Returns `dir` if it exists, or else its nearest ancestor that does.
fn existing(dir: &Path) -> &Path {
    dir.ancestors().find(|dir| dir.exists()).unwrap_or(Path::new("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_is_nearly_full_is_found() {
        let found = |free| check_free(Path::new("/"), free).map(|finding| finding.severity);
        assert_eq!(found(Ok(FREE_BYTES_ENOUGH)), None);
        assert_eq!(found(Ok(FREE_BYTES_MIN)), Some(Severity::Warning));
        assert_eq!(found(Ok(FREE_BYTES_MIN - 1)), Some(Severity::Problem));
        assert_eq!(found(Err("permission denied")), Some(Severity::Unchecked));
    }

    #[test]
    fn a_timed_write_leaves_nothing_behind() {
        let dir = tempfile::tempdir().unwrap();
        // Not every file system can do it.
        let _ = sync_time(dir.path());
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
        let below = dir.path().join("not/there/yet");
        assert!(space(&below).unwrap().total_bytes > 0);
        assert!(sync_time(&below).is_err());
    }
}
