//! Gives a folder exactly the content of another, and keeps what it had.
//!
//! The folder itself stays, because it can be a mount point, the working folder of a shell, or a
//! mount of another container. All old entries leave before the first new one arrives, so an
//! interruption never leaves files of two states together.

use std::{
    fs, io,
    os::unix::fs::{MetadataExt as _, chown},
    path::{Path, PathBuf},
    process::Command,
};

/// The paths that cannot move.
#[derive(Default)]
pub struct Fixed {
    /// The paths that keep both their place and their content, such as the Compose files.
    pub spared: Vec<PathBuf>,
    /// The mount points, which stay in place but get the new content.
    pub mount_points: Vec<PathBuf>,
}

impl Fixed {
    /// Moves the content of `new` to `path`, and the earlier content to `old`.
    pub fn replace(&self, new: &Path, path: &Path, old: &Path) -> io::Result<()> {
        if is_folder(new) && is_folder(path) {
            self.move_out(path, old)?;
            return self.move_in(new, path);
        }
        if path.symlink_metadata().is_ok() {
            move_entry(path, old)?;
        }
        move_entry(new, path)
    }

    fn move_out(&self, folder: &Path, old: &Path) -> io::Result<()> {
        for entry in Vec::from_iter(fs::read_dir(folder)?) {
            let entry = entry?;
            let (path, target) = (entry.path(), old.join(entry.file_name()));
            if self.spared.contains(&path) {
                continue;
            }
            let mut fixed = self.spared.iter().chain(&self.mount_points);
            if fixed.any(|fixed| fixed.starts_with(&path)) {
                self.move_out(&path, &target)?;
            } else {
                move_entry(&path, &target)?;
            }
        }
        // The old copy has the owner of the folder, so that it can take the folder's place again.
        if is_folder(old) { copy_attributes(folder, old) } else { Ok(()) }
    }

    fn move_in(&self, new: &Path, folder: &Path) -> io::Result<()> {
        let attributes = new.metadata()?;
        for entry in Vec::from_iter(fs::read_dir(new)?) {
            let entry = entry?;
            let (path, target) = (entry.path(), folder.join(entry.file_name()));
            let has_stayed = target.symlink_metadata().is_ok();
            if !has_stayed {
                move_entry(&path, &target)?;
            } else if !self.spared.contains(&target) {
                self.move_in(&path, &target)?;
            }
        }
        set_attributes(folder, &attributes)
    }
}

/// Returns the mount points at and below a path.
pub fn mount_points(path: &Path) -> Vec<PathBuf> {
    let table = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let points = table.lines().filter_map(|line| line.split(' ').nth(4));
    let points = points.map(|point| PathBuf::from(point.replace(r"\040", " ")));
    points.filter(|point| point.starts_with(path)).collect()
}

fn is_folder(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|metadata| metadata.is_dir())
}

fn copy_attributes(from: &Path, to: &Path) -> io::Result<()> {
    set_attributes(to, &from.metadata()?)
}

fn set_attributes(folder: &Path, attributes: &fs::Metadata) -> io::Result<()> {
    chown(folder, Some(attributes.uid()), Some(attributes.gid()))?;
    fs::set_permissions(folder, attributes.permissions())
}

/// Renames a file or a folder. Between file systems, `mv` copies it with all its attributes.
fn move_entry(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to.parent().unwrap_or(to))?;
    match fs::rename(from, to) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {}
        renamed => return renamed,
    }
    let output = Command::new("mv").arg("--").args([from, to]).output()?;
    if !output.status.success() {
        return Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_gets_exactly_the_new_files_and_keeps_those_of_the_project() {
        let root = tempfile::tempdir().unwrap();
        let at = |path: &str| root.path().join(path);
        for (path, text) in [
            ("new/db.sqlite", "today"),
            ("new/disk/upload", "today"),
            ("new/deploy/compose.yaml", "deployed"),
            ("app/db.sqlite", "last month"),
            ("app/db.sqlite-wal", "last month"),
            ("app/disk/deleted", "last month"),
            ("app/deploy/compose.yaml", "edited"),
        ] {
            fs::create_dir_all(at(path).parent().unwrap()).unwrap();
            fs::write(at(path), text).unwrap();
        }
        let inodes = || ["app", "app/disk"].map(|path| at(path).metadata().unwrap().ino());
        let before = inodes();

        let spared = vec![at("app/deploy/compose.yaml")];
        let fixed = Fixed { spared, mount_points: vec![at("app/disk")] };
        fixed.replace(&at("new"), &at("app"), &at("old")).unwrap();

        assert_eq!(inodes(), before);
        for (path, expected) in [
            ("app/db.sqlite", Some("today")),
            ("app/db.sqlite-wal", None),
            ("app/disk/upload", Some("today")),
            ("app/disk/deleted", None),
            ("app/deploy/compose.yaml", Some("edited")),
            ("old/db.sqlite-wal", Some("last month")),
            ("old/disk/deleted", Some("last month")),
        ] {
            assert_eq!(fs::read_to_string(at(path)).ok().as_deref(), expected, "{path}");
        }
    }
}
