//! Restores a host path below which another file system is mounted.
//!
//! A rename of the path would take that mount along, and the operator would later delete its files
//! with the replaced ones. So the folders that lead to a mount stay, and only their other entries
//! are exchanged. The mount keeps its files: it may be read-only, or shared with other machines.

use std::{
    collections::BTreeSet,
    ffi::OsString,
    fs::{self, File},
    io,
    os::unix::ffi::OsStringExt as _,
    path::{Path, PathBuf},
};

use super::copy_metadata;

/// The path has this file while its entries are exchanged. No task starts on it then.
pub const INCOMPLETE_FILE: &str = ".skep-incomplete-restore";

/// The mount points below a path, without those that lie in another of them.
pub fn below(path: &Path) -> io::Result<Vec<PathBuf>> {
    Ok(listed_below(&fs::read("/proc/self/mountinfo")?, path))
}

fn listed_below(mountinfo: &[u8], path: &Path) -> Vec<PathBuf> {
    let lines = mountinfo.split(|byte| *byte == b'\n');
    let all: BTreeSet<PathBuf> =
        lines.filter_map(|line| line.split(|byte| *byte == b' ').nth(4)).map(unescaped).collect();
    let mut found: Vec<PathBuf> = Vec::new();
    for mount in all {
        let is_in_another = found.iter().any(|outer| mount.starts_with(outer));
        if mount.starts_with(path) && mount != path && !is_in_another {
            found.push(mount);
        }
    }
    found
}

/// The kernel writes white space and backslashes as a backslash and three octal digits.
fn unescaped(field: &[u8]) -> PathBuf {
    let mut parts = field.split(|byte| *byte == b'\\');
    let mut bytes = parts.next().unwrap_or_default().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at(part.len().min(3));
        bytes.extend(u8::from_str_radix(&String::from_utf8_lossy(digits), 8));
        bytes.extend(rest);
    }
    OsString::from_vec(bytes).into()
}

/// Gives `path` the entries of `restored`, and moves its own to `replaced`. What the backup has in
/// place of the mounts stays in `restored`.
pub fn exchange(
    path: &Path,
    restored: &Path,
    replaced: &Path,
    mounts: &[PathBuf],
) -> io::Result<()> {
    File::create_new(path.join(INCOMPLETE_FILE)).map(drop).or_else(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => Ok(()),
        _ => Err(error),
    })?;
    File::open(path)?.sync_all()?;
    exchange_entries(path, restored, replaced, mounts)?;
    fs::remove_file(path.join(INCOMPLETE_FILE))?;
    File::open(path)?.sync_all()
}

fn exchange_entries(
    live: &Path,
    restored: &Path,
    replaced: &Path,
    mounts: &[PathBuf],
) -> io::Result<()> {
    fs::create_dir(replaced)?;
    copy_metadata(live, replaced)?;
    // The backup may have nothing or a link in place of this folder. A link must not be followed.
    let is_saved = restored.symlink_metadata().is_ok_and(|found| found.is_dir());
    let saved_names = if is_saved { names(restored)? } else { BTreeSet::new() };
    let live_names = names(live)?;
    for name in live_names.union(&saved_names) {
        let entry = live.join(name);
        if name == INCOMPLETE_FILE || mounts.contains(&entry) {
            continue;
        }
        if mounts.iter().any(|mount| mount.starts_with(&entry)) {
            // An empty path names no folder, so nothing below a link is looked at.
            let saved = if is_saved { restored.join(name) } else { PathBuf::new() };
            exchange_entries(&entry, &saved, &replaced.join(name), mounts)?;
            continue;
        }
        if live_names.contains(name) {
            fs::rename(&entry, replaced.join(name))?;
        }
        if saved_names.contains(name) {
            fs::rename(restored.join(name), &entry)?;
        }
    }
    if is_saved {
        copy_metadata(restored, live)?;
    }
    File::open(replaced)?.sync_all()?;
    File::open(live)?.sync_all()
}

fn names(folder: &Path) -> io::Result<BTreeSet<OsString>> {
    folder.read_dir()?.map(|entry| Ok(entry?.file_name())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_outermost_mounts_below_the_path_count() {
        let points = ["/", "/srv/a", "/srv/a/b/c", "/srv/a/b", "/srv/ab", r"/srv/a/x\040y\134"];
        let mountinfo = points.map(|point| format!("1 2 0:3 / {point} rw - tmpfs none rw\n"));
        let found = listed_below(mountinfo.concat().as_bytes(), Path::new("/srv/a"));
        assert_eq!(found, ["/srv/a/b", r"/srv/a/x y\"].map(PathBuf::from));
    }
}
