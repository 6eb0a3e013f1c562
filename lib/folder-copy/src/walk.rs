//! Visits everything in a folder that may change meanwhile.

use std::{
    fs::File,
    io,
    os::fd::{AsFd, BorrowedFd, OwnedFd},
    path::Path,
};

use rustix::{
    fs::{self, AtFlags, Dir, FileType, Mode, OFlags, Stat},
    io::Errno,
};
use twox_hash::XxHash3_64;

use crate::{
    attributes::Attributes,
    entry::{Entry, HardLinks, allocated_bytes, kind},
    error::at,
};

/// Each level of folders takes an open file and a frame of the stack.
pub const DEPTH_MAX: usize = 256;
/// Opens no link, and does not wait for a pipe.
pub const SAFELY: OFlags =
    OFlags::NOFOLLOW.union(OFlags::NONBLOCK).union(OFlags::NOCTTY).union(OFlags::CLOEXEC);

/// A file, folder or link as it was found.
pub struct Found<'a> {
    parent: BorrowedFd<'a>,
    name: &'a [u8],
    pub path: &'a [u8],
    pub stat: Stat,
}

/// An entry, with the content if it is a regular file.
pub struct Opened {
    pub entry: Entry,
    pub file: Option<File>,
}

impl Found<'_> {
    /// Returns `None` if it was removed or replaced meanwhile.
    pub fn open(&self) -> io::Result<Option<Opened>> {
        match self.read() {
            Err(error) if is_gone(&error) => Ok(None),
            opened => opened.map(Some),
        }
    }

    fn read(&self) -> io::Result<Opened> {
        let mut entry = Entry::of(self.path, &self.stat);
        if entry.kind() == FileType::RegularFile {
            let file = fs::openat(self.parent, self.name, SAFELY, Mode::empty())?;
            if kind(&fs::fstat(&file)?) != FileType::RegularFile {
                return Err(Errno::NOENT.into());
            }
            entry.attributes = Attributes::Open(file.as_fd()).read()?;
            return Ok(Opened { entry, file: Some(file.into()) });
        }
        if entry.kind() == FileType::Symlink {
            entry.link = match fs::readlinkat(self.parent, self.name, Vec::new()) {
                Err(Errno::INVAL) => return Err(Errno::NOENT.into()),
                link => link?.into_bytes(),
            };
        }
        entry.attributes = Attributes::at(self.parent, self.name).read()?;
        // Only files and folders can have these, so one of them has just taken the name.
        let has_user_attribute = entry.attributes.iter().any(|it| it.name.starts_with(b"user."));
        if has_user_attribute && entry.kind() != FileType::Directory {
            return Err(Errno::NOENT.into());
        }
        Ok(Opened { entry, file: None })
    }

    /// A hash of what must be equal in the original and in its copy.
    pub fn digest(&self) -> u64 {
        let Stat { st_mode, st_uid, st_gid, st_size, st_rdev, .. } = self.stat;
        let size = if kind(&self.stat) == FileType::Directory { 0 } else { st_size };
        self.hash([st_mode.into(), st_uid.into(), st_gid.into(), size as u64, st_rdev as _])
    }

    /// A hash that differs after each change.
    pub fn version(&self) -> u64 {
        let Stat { st_ino, st_size, st_ctime, st_ctime_nsec, st_mtime, .. } = self.stat;
        self.hash([st_ino, st_size as u64, st_ctime as u64, st_ctime_nsec as _, st_mtime as u64])
    }

    fn hash(&self, numbers: [u64; 5]) -> u64 {
        let seed = XxHash3_64::oneshot(numbers.map(u64::to_le_bytes).as_flattened());
        XxHash3_64::oneshot_with_seed(seed, self.path)
    }
}

/// Whether the path does not lead to a file of the expected type any more.
pub fn is_gone(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::NOENT | Errno::NOTDIR | Errno::LOOP))
}

pub fn open_folder(parent: impl AsFd, name: &[u8]) -> io::Result<OwnedFd> {
    Ok(fs::openat(parent, name, SAFELY | OFlags::DIRECTORY, Mode::empty())?)
}

type Visit<'v> = &'v mut dyn FnMut(&Found<'_>) -> io::Result<()>;

/// Visits each folder before its content.
pub fn walk(root: &Path, visit: Visit<'_>) -> io::Result<()> {
    walk_at(File::open(root)?.as_fd(), b".", &mut Vec::new(), 0, visit)
}

fn walk_at(
    parent: BorrowedFd<'_>,
    name: &[u8],
    path: &mut Vec<u8>,
    depth: usize,
    visit: Visit<'_>,
) -> io::Result<()> {
    let stat = match fs::statat(parent, name, AtFlags::SYMLINK_NOFOLLOW) {
        Err(Errno::NOENT) => return Ok(()),
        stat => stat.map_err(io::Error::from).map_err(at(path))?,
    };
    if depth > DEPTH_MAX {
        return Err(io::Error::other(format!("it has more than {DEPTH_MAX} levels of folders")));
    }
    if kind(&stat) == FileType::Socket {
        return Ok(());
    }
    if kind(&stat) != FileType::Directory {
        return visit(&Found { parent, name, path, stat }).map_err(at(path));
    }
    let mut folder = match open_folder(parent, name) {
        Err(error) if is_gone(&error) => return Ok(()),
        folder => Dir::new(folder.map_err(at(path))?)?,
    };
    // The open folder is visited, so its content never comes without it.
    visit(&Found { parent: folder.fd()?, name: b".", path, stat }).map_err(at(path))?;
    let mut children = folder.by_ref().collect::<Result<Vec<_>, _>>()?;
    // This is close to their order on the disk.
    children.sort_unstable_by_key(fs::DirEntry::ino);
    let names = children.iter().map(|child| child.file_name().to_bytes());
    let length = path.len();
    for name in names.filter(|name| !matches!(*name, b"." | b"..")) {
        path.extend((length > 0).then_some(b'/'));
        path.extend(name);
        walk_at(folder.fd()?, name, path, depth + 1, visit)?;
        path.truncate(length);
    }
    Ok(())
}

/// Adds up `hash` over everything in a folder.
pub fn sum(root: &Path, hash: fn(&Found<'_>) -> u64) -> io::Result<u64> {
    let mut sum = 0_u64;
    walk(root, &mut |found| {
        sum = sum.wrapping_add(hash(found));
        Ok(())
    })?;
    Ok(sum)
}

/// An amount of disk space.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// Holes do not count.
    pub bytes: u64,
    /// The number of files, folders and links.
    pub files: u64,
}

/// Measures the disk space and the number of files in a folder. Hard links count once.
pub fn measure(root: &Path) -> io::Result<Size> {
    let (mut size, mut links) = (Size::default(), HardLinks::default());
    walk(root, &mut |Found { path, stat, .. }| {
        if !path.is_empty() && links.find(path, stat).is_none() {
            links.add(path, stat);
            size.bytes += allocated_bytes(stat);
            size.files += 1;
        }
        Ok(())
    })?;
    Ok(size)
}
