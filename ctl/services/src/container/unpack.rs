//! Unpacks what a container sends, without trusting it.

use std::{
    collections::HashSet,
    ffi::OsStr,
    fs::{self, File, Permissions},
    io::{self, Read},
    os::unix::fs::{PermissionsExt as _, symlink},
    path::{Component, Path, PathBuf},
};

use rustix::fs::{AtFlags, CWD, Dev, FileType, Timespec, Timestamps, makedev, utimensat};
use skep_ctl_base::errors::one_line;
use skep_folder_copy::create_special;
use tar::{Entry, EntryType};

use super::{at, payload_files::normalized};

const SETUID_AND_SETGID: u32 = 0o6000;

/// Whether devices and setuid bits are kept. In a copy that root makes, they can give others root's
/// rights.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Privileges {
    Drop,
    Keep,
}

/// The mode and the time of an entry.
struct Attributes {
    mode: u32,
    modified: Timespec,
}

/// Makes the entry `root` of an archive the file or folder `target`; without a root, the whole
/// archive. `left_out` has paths below the root that are skipped.
///
/// The archive is unpacked into a new, empty folder, which no entry can leave. Only when it is
/// complete is the root moved into place, and no link is followed for that. So an archive reaches
/// nothing beside the target, and a broken one changes nothing.
pub fn unpack(
    mut archive: impl Read,
    root: Option<&OsStr>,
    target: &Path,
    privileges: Privileges,
    left_out: &[PathBuf],
) -> io::Result<()> {
    let parent =
        target.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    // Within the target's file system, which may be a mount of its own.
    let home = if is_folder(target) { target } else { parent };
    if !home.is_dir() {
        return Err(at(home)(io::Error::other("there is no such folder; create it first")));
    }
    let staging = tempfile::Builder::new()
        .prefix(".skep-cp-")
        .permissions(Permissions::from_mode(0o700))
        .tempdir_in(home);
    let staging = staging.map_err(|error| at(home)(error.kind().into()))?;
    let mut unpacker =
        Unpacker { into: staging.path().join("files"), privileges, folders: Vec::new() };
    fs::create_dir(&unpacker.into)?;
    let top = Path::new(root.unwrap_or_default());
    let left_out: HashSet<_> = left_out.iter().map(|path| top.join(path)).collect();
    for entry in tar::Archive::new(&mut archive).entries()? {
        let entry = entry?;
        let name = entry.path()?.into_owned();
        if left_out.contains(&normalized(&name)) {
            continue;
        }
        unpacker.create(entry, &name).map_err(at(&name))?;
    }
    io::copy(&mut archive, &mut io::sink())?;

    let source = root.map_or(unpacker.into.clone(), |root| unpacker.into.join(root));
    fs::symlink_metadata(&source)
        .map_err(|_| io::Error::other("the archive lacks what was asked for"))?;
    if root.is_none() && home == target {
        // The folder that receives the contents keeps its mode.
        unpacker.folders.retain(|(path, _)| *path != source);
    }
    move_into_place(&source, target)?;
    staging.close()?;
    // Folders get their modes last, which may forbid writing.
    for (path, attributes) in unpacker.folders.iter().rev() {
        if let Ok(relative) = path.strip_prefix(&source) {
            let path = target.join(relative);
            attributes.apply(&path).map_err(at(&path))?;
        }
    }
    Ok(())
}

struct Unpacker {
    into: PathBuf,
    privileges: Privileges,
    folders: Vec<(PathBuf, Attributes)>,
}

impl Unpacker {
    /// Creates an entry. It replaces no earlier one.
    fn create(&mut self, mut entry: Entry<'_, impl Read>, name: &Path) -> io::Result<()> {
        let (path, header) = (self.path_of(name)?, entry.header().clone());
        let link = entry.link_name()?.unwrap_or_default().into_owned();
        let modified = Timespec { tv_sec: header.mtime()?.try_into().unwrap_or(0), tv_nsec: 0 };
        let mut attributes = Attributes { mode: header.mode()?, modified };

        let special = |kind, device: Dev| {
            create_special(CWD, path.as_os_str().as_encoded_bytes(), kind, device as _)
        };
        let device = || {
            io::Result::Ok(makedev(
                header.device_major()?.unwrap_or(0),
                header.device_minor()?.unwrap_or(0),
            ))
        };
        let warn = |what: &str| {
            eprintln!("Warning: {} {what} without --archive", one_line(&name.to_string_lossy()))
        };

        match header.entry_type() {
            EntryType::Directory => {
                create_folder(&path)?;
                self.folders.push((path, attributes));
                return Ok(());
            }
            EntryType::Link => return fs::hard_link(self.path_of(&link)?, &path),
            EntryType::Symlink => symlink(link, &path)?,
            EntryType::Fifo => special(FileType::Fifo, 0)?,
            EntryType::Char | EntryType::Block if self.privileges == Privileges::Drop => {
                warn("is a device, and is not copied");
                return Ok(());
            }
            EntryType::Char => special(FileType::CharacterDevice, device()?)?,
            EntryType::Block => special(FileType::BlockDevice, device()?)?,
            _ => {
                if io::copy(&mut entry, &mut File::create_new(&path)?)? < entry.size() {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
            }
        }

        if self.privileges == Privileges::Drop && attributes.mode & SETUID_AND_SETGID != 0 {
            warn("loses its setuid and setgid bits");
            attributes.mode &= !SETUID_AND_SETGID;
        }
        attributes.apply(&path)
    }

    /// Returns the local path of an archive entry, and creates its parent folders. The path may
    /// pass only through real folders, not through links.
    fn path_of(&self, name: &Path) -> io::Result<PathBuf> {
        let mut path = self.into.clone();
        for component in name.components() {
            match component {
                Component::Normal(part) => {
                    create_folder(&path)?;
                    path.push(part);
                }
                Component::ParentDir => return Err(io::Error::other("it leads out of the copy")),
                _ => {}
            }
        }
        Ok(path)
    }
}

impl Attributes {
    fn apply(&self, path: &Path) -> io::Result<()> {
        let times = Timestamps { last_access: self.modified, last_modification: self.modified };
        utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?;
        if path.is_symlink() {
            return Ok(());
        }
        fs::set_permissions(path, Permissions::from_mode(self.mode))
    }
}

fn is_folder(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|found| found.is_dir())
}

fn create_folder(path: &Path) -> io::Result<()> {
    if is_folder(path) { Ok(()) } else { fs::create_dir(path) }
}

fn move_into_place(source: &Path, target: &Path) -> io::Result<()> {
    let existing = fs::symlink_metadata(target).ok().map(|found| found.is_dir());
    let refused = |why: &str| Err(at(target)(io::Error::other(why.to_owned())));
    match (is_folder(source), existing) {
        (true, Some(true)) => fs::read_dir(source)?.try_for_each(|entry| {
            let entry = entry?;
            move_into_place(&entry.path(), &target.join(entry.file_name()))
        }),
        (true, Some(false)) => refused("it is no folder, and is not replaced by one"),
        (false, Some(true)) => refused("it is a folder, and is not replaced by a file"),
        _ => fs::rename(source, target).map_err(at(target)),
    }
}

#[cfg(test)]
mod tests {
    use tar::EntryType::{Directory, Link, Regular, Symlink};

    use super::*;

    /// Names are written as they are, which the builder would refuse.
    fn archive(entries: &[(EntryType, &str, &str)]) -> Vec<u8> {
        let mut builder = tar::Builder::new(Vec::new());
        for (kind, name, link) in entries {
            let (mut header, data) =
                (tar::Header::new_old(), if *kind == Regular { "new" } else { "" });
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            header.as_old_mut().linkname[..link.len()].copy_from_slice(link.as_bytes());
            header.set_entry_type(*kind);
            header.set_mode(0o4555);
            header.set_mtime(1);
            header.set_size(data.len() as u64);
            header.set_cksum();
            builder.append(&header, data.as_bytes()).unwrap();
        }
        builder.into_inner().unwrap()
    }

    fn names(dir: &Path) -> Vec<String> {
        let mut names: Vec<_> = fs::read_dir(dir)
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        names
    }

    #[test]
    fn no_archive_writes_outside_of_the_target() {
        let dir = tempfile::tempdir().unwrap();
        let (outside, target) = (dir.path().join("outside"), dir.path().join("target"));
        let (absolute, file) = (outside.to_str().unwrap(), outside.join("file"));
        fs::create_dir(&outside).unwrap();
        fs::write(&file, "old").unwrap();
        let cases: [&[_]; 8] = [
            &[(Regular, "data/../../../../outside/file", "")],
            &[(Regular, file.to_str().unwrap(), "")],
            &[(Regular, "outside/file", "")],
            &[(Symlink, "data/link", absolute), (Regular, "data/link/file", "")],
            &[(Symlink, "data/link", file.to_str().unwrap()), (Regular, "data/link", "")],
            &[(Link, "data/link", file.to_str().unwrap()), (Regular, "data/link", "")],
            // Links that an earlier copy has left in the target.
            &[(Regular, "data/to-folder/file", "")],
            &[(Regular, "data/to-file", "")],
        ];
        for entries in cases {
            fs::create_dir(&target).unwrap();
            std::os::unix::fs::symlink(&outside, target.join("to-folder")).unwrap();
            std::os::unix::fs::symlink(&file, target.join("to-file")).unwrap();
            let _ = unpack(
                &*archive(&[&[(Directory, "data", "")], entries].concat()),
                Some("data".as_ref()),
                &target,
                Privileges::Drop,
                &[],
            );
            assert_eq!(fs::read_to_string(&file).unwrap(), "old", "{entries:?}");
            assert_eq!(
                [names(dir.path()), names(&outside)].concat(),
                ["outside", "target", "file"],
                "{entries:?}"
            );
            fs::remove_dir_all(&target).unwrap();
        }
    }

    #[test]
    fn folders_keep_their_modes_and_devices_are_left_out() {
        let dir = tempfile::tempdir().unwrap();
        let (target, entries) = (
            dir.path().join("copy"),
            [
                (Directory, "data", ""),
                (EntryType::Fifo, "data/pipe", ""),
                (EntryType::Block, "data/disk", ""),
                (Regular, "data/file", ""),
            ],
        );
        unpack(&*archive(&entries), Some("data".as_ref()), &target, Privileges::Drop, &[]).unwrap();
        assert_eq!(
            (names(&target), fs::metadata(&target).unwrap().permissions().mode() & 0o777),
            (vec!["file".into(), "pipe".into()], 0o555)
        );
        fs::set_permissions(target, Permissions::from_mode(0o700)).unwrap();
    }

    #[test]
    fn a_broken_archive_changes_nothing_and_a_whole_one_has_no_setuid_files() {
        let dir = tempfile::tempdir().unwrap();
        let (target, whole) = (dir.path().join("copy"), archive(&[(Regular, "file", "")]));
        fs::write(&target, "old").unwrap();
        unpack(&whole[..513], Some("file".as_ref()), &target, Privileges::Drop, &[]).unwrap_err();
        assert_eq!(
            (fs::read_to_string(&target).unwrap(), names(dir.path())),
            ("old".into(), vec!["copy".into()])
        );
        unpack(&*whole, Some("file".as_ref()), &target, Privileges::Drop, &[]).unwrap();
        assert_eq!(fs::read_to_string(&target).unwrap(), "new");
        assert_eq!(
            std::os::unix::fs::MetadataExt::mode(&fs::metadata(&target).unwrap()) & 0o7000,
            0
        );
    }
}
