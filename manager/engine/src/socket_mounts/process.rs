//! A process of a container, through its open folder in `/proc`. The folder stays bound to the
//! process if its ID is reused.

use std::{
    fs::{self, File, Metadata},
    io,
    os::unix::fs::MetadataExt as _,
    path::Path,
};

use rustix::fs::{Mode, OFlags, ResolveFlags, openat, openat2};

use super::obstacle::{Obstacle, cannot};

pub struct Process {
    pub pid: u32,
    dir: File,
}

impl Process {
    /// Fails unless the process belongs to the container. An engine in another PID namespace
    /// reports IDs that mean other processes here.
    pub fn of(container_id: &str, pid: u32) -> Result<Process, Obstacle> {
        let dir = File::open(format!("/proc/{pid}")).map_err(|_| Obstacle::NotVisible)?;
        let process = Process { pid, dir };
        match process.read("cgroup") {
            Ok(groups) if !container_id.is_empty() && groups.contains(container_id) => Ok(process),
            _ => Err(Obstacle::NotVisible),
        }
    }

    /// All processes of a container.
    pub fn all_of(container_id: &str) -> impl Iterator<Item = Process> {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        pids.filter_map(move |pid| Process::of(container_id, pid).ok())
    }

    /// Opens a file of its folder in `/proc`.
    pub fn open(&self, name: &str) -> io::Result<File> {
        Ok(openat(&self.dir, name, OFlags::CLOEXEC, Mode::empty())?.into())
    }

    /// Reads such a file.
    pub fn read(&self, name: &str) -> io::Result<String> {
        let mut bytes = Vec::new();
        io::copy(&mut self.open(name)?, &mut bytes)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Resolves a path in the container. Links cannot lead out of its root.
    pub fn resolve(&self, path: &Path) -> Result<File, Obstacle> {
        let root = self.open("root").map_err(cannot("open its root folder"))?;
        let inside = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;
        let file = openat2(root, path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty(), inside);
        file.map(File::from).map_err(cannot("find its socket"))
    }

    /// Whether the owner, group and mode of a socket let the process connect.
    pub fn may_connect(&self, socket: &Metadata) -> bool {
        let status = self.read("status").unwrap_or_default();
        let has = |field: &str, id: u32| {
            let ids = status.lines().find_map(|line| line.strip_prefix(field)).unwrap_or_default();
            ids.split_whitespace().any(|word| word.parse() == Ok(id))
        };
        let is_in_group = has("Gid:", socket.gid()) || has("Groups:", socket.gid());
        let needed = if is_in_group { Mode::WGRP } else { Mode::WOTH };
        has("Uid:", 0) || has("Uid:", socket.uid()) || Mode::from(socket.mode()).contains(needed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_outside_the_container_is_refused() {
        for id in ["", &"c0".repeat(32)] {
            assert!(matches!(Process::of(id, std::process::id()), Err(Obstacle::NotVisible)));
        }
    }

    #[test]
    fn links_stay_inside_the_root() {
        let dir = tempfile::tempdir().unwrap();
        let (root, outside) = (dir.path().join("root"), dir.path().join("outside"));
        fs::create_dir(&root).unwrap();
        fs::write(root.join("inside"), "").unwrap();
        fs::write(&outside, "").unwrap();
        let process = Process { pid: 0, dir: File::open(dir.path()).unwrap() };
        for (link, target, is_found) in [
            ("a", Path::new("/inside"), true),
            ("b", Path::new("../outside"), false),
            ("c", &outside, false),
        ] {
            std::os::unix::fs::symlink(target, root.join(link)).unwrap();
            assert_eq!(process.resolve(Path::new(link)).is_ok(), is_found, "{target:?}");
        }
    }
}
