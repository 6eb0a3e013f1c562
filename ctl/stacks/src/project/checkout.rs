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
/// How `git ls-files -t` marks a file that is left out of the working tree.
const SKIPPED_TAG: &[u8] = b"S ";

/// What stays the same when a folder is renamed; `None` if the file system cannot tell. Without the
/// time of its creation, a new folder could get the ID of a removed one.
pub fn folder_id(folder: &Path) -> Option<u64> {
    let metadata = folder.metadata().ok()?;
    let age = metadata.created().ok()?.duration_since(SystemTime::UNIX_EPOCH).ok()?;
    Some(age.as_nanos() as u64 ^ metadata.ino().rotate_left(32))
}

/// Returns the ID of a folder as a project's record has it; empty if there is none.
pub fn folder_id_text(folder: &Path) -> String {
    folder_id(folder).map(|id| format!("{id:x}")).unwrap_or_default()
}

/// A folder without an ID counts as another checkout in each run.
pub async fn read(project: &ComposeProject) -> Checkout {
    let folder = project.folder();
    let tracked = tracked(folder).await;
    Checkout { id: folder_id(folder).unwrap_or_else(rand::random), tracked }
}

async fn tracked(folder: &Path) -> Option<BTreeSet<PathBuf>> {
    // A sparse checkout lacks tracked files that nobody has deleted, as an export may.
    let absolute = |path: &[u8]| cleaned(&folder.join(OsStr::from_bytes(path)));
    let tagged = list_files(folder, "-t").await?;
    let skipped = entries(&tagged).filter_map(|entry| entry.strip_prefix(SKIPPED_TAG));
    if skipped.map(absolute).any(|path| path.starts_with(folder) && !path.exists()) {
        return None;
    }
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

#[cfg(test)]
mod tests {
    use skep_testkit::requirements::{missing_programs, skipped};

    use super::*;

    #[tokio::test]
    async fn git_knows_nothing_about_a_project_whose_checkout_is_sparse() {
        if skipped(missing_programs("sparse checkouts", &["git"])) {
            return;
        }
        let folder = tempfile::tempdir().unwrap();
        for (line, is_known) in [
            ("git init -q && touch a b && git add a b", true),
            ("git update-index --skip-worktree b", true),
            ("rm b", false),
        ] {
            let status = Command::new("sh").args(["-c", line]).current_dir(&folder).status().await;
            assert!(status.unwrap().success());
            assert_eq!(tracked(folder.path()).await.is_some(), is_known, "{line}");
        }
    }
}
