//! Reads and writes single paths of a folder that is in use. No link is followed.

use std::{
    fs::File,
    io::{self, Read as _, Write as _},
    os::fd::{AsFd as _, OwnedFd},
    path::Path,
};

use rustix::{
    fs::{self, AtFlags, FileType, Gid, Mode, OFlags, Stat, Uid},
    io::Errno,
};

use super::{BYTES_MAX, Change, Kind, digest};
use crate::{
    entry::{kind, mode},
    error::invalid,
    platform::sync_file_system,
    walk::{DEPTH_MAX, SAFELY, is_gone, open_folder},
};

/// Merges of one folder do not overlap, so one name is enough.
const TEMPORARY_NAME: &str = ".skep-new";
const EXECUTE: u32 = 0o111;
const READ: u32 = 0o444;
const READ_BY_OTHERS: u32 = 0o004;
const PERMISSIONS: u32 = 0o777;
const FOLDER_MODE: u32 = 0o755;

/// The current content of a path in the folder.
pub enum Present {
    Entry {
        kind: Kind,
        data: Vec<u8>,
        access: Option<Access>,
    },
    /// A special or very large file, a database with writes in its log, or a path below
    /// something that is no folder.
    Other,
}

/// An owner and a mode.
#[derive(Clone, Copy)]
pub struct Access {
    uid: u32,
    gid: u32,
    mode: u32,
}

impl Access {
    fn of(stat: &Stat) -> Access {
        Access { uid: stat.st_uid, gid: stat.st_gid, mode: mode(stat) & PERMISSIONS }
    }

    fn set(self, file: &File) -> io::Result<()> {
        if self.uid == u32::MAX || self.gid == u32::MAX {
            return Err(invalid("invalid owner"));
        }
        fs::fchown(file, Some(Uid::from_raw(self.uid)), Some(Gid::from_raw(self.gid)))?;
        Ok(fs::fchmod(file, Mode::from_raw_mode(self.mode as _))?)
    }
}

impl Present {
    pub const NOTHING: Present =
        Present::Entry { kind: Kind::Nothing, data: Vec::new(), access: None };

    pub fn is_folder(&self) -> bool {
        matches!(self, Present::Entry { kind: Kind::Folder, .. })
    }

    pub fn into_data(self) -> Option<Vec<u8>> {
        let Present::Entry { data, .. } = self else { return None };
        Some(data)
    }

    /// Returns whether the change was made already: the entry has the change's digest and, if it is
    /// a file, its execute permission.
    pub fn is_as_in(&self, change: &Change) -> bool {
        let Present::Entry { kind, data, access } = self else { return false };
        if digest(*kind, data) != change.digest {
            return false;
        }
        if *kind != Kind::File {
            return true;
        }
        // A change sets only the execute permission of an existing file, so only that is compared.
        access.is_some_and(|access| (access.mode & EXECUTE == 0) == (change.mode & EXECUTE == 0))
    }

    /// Returns whether the change may replace this entry. The entry must be readable. Unless the
    /// change is forced, the entry must also have the new digest or an expected one, and a folder
    /// is not replaced by a file or link.
    pub fn may_get(&self, change: &Change) -> bool {
        // Not even force replaces what cannot be read, and so cannot be put into the store.
        let Present::Entry { kind, data, .. } = self else { return false };
        let found = digest(*kind, data);
        if change.is_forced || found == change.digest {
            return true;
        }
        // A file replaces a folder only by force.
        if self.is_folder() && matches!(change.kind(), Kind::File | Kind::Link) {
            return false;
        }
        // Anything unexpected is from the other program.
        change.expected.contains(&found)
    }
}

pub struct Folder(OwnedFd);

impl Folder {
    pub fn open(root: &Path) -> io::Result<Folder> {
        Ok(Folder(File::open(root)?.into()))
    }

    pub fn sync(&self) -> io::Result<()> {
        sync_file_system(&self.0)
    }

    pub fn read(&self, path: &str) -> io::Result<Present> {
        let read = self.parent(path, false).and_then(|(parent, name)| read_at(&parent, name));
        match read {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Present::NOTHING),
            Err(error) if is_gone(&error) => Ok(Present::Other),
            read => read,
        }
    }

    /// Makes a change at a path that has `present`.
    pub fn write(&self, change: &Change, present: &Present) -> io::Result<()> {
        let (parent, name) = self.parent(&change.path, change.kind() != Kind::Nothing)?;
        if present.is_folder() {
            match (fs::unlinkat(&parent, name, AtFlags::REMOVEDIR), change.kind()) {
                // A folder stays if it has files of the other program, or is a mount point.
                (Err(Errno::NOTEMPTY | Errno::BUSY), Kind::Nothing | Kind::Folder) => return Ok(()),
                (removed, _) => removed?,
            }
        }
        let data = change.data.as_deref().unwrap_or_default();
        let access = access(change, present, Access::of(&fs::fstat(&parent)?));
        match change.kind() {
            Kind::Nothing => return remove(&parent, name),
            Kind::Folder => {
                remove(&parent, name)?;
                return create_folder(&parent, name, access).map(drop);
            }
            Kind::Link => {
                remove(&parent, TEMPORARY_NAME)?;
                fs::symlinkat(data, &parent, TEMPORARY_NAME)?;
            }
            Kind::File => {
                remove(&parent, TEMPORARY_NAME)?;
                let flags = SAFELY | OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL;
                let mut file = File::from(fs::openat(&parent, TEMPORARY_NAME, flags, Mode::RUSR)?);
                if let Err(error) = file.write_all(data).and_then(|()| access.set(&file)) {
                    return remove(&parent, TEMPORARY_NAME).and(Err(error));
                }
            }
        }
        Ok(fs::renameat(&parent, TEMPORARY_NAME, &parent, name)?)
    }

    /// Opens the parent folder of `path`, and returns it with the last component. Missing folders
    /// are created if `creates` is set.
    fn parent<'p>(&self, path: &'p str, creates: bool) -> io::Result<(OwnedFd, &'p str)> {
        let mut names: Vec<_> = path.split('/').collect();
        if names.len() > DEPTH_MAX || names.iter().any(|name| ["", ".", ".."].contains(name)) {
            return Err(invalid("the path leads out of the folder, or is too deep"));
        }
        let last = names.pop().unwrap_or_default();
        let mut parent = self.0.try_clone()?;
        for name in names {
            parent = match open_folder(&parent, name.as_bytes()) {
                Err(error) if creates && error.kind() == io::ErrorKind::NotFound => {
                    let access = Access { mode: FOLDER_MODE, ..Access::of(&fs::fstat(&parent)?) };
                    create_folder(&parent, name, access)?
                }
                opened => opened?,
            };
        }
        Ok((parent, last))
    }
}

/// Chooses the owner and the mode that a path gets. The program that uses the folder may have given
/// its files to another user, and relies on that.
fn access(change: &Change, present: &Present, of_parent: Access) -> Access {
    let mode = change.mode & PERMISSIONS;
    match present {
        Present::Entry { kind: Kind::File, access: Some(old), .. }
            if change.kind() == Kind::File =>
        {
            // A file keeps its owner and its mode. Whoever may read an executable may execute it.
            let execute = if mode & EXECUTE == 0 { 0 } else { (old.mode & READ) >> 2 };
            Access { mode: old.mode & !EXECUTE | execute, ..*old }
        }
        // A new entry that everybody may read gets the owner of its folder.
        _ if mode & READ_BY_OTHERS != 0 => Access { mode, ..of_parent },
        _ => Access { uid: change.uid, gid: change.gid, mode },
    }
}

fn read_at(parent: &OwnedFd, name: &str) -> io::Result<Present> {
    let stat = fs::statat(parent, name, AtFlags::SYMLINK_NOFOLLOW)?;
    let entry = |kind, data| Present::Entry { kind, data, access: Some(Access::of(&stat)) };
    Ok(match kind(&stat) {
        FileType::Directory => entry(Kind::Folder, Vec::new()),
        FileType::Symlink => entry(Kind::Link, fs::readlinkat(parent, name, Vec::new())?.into()),
        FileType::RegularFile => {
            let file = File::from(fs::openat(parent, name, SAFELY, Mode::empty())?);
            let found = file.metadata()?;
            if !found.is_file() || found.len() > BYTES_MAX {
                return Ok(Present::Other);
            }
            // SQLite would apply the writes in this log to whatever replaces the database.
            let log = fs::statat(parent, format!("{name}-wal"), AtFlags::SYMLINK_NOFOLLOW);
            if log.is_ok_and(|log| log.st_size > 0) {
                return Ok(Present::Other);
            }
            let mut data = Vec::new();
            file.take(BYTES_MAX).read_to_end(&mut data)?;
            entry(Kind::File, data)
        }
        _ => Present::Other,
    })
}

fn remove(parent: &OwnedFd, name: &str) -> io::Result<()> {
    match fs::unlinkat(parent, name, AtFlags::empty()) {
        Err(Errno::NOENT) => Ok(()),
        removed => Ok(removed?),
    }
}

fn create_folder(parent: &OwnedFd, name: &str, access: Access) -> io::Result<OwnedFd> {
    fs::mkdirat(parent, name, Mode::RWXU)?;
    let folder = File::from(open_folder(parent.as_fd(), name.as_bytes())?);
    access.set(&folder).map(|()| folder.into())
}
