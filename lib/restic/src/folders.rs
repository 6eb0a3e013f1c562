//! Saves and restores a folder. A snapshot has it at its top, so that its owner and mode count.

use std::{
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use serde::Deserialize;
use skep_proto::skep::ResticProgress;
use tokio::sync::watch;

use crate::{
    Restic, ResticError,
    call::{Call, NO_TIMEOUT, Stdout, Version, checked_id, parse},
    error::Done,
};

/// The first version that can restore holes.
const SPARSE_VERSION: Version = (0, 15);
/// The first version that can leave extended attributes as they are.
const EXCLUDE_XATTR_VERSION: Version = (0, 18);

/// Gets `done_bytes` and `total_bytes` about once a second.
pub type Progress = watch::Sender<ResticProgress>;

/// Whether the files may change while restic reads them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// Programs use the files. Those that they delete meanwhile are left out.
    Live,
    /// Nothing changes the files. A file that vanishes is an error.
    Copy,
}

/// The parameters of [`Restic::save_folder`].
pub struct Save<'s> {
    /// A folder or a file. The snapshot has only its last name.
    pub path: &'s Path,
    /// Whether the files may change while they are read.
    pub source: Source,
    /// The host of the snapshot.
    pub host: &'s str,
    /// The tags of the snapshot.
    pub tags: &'s [String],
    /// The previous snapshot. restic skips the files whose inode, size and times are as they were
    /// there. Without it, or if it is gone or damaged, all files are read.
    pub parent: Option<&'s str>,
}

#[derive(Deserialize)]
struct Stats {
    total_size: u64,
}

impl Restic {
    /// Returns the ID of the snapshot, its size and its number of files. Fails if a file cannot be
    /// read; restic has saved a snapshot without it then.
    pub async fn save_folder(&self, save: &Save<'_>, progress: &Progress) -> Done<ResticProgress> {
        match self.save_after(save.parent, save, progress).await {
            Err(ResticError::NoSnapshot | ResticError::Damaged(_)) if save.parent.is_some() => {
                self.save_after(None, save, progress).await
            }
            saved => saved,
        }
    }

    /// Returns the size of the snapshot's data in the repository. No restore takes less space.
    pub async fn stored_size(&self, snapshot_id: &str) -> Done<u64> {
        self.size(snapshot_id, "--mode=raw-data").await
    }

    /// Returns the total size of the snapshot's files. Only sparse files take less space.
    pub async fn full_size(&self, snapshot_id: &str) -> Done<u64> {
        self.size(snapshot_id, "--mode=restore-size").await
    }

    async fn size(&self, snapshot_id: &str, mode: &str) -> Done<u64> {
        let arguments = ["stats", "--json", "--no-lock", mode, checked_id(snapshot_id)?];
        let output = self.run(&Call::new(&arguments, NO_TIMEOUT)).await?;
        // Version 0.19.0 first prints a line of progress.
        let last_line = output.trim_ascii().rsplit(|byte| *byte == b'\n').next();
        Ok(parse::<Stats>(last_line.unwrap_or_default())?.total_size)
    }

    /// Restores the snapshot's top folder or file into an empty folder, and returns its path.
    pub async fn restore_into(
        &self,
        snapshot_id: &str,
        parent: &Path,
        progress: &Progress,
    ) -> Done<PathBuf> {
        self.restore_below(snapshot_id, parent, None, progress).await?;
        let entries = parent.read_dir().into_iter().flatten().flatten();
        match &Vec::from_iter(entries)[..] {
            [only] if only.file_type().is_ok_and(|kind| kind.is_dir() || kind.is_file()) => {
                Ok(only.path())
            }
            _ => Err(ResticError::Failed("the snapshot is not of one folder or file".into())),
        }
    }

    /// Gives an empty folder the content, owner and mode of the snapshot's top folder of the same
    /// name.
    pub async fn restore(&self, snapshot_id: &str, folder: &Path, progress: &Progress) -> Done {
        let (parent, name) = split(folder)?;
        let before = times(folder);
        // Nothing else of the snapshot may appear beside the folder.
        self.restore_below(snapshot_id, parent, Some(name), progress).await?;
        // restic also succeeds if nothing matches. Otherwise it has set the folder's metadata.
        if times(folder).is_none_or(|after| Some(after) == before) {
            return Err(ResticError::Failed(format!("the snapshot has no folder {name}")));
        }
        Ok(())
    }

    /// Takes no lock, so that the lock of a destroyed machine cannot delay it. Versions before 0.16
    /// report no progress.
    async fn restore_below(
        &self,
        snapshot_id: &str,
        parent: &Path,
        only: Option<&str>,
        progress: &Progress,
    ) -> Done {
        let version = self.version().await?;
        let include = only.map(|name| format!("--include=/{name}"));
        let mut arguments = vec!["restore", "--json", "--no-lock", "--target=."];
        arguments.extend(include.as_deref());
        arguments.extend((version >= SPARSE_VERSION).then_some("--sparse"));
        // The files keep the labels that this machine gives them.
        let labels = "--exclude-xattr=security.selinux";
        arguments.extend((version >= EXCLUDE_XATTR_VERSION).then_some(labels));
        arguments.push(checked_id(snapshot_id)?);
        let call = Call {
            folder: Some(parent.to_owned()),
            stdout: Stdout::Progress(progress.clone()),
            ..Call::new(&arguments, NO_TIMEOUT)
        };
        self.run(&call).await.map(drop)
    }

    async fn save_after(
        &self,
        parent: Option<&str>,
        save: &Save<'_>,
        progress: &Progress,
    ) -> Done<ResticProgress> {
        let (folder, name) = split(save.path)?;
        // The name of a host path could look like an option.
        let name = format!("./{name}");
        let mut arguments = vec!["backup", &name];
        match parent {
            Some(id) => arguments.extend(["--parent", checked_id(id)?]),
            // restic would choose a parent by the path, which says nothing about the data.
            None => arguments.push("--force"),
        }
        let call = Call {
            folder: Some(folder.to_owned()),
            files_may_vanish: save.source == Source::Live,
            ..Call::new(&arguments, NO_TIMEOUT)
        };
        self.back_up(call, save.host, save.tags, progress.clone()).await
    }
}

fn split(path: &Path) -> Done<(&Path, &str)> {
    let parts = path.parent().zip(path.file_name().and_then(|name| name.to_str()));
    parts.ok_or_else(|| ResticError::Failed(format!("{} has no name", path.display())))
}

/// `None` if it is not a folder.
fn times(folder: &Path) -> Option<[i64; 3]> {
    let found = folder.symlink_metadata().ok().filter(|found| found.is_dir())?;
    Some([found.mtime(), found.ctime(), found.ctime_nsec()])
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_link_does_not_count_as_the_restored_folder() {
        let root = tempfile::tempdir().unwrap();
        let link = root.path().join("_data");
        std::os::unix::fs::symlink(".", &link).unwrap();
        assert!(super::times(root.path()).is_some() && super::times(&link).is_none());
    }
}
