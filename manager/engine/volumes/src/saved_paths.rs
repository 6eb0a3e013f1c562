//! Copies and replaces the host paths that backups have. A path is a folder or a single file.
//!
//! A restore downloads into a hidden folder beside the path. The commit renames the former data,
//! which Skep never deletes, and then gives its name to the new data. A mount point cannot be
//! renamed, so it must be empty; the hidden folder is inside it then.

mod incomplete;
pub(super) mod mounts;

use std::{
    ffi::OsStr,
    fs::{self, File, FileTimes},
    io,
    os::unix::fs::{MetadataExt as _, chown},
    path::{Path, PathBuf},
    sync::Arc,
};

use skep_objects::backups::data_names;
use tonic::Status;

pub use self::incomplete::IncompletePaths;
use super::{
    Volumes,
    commit::lost_for_good,
    host_paths::create_without_links,
    streams::blocking,
    transfers::{Incoming, Transfer},
};

const STAGING_PREFIX: &str = ".skep-restore-";
/// The digits after the name of the path in that of the hidden folder.
const RANDOM_DIGITS: usize = 8;

/// The hidden folder of a restore. Dropping it deletes that folder.
pub struct Staged {
    pub folder: PathBuf,
    /// The restored folder or file in it, once that is complete.
    pub data: Option<PathBuf>,
    path: PathBuf,
}

impl Volumes {
    /// Resolves the symbolic links in a host path. Fails if the path does not exist.
    pub(super) async fn host_path(&self, path: &Path) -> Result<PathBuf, Status> {
        let given = path.to_owned();
        let resolve = move || match given.canonicalize() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            resolved => resolved.map(Some),
        };
        self.on_host(resolve).await?.ok_or_else(|| {
            Status::not_found(format!("it lacks the host path {}; mount its disk", path.display()))
        })
    }

    /// Resolves a path like [`Self::host_path`], but refuses one whose restore stopped halfway. A
    /// mix of old and restored files must not become the newest backup.
    pub(super) async fn whole_host_path(&self, path: &Path) -> Result<PathBuf, Status> {
        let found = self.host_path(path).await?;
        let (checked, incomplete) = (found.clone(), self.incomplete_paths());
        if blocking(move || Ok(incomplete.contains(&checked))).await? {
            let why = format!("a restore of {} has stopped halfway; repeat it", path.display());
            return Err(Status::failed_precondition(why));
        }
        Ok(found)
    }

    pub(super) fn incomplete_paths(&self) -> IncompletePaths {
        IncompletePaths::new(&self.temporary_folder)
    }

    /// Returns the resolved host path for `name`, if it is a single file.
    pub(super) async fn single_file(&self, name: &str) -> Result<Option<PathBuf>, Status> {
        let Some(path) = data_names::path(name) else { return Ok(None) };
        let path = self.host_path(path).await?;
        blocking(move || Ok(path.metadata()?.is_file().then_some(path))).await
    }

    /// Copies a file whose tasks are stopped into the temporary volume.
    pub(super) async fn copy_file(&self, file: PathBuf, transfer: &Transfer) -> Result<(), Status> {
        let folder = self.folder(&transfer.temporary_name).await?;
        let copy = folder.join(file.file_name().unwrap_or_default());
        let target = copy.clone();
        blocking(move || fs::copy(&file, &target).and_then(|_| copy_metadata(&file, &target)))
            .await?;
        *transfer.incoming.lock().await = Incoming::Dump(copy);
        Ok(())
    }

    pub(super) async fn stage(&self, path: &Path) -> Result<Staged, Status> {
        let path = path.to_owned();
        self.on_host(move || Staged::new(path)).await
    }

    /// Moves the staged data of a transfer into its host path. Safe to repeat.
    pub(super) async fn commit_path(&self, transfer: Arc<Transfer>, id: u64) -> Result<(), Status> {
        let incomplete = self.incomplete_paths();
        let commit = move || {
            let mut incoming = transfer.incoming.blocking_lock();
            match std::mem::take(&mut *incoming) {
                Incoming::Staged(staged) => {
                    let mounts = mounts::below(&staged.path)?;
                    staged.commit(id, &mounts, &incomplete)?;
                }
                Incoming::Committed => {}
                _ => return Ok(false),
            }
            *incoming = Incoming::Committed;
            Ok(true)
        };
        if blocking(commit).await? { Ok(()) } else { Err(lost_for_good()) }
    }
}

impl Staged {
    fn new(path: PathBuf) -> io::Result<Staged> {
        let parent = checked_parent(&path)?;
        let place = if is_mount_point(&path, parent) { &path } else { parent };
        Staged::inside(place, path.clone())
    }

    /// Creates the hidden folder in `place`, which is the path itself for a mount point. Also
    /// removes what an interrupted restore of this path has left.
    fn inside(place: &Path, path: PathBuf) -> io::Result<Staged> {
        if place == path && !is_empty(&path)? {
            return Err(io::Error::other(format!(
                "{} is a mount point, and has files; move them away, or restore with --as",
                path.display()
            )));
        }
        let prefix = format!("{STAGING_PREFIX}{}-", path.file_name().unwrap_or_default().display());
        for entry in place.read_dir()?.flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.strip_prefix(&prefix).is_some_and(|rest| rest.len() == RANDOM_DIGITS) {
                fs::remove_dir_all(entry.path())?;
            }
        }
        let folder = place.join(format!("{prefix}{:08x}", rand::random::<u32>()));
        std::os::unix::fs::DirBuilderExt::mode(&mut fs::DirBuilder::new(), 0o700)
            .create(&folder)?;
        Ok(Staged { folder, data: None, path })
    }

    fn commit(
        mut self,
        transfer_id: u64,
        mounts: &[PathBuf],
        incomplete: &IncompletePaths,
    ) -> io::Result<()> {
        let data = self.data.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let parent = checked_parent(&self.path)?;
        if self.folder.parent() == Some(&self.path) {
            return self.fill_mount_point(&data, incomplete);
        }
        let replaced = self.beside("replaced", transfer_id);
        if !mounts.is_empty() {
            if !data.symlink_metadata()?.is_dir() {
                return Err(io::Error::other("the backup is a file; restore it with --as"));
            }
            // Dropping the hidden folder would delete what the backup has for the mounts.
            let unrestored = self.beside("unrestored", transfer_id);
            fs::rename(&data, &unrestored)?;
            if let Err(error) =
                mounts::exchange(&self.path, &unrestored, &replaced, mounts, incomplete)
            {
                fs::rename(unrestored, data)?;
                return Err(error);
            }
            return File::open(parent)?.sync_all();
        }
        // This removes only an empty folder.
        let has_data = match fs::remove_dir(&self.path) {
            Err(error) => error.kind() != io::ErrorKind::NotFound,
            Ok(()) => false,
        };
        if has_data {
            fs::rename(&self.path, &replaced)?;
        }
        if let Err(error) = fs::rename(data, &self.path) {
            if has_data {
                fs::rename(&replaced, &self.path)?;
            }
            return Err(error);
        }
        File::open(parent)?.sync_all()?;
        incomplete.forget(&self.path)
    }

    /// Returns a sibling of the path, for data that this restore leaves to the operator.
    fn beside(&self, word: &str, transfer_id: u64) -> PathBuf {
        let mut name = self.path.clone().into_os_string();
        name.push(format!(".{word}-{:08x}", transfer_id >> 32));
        name.into()
    }

    /// Moves the restored files into an empty mount point. After a failure the hidden folder stays,
    /// so that the path does not look complete.
    fn fill_mount_point(&mut self, data: &Path, incomplete: &IncompletePaths) -> io::Result<()> {
        if !is_empty(&self.path)? {
            return Err(io::Error::other(format!(
                "{} has got files meanwhile",
                self.path.display()
            )));
        }

        incomplete.add(&self.path)?;
        let folder = std::mem::take(&mut self.folder);
        for entry in Vec::from_iter(data.read_dir()?) {
            let name = entry?.file_name();
            if name != LOST_AND_FOUND {
                fs::rename(data.join(&name), self.path.join(&name))?;
            }
        }
        copy_metadata(data, &self.path)?;
        File::open(&self.path)?.sync_all()?;
        fs::remove_dir_all(folder)?;
        incomplete.remove(&self.path)
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        let folder = std::mem::take(&mut self.folder);
        // The folder may hold millions of files, so a thread deletes it. The next restore removes
        // whatever is left.
        if !folder.as_os_str().is_empty() && fs::remove_dir(&folder).is_err() {
            let _ = std::thread::Builder::new().spawn(move || fs::remove_dir_all(folder));
        }
    }
}

const LOST_AND_FOUND: &str = "lost+found";

/// Whether this path is a mount point that has the hidden folder of a restore.
pub fn has_staged_data(path: &Path) -> bool {
    let is_mounted = path.parent().is_some_and(|parent| is_mount_point(path, parent));
    is_mounted
        && path
            .read_dir()
            .into_iter()
            .flatten()
            .flatten()
            .any(|entry| is_staging(&entry.file_name()))
}

fn is_staging(name: &OsStr) -> bool {
    name.as_encoded_bytes().starts_with(STAGING_PREFIX.as_bytes())
}

/// Creates the parent. A task may have made a link of the path or a parent, to have other files
/// replaced.
fn checked_parent(path: &Path) -> io::Result<&Path> {
    let parent = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    let behind_link = || {
        io::Error::other(format!(
            "{} is behind a symbolic link or a file; scale its service to 0, and name the real folder with --as",
            path.display()
        ))
    };
    match create_without_links(parent) {
        Err(error) if error.kind() == io::ErrorKind::Other => Err(behind_link()),
        Ok(()) if path.is_symlink() => Err(behind_link()),
        created => created.map(|()| parent),
    }
}

fn is_mount_point(path: &Path, parent: &Path) -> bool {
    let device =
        |path: &Path| path.metadata().ok().filter(|found| found.is_dir()).map(|found| found.dev());
    device(path).is_some_and(|mounted| Some(mounted) != device(parent) || mounts::is_mounted(path))
}

fn is_empty(folder: &Path) -> io::Result<bool> {
    for entry in folder.read_dir()? {
        let name = entry?.file_name();
        if name != LOST_AND_FOUND && !is_staging(&name) {
            return Ok(false);
        }
    }
    Ok(true)
}

fn copy_metadata(from: &Path, to: &Path) -> io::Result<()> {
    let found = from.metadata()?;
    chown(to, Some(found.uid()), Some(found.gid()))?;
    fs::set_permissions(to, found.permissions())?;
    File::open(to)?.set_times(FileTimes::new().set_modified(found.modified()?))
}

#[cfg(test)]
mod tests;
