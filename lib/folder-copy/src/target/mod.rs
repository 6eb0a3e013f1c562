//! The folder that is written. No other program may change it.

mod file;
mod paths;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io,
    os::fd::{AsFd as _, BorrowedFd},
    path::Path,
};

use rustix::{
    fs::{self, AtFlags, FileType, Gid, Mode, OFlags, Timespec, Timestamps, Uid},
    io::Errno,
};

use self::{
    file::OpenFile,
    paths::{Paths, split},
};
use crate::{
    attributes::Attributes,
    blocks::read_padded,
    entry::{Entry, kind},
    error::{at, invalid},
    platform::{create_special, sync_file_system},
    walk::{SAFELY, Size, is_gone},
};

/// A copy leaves this much of the disk free for other programs, or a twentieth of a small disk.
const RESERVED_BYTES: u64 = 512 << 20;
/// The free space is checked whenever this much was written.
const CHECK_BYTES: usize = 1 << 20;
/// The least space that a file takes.
const PAGE_BYTES: usize = 4096;

/// Returns how many bytes and files a copy may use on the disk of this folder.
pub fn room(folder: &Path) -> io::Result<Size> {
    let disk = fs::statvfs(folder)?;
    let reserved = RESERVED_BYTES.min(disk.f_blocks.saturating_mul(disk.f_frsize) / 20);
    Ok(Size {
        bytes: disk.f_bavail.saturating_mul(disk.f_frsize).saturating_sub(reserved),
        files: if disk.f_files == 0 { u64::MAX } else { disk.f_favail },
    })
}

/// Whether the disk of this folder has no room for a copy to continue.
pub fn is_full(folder: &Path) -> io::Result<bool> {
    let Size { bytes, files } = room(folder)?;
    // A copy creates up to this many files between two checks.
    Ok(bytes == 0 || files < (CHECK_BYTES / PAGE_BYTES) as u64)
}

/// A folder that receives a copy or an archive.
pub struct Target {
    paths: Paths,
    /// The last entry, if it is a regular file.
    file: Option<OpenFile>,
    /// Folders get their metadata last, because each change in them sets their time.
    folders: BTreeMap<Vec<u8>, Entry>,
    changed_folders: BTreeSet<Vec<u8>>,
    unchecked_bytes: usize,
    make_room: Box<dyn Fn() + Send + Sync>,
}

impl Target {
    /// Opens an empty folder.
    pub fn open(root: &Path) -> io::Result<Target> {
        Ok(Target {
            paths: Paths::new(root)?,
            file: None,
            folders: BTreeMap::new(),
            changed_folders: BTreeSet::new(),
            unchecked_bytes: 0,
            make_room: Box::new(|| {}),
        })
    }

    /// Calls `make_room` when the disk is full. The copy fails only if it is still full then.
    pub fn on_full_disk(self, make_room: impl Fn() + Send + Sync + 'static) -> Target {
        Target { make_room: Box::new(make_room), ..self }
    }

    /// Returns the path of the target folder.
    pub fn path(&self) -> &Path {
        self.paths.root()
    }

    /// Creates an entry, in place of whatever has its path.
    pub(crate) fn add(&mut self, entry: Entry) -> io::Result<()> {
        self.close_file()?;
        self.check_room(PAGE_BYTES)?;
        let file = self.replace(&entry).map_err(at(&entry.path))?;
        if entry.kind() == FileType::Directory {
            self.changed_folders.insert(entry.path.clone());
            self.folders.insert(entry.path.clone(), entry);
        } else if let Some(file) = file {
            self.file = Some(OpenFile::new(file, entry)?);
        }
        Ok(())
    }

    /// Writes data of the last entry.
    pub(crate) fn write(&mut self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.check_room(data.len())?;
        self.open_file()?.write(offset, data)
    }

    pub(crate) fn read(&mut self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        read_padded(&self.open_file()?.file, offset, buffer)
    }

    pub(crate) fn punch_hole(&mut self, offset: u64, length: u64) -> io::Result<()> {
        self.open_file()?.punch_hole(offset, length)
    }

    /// Removes a path with everything below it, unless it is gone with its folder.
    pub(crate) fn remove(&mut self, path: &[u8]) -> io::Result<()> {
        self.close_file()?;
        self.note_change(path);
        match self.paths.remove(path) {
            Err(error) if is_gone(&error) => Ok(()),
            removed => removed.map_err(at(path)),
        }
    }

    /// Completes all entries, and syncs them to the disk.
    pub(crate) fn finish(&mut self) -> io::Result<()> {
        self.close_file()?;
        while let Some(path) = self.changed_folders.pop_last() {
            match (self.folders.get(&path), self.paths.open_folder(&path)) {
                (_, Err(error)) if is_gone(&error) => {}
                (Some(entry), folder) => set_metadata(folder?.as_fd(), entry).map_err(at(&path))?,
                (None, _) => {}
            }
        }
        sync_file_system(self.paths.open_folder(b"")?)
    }

    fn replace(&mut self, entry: &Entry) -> io::Result<Option<File>> {
        if entry.uid == u32::MAX || entry.gid == u32::MAX {
            return Err(invalid("invalid owner"));
        }
        if entry.path.is_empty() && entry.kind() == FileType::Directory {
            return Ok(None);
        }
        self.note_change(&entry.path);
        match self.create(entry) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                self.paths.remove(&entry.path)?;
                self.create(entry)
            }
            created => created,
        }
    }

    fn create(&mut self, entry: &Entry) -> io::Result<Option<File>> {
        if entry.is_hard_link {
            return self.paths.link(&entry.link, &entry.path).map(|()| None);
        }

        let (parent, name) = self.paths.parent(&entry.path)?;
        let present =
            || fs::statat(parent, name, AtFlags::SYMLINK_NOFOLLOW).map(|stat| kind(&stat));
        let open = |flags| {
            Ok(Some(
                fs::openat(parent, name, SAFELY | OFlags::RDWR | flags, Mode::RUSR | Mode::WUSR)?
                    .into(),
            ))
        };

        match entry.kind() {
            FileType::RegularFile if !entry.is_patch => return open(OFlags::CREATE | OFlags::EXCL),
            FileType::RegularFile if present()? == FileType::RegularFile => {
                return open(OFlags::empty());
            }
            FileType::Directory => match fs::mkdirat(parent, name, Mode::RWXU) {
                Err(Errno::EXIST) if present()? == FileType::Directory => {}
                created => created?,
            },
            FileType::Symlink => {
                fs::symlinkat(&*entry.link, parent, name)?;
                set_metadata_at(parent, name, entry)?;
            }
            FileType::Fifo | FileType::CharacterDevice | FileType::BlockDevice => {
                create_special(parent, name, entry.kind(), entry.device)?;
                set_metadata_at(parent, name, entry)?;
            }
            _ => return Err(invalid("unexpected type of file")),
        }
        Ok(None)
    }

    fn note_change(&mut self, path: &[u8]) {
        let (folder, _) = split(path);
        if !self.changed_folders.contains(folder) {
            self.changed_folders.insert(folder.to_vec());
        }
    }

    fn open_file(&mut self) -> io::Result<&mut OpenFile> {
        self.file.as_mut().ok_or_else(|| invalid("data without a file"))
    }

    fn close_file(&mut self) -> io::Result<()> {
        let Some(OpenFile { file, entry, .. }) = self.file.take() else { return Ok(()) };
        set_metadata(file.as_fd(), &entry).map_err(at(&entry.path))
    }

    fn check_room(&mut self, bytes: usize) -> io::Result<()> {
        self.unchecked_bytes += bytes;
        if self.unchecked_bytes >= CHECK_BYTES {
            self.unchecked_bytes = 0;
            if is_full(self.path())? {
                (self.make_room)();
                if is_full(self.path())? {
                    return Err(Errno::NOSPC.into());
                }
            }
        }
        Ok(())
    }
}

/// Applies the entry's owner, attributes, mode and times. The owner comes first, because changing
/// it clears setuid bits and capabilities.
fn set_metadata(file: BorrowedFd<'_>, entry: &Entry) -> io::Result<()> {
    fs::fchown(file, Some(Uid::from_raw(entry.uid)), Some(Gid::from_raw(entry.gid)))?;
    Attributes::Open(file).replace(&entry.attributes)?;
    fs::fchmod(file, Mode::from_raw_mode(entry.mode as _))?;
    Ok(fs::futimens(file, &times(entry))?)
}

/// Sets the owner, attributes, mode and times of a link, a pipe or a device that was just created.
/// The order is that of `set_metadata`.
fn set_metadata_at(parent: BorrowedFd<'_>, name: &[u8], entry: &Entry) -> io::Result<()> {
    let (uid, gid) = (Uid::from_raw(entry.uid), Gid::from_raw(entry.gid));
    fs::chownat(parent, name, Some(uid), Some(gid), AtFlags::SYMLINK_NOFOLLOW)?;
    Attributes::at(parent, name).replace(&entry.attributes)?;
    if entry.kind() != FileType::Symlink {
        fs::chmodat(parent, name, Mode::from_raw_mode(entry.mode as _), AtFlags::empty())?;
    }
    Ok(fs::utimensat(parent, name, &times(entry), AtFlags::SYMLINK_NOFOLLOW)?)
}

fn times(entry: &Entry) -> Timestamps {
    Timestamps {
        last_access: Timespec { tv_sec: 0, tv_nsec: fs::UTIME_OMIT },
        last_modification: Timespec {
            tv_sec: entry.modified_seconds,
            tv_nsec: entry.modified_nanos.into(),
        },
    }
}
