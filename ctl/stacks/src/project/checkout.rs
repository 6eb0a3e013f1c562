//! Tells one copy of a project from another, and asks Git which files every copy has.

use std::{
    collections::BTreeSet,
    ffi::OsStr,
    os::unix::{ffi::OsStrExt as _, fs::MetadataExt as _},
    path::{Path, PathBuf},
    process::Stdio,
    time::SystemTime,
};

use skep_stack::{Checkout, ComposeProject, cleaned};
use tokio::process::Command;

/// What stays the same when a folder is renamed; `None` if the file system cannot tell. Without the
/// time of its creation, a new folder could get the ID of a removed one.
pub fn folder_id(folder: &Path) -> Option<u64> {
    let metadata = folder.metadata().ok()?;
    let age = metadata.created().ok()?.duration_since(SystemTime::UNIX_EPOCH).ok()?;
    Some(age.as_nanos() as u64 ^ metadata.ino().rotate_left(32))
}

/// A folder without an ID counts as another checkout in each run.
pub async fn read(project: &ComposeProject) -> Checkout {
    let folder = project.folder();
    let tracked = if project.has_own_paths() { tracked(folder).await } else { None };
    Checkout { id: folder_id(folder).unwrap_or_else(rand::random), tracked }
}

async fn tracked(folder: &Path) -> Option<BTreeSet<PathBuf>> {
    let mut git = Command::new("git");
    // The option would run a program of the repository's configuration.
    git.args(["-c", "core.fsmonitor=false", "ls-files", "-z", "--recurse-submodules", "--", ":/"]);
    let output =
        git.current_dir(folder).stdin(Stdio::null()).kill_on_drop(true).output().await.ok()?;
    let paths = output.stdout.split(|byte| *byte == 0).filter(|path| !path.is_empty());
    let paths =
        BTreeSet::from_iter(paths.map(|path| cleaned(&folder.join(OsStr::from_bytes(path)))));
    // The project may be in a repository that has nothing to do with it.
    (output.status.success() && paths.iter().any(|path| path.starts_with(folder))).then_some(paths)
}
