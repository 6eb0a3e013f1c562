//! Reads what a path of the project has, within limits and without leaving the project.

use std::{
    fs::{self, Metadata},
    io::{self, Read as _},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use prost::bytes::Bytes;

/// Files and empty folders of one service. Each takes about 200 of the 512 KiB of its spec, and is
/// a mount in its containers.
pub const FILES_MAX: usize = 1000;
/// The files of a project are in the memory of each manager, and in one reply to a dry run.
pub const BYTES_MAX: usize = 32 << 20;
/// A config is smaller than this.
const FILE_BYTES_LIMIT: u64 = 1000 * 1024;
/// Links can make a few folders appear as very many.
const ENTRIES_MAX: usize = 10 * FILES_MAX;
/// The work for a file grows with the square of its depth.
pub const DEPTH_MAX: usize = 64;

/// Names that are not content. The last two only make Git keep an empty folder.
pub const SKIPPED: [&str; 3] = [".git", ".gitkeep", ".keep"];

/// A file, or the files of a folder.
#[derive(Default)]
pub struct Content {
    pub is_file: bool,
    /// Sorted by path.
    pub files: Vec<File>,
    /// The folders below it that have nothing.
    pub empty_folders: Vec<PathBuf>,
    /// Whether a user other than root may write to the folder itself.
    pub is_open: bool,
}

#[derive(Default)]
pub struct File {
    /// The path below the folder; empty for a single file.
    pub path: PathBuf,
    pub name: String,
    pub data: Bytes,
    pub uid: u32,
    pub gid: u32,
    pub mode: u32,
    /// Whether the deployment before an edit has sent it as a secret.
    pub was_secret: bool,
    /// Whether it has no data here, and keeps what the swarm has.
    pub is_reused: bool,
}

/// Why a path cannot be sent as files.
#[derive(Debug, thiserror::Error)]
pub enum Unreadable {
    #[error("it has more than {FILES_MAX} files")]
    TooMany,
    #[error("it has more than {DEPTH_MAX} levels of folders")]
    TooDeep,
    #[error("it has more than {} MiB", BYTES_MAX >> 20)]
    TooMuch,
    #[error("{0} has {limit} KiB or more", limit = FILE_BYTES_LIMIT >> 10)]
    TooLarge(String),
    #[error("{0} is a link that leads out of the project")]
    LinkOut(String),
    #[error("{0} is a link that leads nowhere, or in a loop")]
    BrokenLink(String),
    #[error("{0} is a socket, a pipe or a device")]
    Special(String),
    #[error("the name of {0:?} is not UTF-8, or has a control character or '{{{{'")]
    Name(String),
    #[error("cannot read {0}: {1}")]
    Io(String, io::Error),
}

/// A path to read.
pub struct Request<'r> {
    pub path: &'r Path,
    /// The path in messages.
    pub shown: &'r Path,
    /// The folder that no link may leave.
    pub root: &'r Path,
    /// The paths below it to leave out.
    pub skipped: &'r [PathBuf],
}

impl Request<'_> {
    /// Whether the path is a file; `None` if it is missing. This reads no content.
    pub fn is_file(&self) -> Result<Option<bool>, Unreadable> {
        match fs::symlink_metadata(self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            _ => Ok(Some(Walk::new(self)?.resolve(Path::new(""))?.1.is_file())),
        }
    }

    /// `None` if the path is missing.
    pub fn read(&self) -> Result<Option<Content>, Unreadable> {
        let Some(is_file) = self.is_file()? else { return Ok(None) };
        let mut walk = Walk::new(self)?;
        walk.visit(Path::new(""))?;
        Ok(Some(Content { is_file, ..walk.content }))
    }
}

struct Walk<'r> {
    request: &'r Request<'r>,
    /// Without links, as are `open_folders`.
    root: PathBuf,
    open_folders: Vec<PathBuf>,
    entries: usize,
    bytes: usize,
    content: Content,
}

impl<'r> Walk<'r> {
    fn new(request: &'r Request<'r>) -> Result<Walk<'r>, Unreadable> {
        let failed = |error| Unreadable::Io(request.root.display().to_string(), error);
        let root = request.root.canonicalize().map_err(failed)?;
        let content = Content::default();
        Ok(Walk { request, root, open_folders: Vec::new(), entries: 0, bytes: 0, content })
    }

    fn shown(&self, below: &Path) -> String {
        joined(self.request.shown, below).display().to_string()
    }

    /// Follows the links in a path.
    fn resolve(&self, below: &Path) -> Result<(PathBuf, Metadata), Unreadable> {
        let path = joined(self.request.path, below);
        let failed = |error| Unreadable::Io(self.shown(below), error);
        let real = match path.canonicalize() {
            Err(_) if path.is_symlink() => return Err(Unreadable::BrokenLink(self.shown(below))),
            real => real.map_err(failed)?,
        };
        if !real.starts_with(&self.root) {
            return Err(Unreadable::LinkOut(self.shown(below)));
        }
        let metadata = fs::metadata(&real).map_err(failed)?;
        if !metadata.is_file() && !metadata.is_dir() {
            return Err(Unreadable::Special(self.shown(below)));
        }
        Ok((real, metadata))
    }

    fn visit(&mut self, below: &Path) -> Result<(), Unreadable> {
        let (real, metadata) = self.resolve(below)?;
        if metadata.is_file() {
            self.read_file(below, &real, &metadata)?;
        } else {
            self.read_folder(below, real, &metadata)?;
        }
        if self.content.files.len() + self.content.empty_folders.len() > FILES_MAX {
            return Err(Unreadable::TooMany);
        }
        Ok(())
    }

    fn read_file(
        &mut self,
        below: &Path,
        real: &Path,
        metadata: &Metadata,
    ) -> Result<(), Unreadable> {
        let mut data = Vec::new();
        fs::File::open(real)
            .and_then(|file| file.take(FILE_BYTES_LIMIT).read_to_end(&mut data))
            .map_err(|error| Unreadable::Io(self.shown(below), error))?;
        if data.len() as u64 == FILE_BYTES_LIMIT {
            return Err(Unreadable::TooLarge(self.shown(below)));
        }
        self.bytes += data.len();
        if self.bytes > BYTES_MAX {
            return Err(Unreadable::TooMuch);
        }
        let name = below.file_name().or(self.request.path.file_name()).unwrap_or_default();
        self.content.files.push(File {
            path: below.to_owned(),
            name: name.to_string_lossy().into_owned(),
            data: data.into(),
            uid: metadata.uid(),
            gid: metadata.gid(),
            mode: metadata.mode() & 0o777,
            was_secret: false,
            is_reused: false,
        });
        Ok(())
    }

    fn read_folder(
        &mut self,
        below: &Path,
        real: PathBuf,
        metadata: &Metadata,
    ) -> Result<(), Unreadable> {
        if self.open_folders.contains(&real) {
            return Err(Unreadable::BrokenLink(self.shown(below)));
        }
        if self.open_folders.len() > DEPTH_MAX {
            return Err(Unreadable::TooDeep);
        }
        let shown = self.shown(below);
        let failed = |error| Unreadable::Io(shown.clone(), error);
        let mut names = Vec::new();
        for entry in fs::read_dir(&real).map_err(failed)? {
            names.push(entry.map_err(failed)?.file_name());
            self.entries += 1;
            if self.entries > ENTRIES_MAX {
                return Err(Unreadable::TooMany);
            }
        }
        names.retain(|name| {
            SKIPPED.iter().all(|skipped| name != skipped)
                && !self.request.skipped.contains(&below.join(name))
        });
        // A folder that has only a `.gitignore` counts as empty.
        if names == [".gitignore"] {
            names.clear();
        }
        names.sort();
        if self.open_folders.is_empty() {
            self.content.is_open = metadata.uid() != 0 || metadata.mode() & 0o022 != 0;
        } else if names.is_empty() {
            self.content.empty_folders.push(below.to_owned());
        }
        self.open_folders.push(real);
        for name in names {
            let is_plain = |name: &str| !name.contains(char::is_control) && !name.contains("{{");
            if !name.to_str().is_some_and(is_plain) {
                return Err(Unreadable::Name(self.shown(&below.join(name))));
            }
            self.visit(&below.join(name))?;
        }
        self.open_folders.pop();
        Ok(())
    }
}

/// Unlike `Path::join`, it adds no slash for an empty `below`.
pub fn joined(path: &Path, below: &Path) -> PathBuf {
    if below.as_os_str().is_empty() { path.to_owned() } else { path.join(below) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_cannot_lead_into_a_folder_whose_name_begins_like_the_project() {
        let parent = tempfile::tempdir().unwrap();
        let root = parent.path().join("shop");
        let read_link_into = |folder: &str| {
            fs::create_dir(parent.path().join(folder)).unwrap();
            fs::write(parent.path().join(folder).join("key"), "key").unwrap();
            let path = root.join(format!("link-to-{folder}"));
            std::os::unix::fs::symlink(format!("../{folder}/key"), &path).unwrap();
            Request { path: &path, shown: &path, root: &root, skipped: &[] }.read()
        };
        assert_eq!(read_link_into("shop").unwrap().unwrap().files[0].data, "key");
        assert!(matches!(read_link_into("shop-private"), Err(Unreadable::LinkOut(_))));
    }

    #[test]
    fn a_path_that_cannot_be_read_is_not_a_missing_one() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("a/b");
        let request = Request { path: &path, shown: &path, root: root.path(), skipped: &[] };
        assert_eq!(request.is_file().unwrap(), None);
        fs::write(root.path().join("a"), "").unwrap();
        assert!(matches!(request.is_file(), Err(Unreadable::Io(..))));
    }

    #[test]
    fn a_file_that_cannot_be_opened_is_not_an_empty_one() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("gone");
        let request = Request { path: &path, shown: &path, root: root.path(), skipped: &[] };
        let read =
            Walk::new(&request).unwrap().read_file(&path, &path, &root.path().metadata().unwrap());
        assert!(matches!(read, Err(Unreadable::Io(..))));
    }
}
