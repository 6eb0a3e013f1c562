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

const SUBMODULE_MODE: &[u8] = b"160000";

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
    let tracked = tracked(folder).await;
    Checkout { id: folder_id(folder).unwrap_or_else(rand::random), tracked }
}

async fn tracked(folder: &Path) -> Option<BTreeSet<PathBuf>> {
    let absolute = |path: &[u8]| cleaned(&folder.join(OsStr::from_bytes(path)));
    let listed = list_files(folder, "--recurse-submodules").await?;
    let mut paths: BTreeSet<_> = entries(&listed).map(absolute).collect();
    if paths.iter().any(|path| path.ends_with(".gitmodules")) {
        // Git may list the files of a submodule that is not checked out.
        for entry in entries(&list_files(folder, "--stage").await?) {
            let path = entry.splitn(2, |byte| *byte == b'\t').nth(1).map(absolute);
            paths.extend(
                path.filter(|path| {
                    entry.starts_with(SUBMODULE_MODE) && !path.join(".git").exists()
                }),
            );
        }
    }
    // The project may be in a repository that has nothing to do with it.
    paths.iter().any(|path| path.starts_with(folder)).then_some(paths)
}

/// The output of `git ls-files` for the whole repository; `None` if Git does not answer.
async fn list_files(folder: &Path, option: &str) -> Option<Vec<u8>> {
    let mut git = Command::new("git");
    // The option would run a program of the repository's configuration.
    git.args(["-c", "core.fsmonitor=false", "ls-files", "-z", option, "--", ":/"]);
    let output =
        git.current_dir(folder).stdin(Stdio::null()).kill_on_drop(true).output().await.ok()?;
    output.status.success().then_some(output.stdout)
}

fn entries(listed: &[u8]) -> impl Iterator<Item = &[u8]> {
    listed.split(|byte| *byte == 0).filter(|entry| !entry.is_empty())
}
