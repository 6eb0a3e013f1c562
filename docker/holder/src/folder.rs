//! The folder of a task in the machine's `/run`, which is in memory. It has the copies of the
//! task's secrets and configs, and the file by which the health check learns of the start.

use std::{
    fs::{self, DirBuilder, File},
    io,
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, chown},
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

use serde_json::{Value, json};

use crate::RUN_MOUNT;

/// The folders of all tasks, below `/run`.
pub const TASKS: &str = "skep/held/tasks";
const HEALTHY: &str = "healthy";
const REPORTED: &str = "reported";
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Dropping it removes the folder.
pub struct Folder {
    task_id: String,
}

fn path_in(run: &str, task_id: &str) -> PathBuf {
    Path::new(run).join(TASKS).join(task_id)
}

/// Creates a folder and its parents, which only root may enter. `/run/skep` has sockets for others.
pub fn create_private(path: &Path) -> io::Result<()> {
    fs::create_dir_all(Path::new(RUN_MOUNT).join("skep"))?;
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

impl Folder {
    pub fn create(task_id: &str) -> io::Result<Folder> {
        create_private(&path_in(RUN_MOUNT, task_id))?;
        Ok(Folder { task_id: task_id.to_owned() })
    }

    /// Copies these files of the holder, and returns the mounts for the real container.
    pub fn copy(&self, paths: &[String]) -> io::Result<Vec<Value>> {
        let copy = |(number, path): (usize, &String)| {
            let [copy, on_host] =
                [RUN_MOUNT, "/run"].map(|run| path_in(run, &self.task_id).join(number.to_string()));
            let original = fs::metadata(path)?;
            fs::copy(path, &copy)?;
            chown(&copy, Some(original.uid()), Some(original.gid()))?;
            Ok(json!({ "Type": "bind", "Source": on_host, "Target": path, "ReadOnly": true }))
        };
        paths.iter().enumerate().map(copy).collect()
    }

    /// Lets the health check succeed.
    pub fn report_healthy(&self) -> io::Result<()> {
        File::create(path_in(RUN_MOUNT, &self.task_id).join(HEALTHY)).map(drop)
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        // If this fails, the next removal of orphans tries again.
        let _ = fs::remove_dir_all(path_in(RUN_MOUNT, &self.task_id));
    }
}

/// The holder's health check. The first one returns when the real container is healthy. The second
/// never returns, so that the engine starts no further ones.
pub fn check_health(task_id: &str) -> io::Result<()> {
    let folder = path_in(RUN_MOUNT, task_id);
    while folder.join(REPORTED).exists() {
        thread::park();
    }
    while !folder.join(HEALTHY).exists() {
        thread::sleep(POLL_INTERVAL);
    }
    File::create(folder.join(REPORTED)).map(drop)
}
