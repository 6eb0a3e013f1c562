//! Restores a host path below which another file system is mounted.
//!
//! A rename of the path would take that mount along, and the operator would later delete its files
//! with the replaced ones. So the folders that lead to a mount stay, and only their other entries
//! are exchanged. The mount keeps its files: it may be read-only, or shared with other machines.

use std::{
    collections::BTreeSet,
    ffi::OsString,
    fs, io,
    os::unix::ffi::OsStringExt as _,
    path::{Path, PathBuf},
};

use super::{IncompletePaths, copy_metadata};

/// Returns the mount points below a path, except those nested in another of them.
pub fn below(path: &Path) -> io::Result<Vec<PathBuf>> {
    Ok(outermost_below(all()?, path))
}

/// Returns whether the path is a mount point. This also detects a bind mount from the same file
/// system, which has the same device as its parent.
pub fn is_mounted(path: &Path) -> bool {
    all().is_ok_and(|all| all.contains(path))
}

fn all() -> io::Result<BTreeSet<PathBuf>> {
    Ok(listed(&fs::read("/proc/self/mountinfo")?))
}

fn listed(mountinfo: &[u8]) -> BTreeSet<PathBuf> {
    let lines = mountinfo.split(|byte| *byte == b'\n');
    lines.filter_map(|line| line.split(|byte| *byte == b' ').nth(4)).map(unescaped).collect()
}

fn outermost_below(all: BTreeSet<PathBuf>, path: &Path) -> Vec<PathBuf> {
    let mut found: Vec<PathBuf> = Vec::new();
    for mount in all {
        let is_in_another = found.iter().any(|outer| mount.starts_with(outer));
        if mount.starts_with(path) && mount != path && !is_in_another {
            found.push(mount);
        }
    }
    found
}

/// Decodes a path from the kernel's mount table, which escapes white space and backslashes as a
/// backslash and three octal digits.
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
/// place of the mounts stays in `restored`. After an error, all entries move back.
pub fn exchange(
    path: &Path,
    restored: &Path,
    replaced: &Path,
    mounts: &[PathBuf],
    incomplete: &IncompletePaths,
) -> io::Result<()> {
    // A power cut during an earlier restore may have left a record. Then only a success removes it.
    let was_complete = incomplete.add(path)?;

    let mut exchange = Exchange { mounts, moved: Vec::new() };
    let result = exchange.entries(path, restored, replaced);
    if result.is_err() {
        for (from, to) in exchange.moved.iter().rev() {
            fs::rename(to, from)?;
        }
    }

    if result.is_ok() || was_complete {
        incomplete.remove(path)?;
    }
    result
}

struct Exchange<'m> {
    mounts: &'m [PathBuf],
    /// The former and the present path of each entry that was renamed.
    moved: Vec<(PathBuf, PathBuf)>,
}

impl Exchange<'_> {
    fn entries(&mut self, live: &Path, restored: &Path, replaced: &Path) -> io::Result<()> {
        fs::create_dir(replaced)?;
        copy_metadata(live, replaced)?;
        // The backup may have nothing or a link in place of this folder. No link is followed.
        let is_saved = restored.symlink_metadata().is_ok_and(|found| found.is_dir());
        let saved_names = if is_saved { names(restored)? } else { BTreeSet::new() };
        let live_names = names(live)?;
        for name in live_names.union(&saved_names) {
            let entry = live.join(name);
            if self.mounts.contains(&entry) {
                continue;
            }
            if self.mounts.iter().any(|mount| mount.starts_with(&entry)) {
                // An empty path names no folder, so nothing below a link is looked at.
                let saved = if is_saved { restored.join(name) } else { PathBuf::new() };
                self.entries(&entry, &saved, &replaced.join(name))?;
                continue;
            }
            if live_names.contains(name) {
                self.rename(entry.clone(), replaced.join(name))?;
            }
            if saved_names.contains(name) {
                self.rename(restored.join(name), entry)?;
            }
        }
        if is_saved { copy_metadata(restored, live) } else { Ok(()) }
    }

    fn rename(&mut self, from: PathBuf, to: PathBuf) -> io::Result<()> {
        fs::rename(&from, &to)?;
        self.moved.push((from, to));
        Ok(())
    }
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
        let found = outermost_below(listed(mountinfo.concat().as_bytes()), Path::new("/srv/a"));
        assert_eq!(found, ["/srv/a/b", r"/srv/a/x y\"].map(PathBuf::from));
    }
}
