//! Resolves untrusted paths one name at a time, without following links.

use std::{
    ffi::OsStr,
    fs::File,
    io,
    os::{
        fd::{AsFd as _, BorrowedFd, OwnedFd},
        unix::ffi::OsStrExt as _,
    },
    path::{Path, PathBuf},
};

use rustix::{
    fs::{self, AtFlags, Mode},
    io::Errno,
};

use crate::{
    error::invalid,
    walk::{DEPTH_MAX, open_folder},
};

/// The mode of a folder that an archive does not list.
const IMPLIED_MODE: Mode = Mode::from_raw_mode(0o755);

pub struct Paths {
    root_path: PathBuf,
    root: OwnedFd,
    /// The folder of the last entry, which is mostly that of the next one.
    last_path: Vec<u8>,
    last: OwnedFd,
}

impl Paths {
    pub fn new(path: &Path) -> io::Result<Paths> {
        let root = OwnedFd::from(File::open(path)?);
        Ok(Paths {
            root_path: path.to_owned(),
            last_path: Vec::new(),
            last: root.try_clone()?,
            root,
        })
    }

    pub fn root(&self) -> &Path {
        &self.root_path
    }

    /// Opens the parent folder of `path`, and returns it with the last component. Missing folders
    /// are created.
    pub fn parent<'p>(&mut self, path: &'p [u8]) -> io::Result<(BorrowedFd<'_>, &'p [u8])> {
        self.enter_parent(path, open_or_create)
    }

    /// Opens the folder of a path that was resolved before.
    pub fn open_folder(&self, path: &[u8]) -> io::Result<OwnedFd> {
        self.descend(path, open_folder)
    }

    /// Makes `path` a hard link to `first`.
    pub fn link(&mut self, first: &[u8], path: &[u8]) -> io::Result<()> {
        let (first_folder, first_name) = split(checked(first)?);
        let first_folder = self.open_folder(first_folder)?;
        let (parent, name) = self.parent(path)?;
        // An archive has such a link for a file that was named twice.
        if first == path {
            return Ok(());
        }
        Ok(fs::linkat(first_folder, first_name, parent, name, AtFlags::empty())?)
    }

    pub fn remove(&mut self, path: &[u8]) -> io::Result<()> {
        let (parent, name) = self.enter_parent(path, open_folder)?;
        match fs::unlinkat(parent, name, AtFlags::empty()) {
            Err(Errno::ISDIR) => {
                std::fs::remove_dir_all(self.root_path.join(OsStr::from_bytes(path)))
            }
            removed => Ok(removed?),
        }
    }

    fn enter_parent<'p>(
        &mut self,
        path: &'p [u8],
        step: Step,
    ) -> io::Result<(BorrowedFd<'_>, &'p [u8])> {
        let (folder, name) = split(checked(path)?);
        if self.last_path != folder {
            self.last = self.descend(folder, step)?;
            folder.clone_into(&mut self.last_path);
        }
        Ok((self.last.as_fd(), name))
    }

    fn descend(&self, path: &[u8], step: Step) -> io::Result<OwnedFd> {
        names(path).filter(|name| !name.is_empty()).try_fold(self.root.try_clone()?, step)
    }
}

/// Opens a folder in another one.
type Step = fn(OwnedFd, &[u8]) -> io::Result<OwnedFd>;

fn open_or_create(parent: OwnedFd, name: &[u8]) -> io::Result<OwnedFd> {
    match open_folder(&parent, name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            fs::mkdirat(&parent, name, IMPLIED_MODE)?;
            let folder = open_folder(parent, name)?;
            fs::fchmod(&folder, IMPLIED_MODE)?;
            Ok(folder)
        }
        folder => folder,
    }
}

fn names(path: &[u8]) -> impl Iterator<Item = &[u8]> {
    path.split(|byte| *byte == b'/')
}

fn checked(path: &[u8]) -> io::Result<&[u8]> {
    if names(path).any(|name| matches!(name, b"" | b"." | b"..")) {
        return Err(invalid("the path leads out of the folder"));
    }
    if names(path).count() > DEPTH_MAX {
        return Err(invalid(&format!("the path has more than {DEPTH_MAX} levels")));
    }
    Ok(path)
}

/// Splits a path into its parent folder and its last component.
pub fn split(path: &[u8]) -> (&[u8], &[u8]) {
    match path.iter().rposition(|byte| *byte == b'/') {
        Some(slash) => (&path[..slash], &path[slash + 1..]),
        None => (b"", path),
    }
}
