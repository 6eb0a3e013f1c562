//! Finds out who deploys, and asks Git which files every copy of a project has.

use std::{
    collections::BTreeSet,
    ffi::OsStr,
    os::unix::{ffi::OsStrExt as _, fs::MetadataExt as _},
    path::{Path, PathBuf},
    process::Stdio,
    time::SystemTime,
};

use skep_compose::{Checkout, ComposeProject, cleaned};
use skep_ctl_base::{connect::Connection, remote::identity};
use tokio::process::Command;

const SUBMODULE_MODE: &[u8] = b"160000";
/// The tag with which `git ls-files -t` marks a file that is left out of the working tree.
const SKIPPED_TAG: &[u8] = b"S ";

/// Returns what stays the same when a folder is renamed; empty if the file system cannot tell.
pub fn folder_id_text(folder: &Path) -> String {
    let id = || {
        // Without the time of its creation, a new folder could get the ID of a removed one.
        let metadata = folder.metadata().ok()?;
        let age = metadata.created().ok()?.duration_since(SystemTime::UNIX_EPOCH).ok()?;
        Some(age.as_nanos() as u64 ^ metadata.ino().rotate_left(32))
    };
    id().map(|id| format!("{id:x}")).unwrap_or_default()
}

/// Asks Git about the project's folder. The origin is added later.
pub async fn read(project: &ComposeProject) -> Checkout {
    Checkout { origin: String::new(), tracked: tracked(project.folder()).await }
}

/// Returns who deploys: a user of the swarm, or else a login and its machine.
pub async fn origin(connection: &Connection) -> String {
    // Only a user of the swarm has a credential that expires.
    if let Some(user) = identity(connection).await.ok().filter(|user| user.expires_at.is_some()) {
        return user.name;
    }
    // Services for CI set this variable, and give each run a machine with a new name.
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    if variable("CI").is_some() {
        return "a pipeline".into();
    }
    let login = variable("SUDO_USER").or_else(|| variable("USER")).unwrap_or("root".into());
    format!("{login}@{}", hostname::get().unwrap_or_default().display())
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
            let is_submodule = entry.starts_with(SUBMODULE_MODE);
            paths.extend(path.filter(|path| is_submodule && !path.join(".git").exists()));
        }
    }
    // The project may be in a repository that has nothing to do with it.
    paths.iter().any(|path| path.starts_with(folder)).then_some(paths)
}

/// Runs `git ls-files` for the whole repository, and returns its output, or `None` if Git fails.
async fn list_files(folder: &Path, option: &str) -> Option<Vec<u8>> {
    let mut git = Command::new("git");
    // The option would run a program of the repository's configuration.
    git.args(["-c", "core.fsmonitor=false", "ls-files", "-z", option, "--", ":/"]);
    git.current_dir(folder).stdin(Stdio::null()).kill_on_drop(true);
    let output = git.output().await.ok()?;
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
