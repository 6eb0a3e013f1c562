//! Reads what a path of the project has, within limits and without leaving the project.

use std::{
    fs,
    io::{self, Read as _},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use prost::bytes::Bytes;
use walkdir::{DirEntry, WalkDir};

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
/// The start of a file shows what it is.
pub const START_BYTES: u64 = 512;

/// Names that are not content. The last two only make Git keep an empty folder.
const SKIPPED: [&str; 3] = [".git", ".gitkeep", ".keep"];

/// A file, or the files of a folder.
#[derive(Default)]
pub struct Content {
    pub is_file: bool,
    /// Sorted by path. Beyond the limits of configs, they have only their first bytes.
    pub files: Vec<File>,
    /// The folders below it that have nothing.
    pub empty_folders: Vec<PathBuf>,
    /// Whether a user other than root may write to the folder itself.
    pub is_open: bool,
    /// The first limit of configs that it exceeds.
    pub excess: Option<Unreadable>,
    /// The first entry that cannot be a config.
    pub obstacle: Option<Unreadable>,
    /// The size of all files.
    pub bytes: usize,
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
    #[error("it has more than {FILES_MAX} files or {} MiB", BYTES_MAX >> 20)]
    TooMuch,
    #[error("it has more than {DEPTH_MAX} levels of folders")]
    TooDeep,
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
    /// The folder that no link may leave, itself without links.
    pub root: &'r Path,
    /// The absolute paths to leave out.
    pub skipped: &'r [PathBuf],
}

impl Request<'_> {
    /// Returns whether the path is a file; `None` if it is missing. This reads no content.
    pub fn is_file(&self) -> Result<Option<bool>, Unreadable> {
        match fs::symlink_metadata(self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            _ => Ok(Some(self.resolve(self.path)?.is_file())),
        }
    }

    /// Reads the content, and follows its links.
    pub fn read(&self) -> Result<Content, Unreadable> {
        let metadata = self.resolve(self.path)?;
        let is_file = metadata.is_file();
        let is_open = !is_file && (metadata.uid() != 0 || metadata.mode() & 0o022 != 0);
        let mut content = Content { is_file, is_open, ..Content::default() };

        let all = WalkDir::new(self.path).follow_links(true).min_depth(usize::from(!is_file));
        let mut entries = walk(all, |path| !self.skipped.iter().any(|it| it == path));
        for entry in entries.by_ref().take(ENTRIES_MAX) {
            let path = entry.as_ref().map_or_else(|it| it.path(), |it| Some(it.path()));
            let path = path.unwrap_or(self.path).to_owned();
            let entry = entry.map_err(|error| self.failed(&path, error.into()));
            let added = entry.and_then(|entry| self.add(&entry, &mut content));
            content.obstacle = content.obstacle.or(added.err());
        }
        if content.obstacle.is_none() && entries.next().is_some() {
            content.excess = Some(Unreadable::TooMuch);
        }
        Ok(content)
    }

    fn add(&self, entry: &DirEntry, content: &mut Content) -> Result<(), Unreadable> {
        let (path, name) = (entry.path(), entry.file_name().to_string_lossy().into_owned());
        let below = path.strip_prefix(self.path).unwrap_or(path).to_owned();
        let metadata = self.resolve(path)?;
        let is_plain = !name.contains(char::is_control) && !name.contains("{{");
        if entry.depth() > 0 && (!is_plain || path.to_str().is_none()) {
            return Err(Unreadable::Name(self.shown(path)));
        }
        if entry.depth() > DEPTH_MAX + 1 {
            return Err(Unreadable::TooDeep);
        }

        // A folder comes directly before its first entry.
        content.empty_folders.pop_if(|folder| below.starts_with(folder));
        if metadata.is_dir() {
            content.empty_folders.push(below);
        } else {
            if metadata.len() >= FILE_BYTES_LIMIT {
                content.excess.get_or_insert(Unreadable::TooLarge(self.shown(path)));
            }
            let limit = if content.excess.is_some() { START_BYTES } else { FILE_BYTES_LIMIT };
            let data = read_start(path, limit).map_err(|error| self.failed(path, error))?.into();
            let (uid, gid, mode) = (metadata.uid(), metadata.gid(), metadata.mode() & 0o777);
            content.bytes += metadata.len() as usize;
            content.files.push(File { path: below, name, data, uid, gid, mode, ..File::default() });
        }

        let count = content.files.len() + content.empty_folders.len();
        if count > FILES_MAX || content.bytes > BYTES_MAX {
            content.excess.get_or_insert(Unreadable::TooMuch);
        }
        Ok(())
    }

    /// Follows the links in a path, which must lead to a file or a folder of the project.
    fn resolve(&self, path: &Path) -> Result<fs::Metadata, Unreadable> {
        let real = path.canonicalize().map_err(|error| self.failed(path, error))?;
        if !real.starts_with(self.root) {
            return Err(Unreadable::LinkOut(self.shown(path)));
        }
        let metadata = real.metadata().map_err(|error| self.failed(path, error))?;
        if !metadata.is_file() && !metadata.is_dir() {
            return Err(Unreadable::Special(self.shown(path)));
        }
        Ok(metadata)
    }

    fn failed(&self, path: &Path, error: io::Error) -> Unreadable {
        if path.is_symlink() && error.kind() != io::ErrorKind::PermissionDenied {
            return Unreadable::BrokenLink(self.shown(path));
        }
        Unreadable::Io(self.shown(path), error)
    }

    fn shown(&self, path: &Path) -> String {
        joined(self.shown, path.strip_prefix(self.path).unwrap_or(path)).display().to_string()
    }
}

/// Lists the entries that are content, in the order of their names. It leaves out each path that
/// is not wanted, with all that is below it.
pub fn walk(
    all: WalkDir,
    mut is_wanted: impl FnMut(&Path) -> bool,
) -> impl Iterator<Item = Result<DirEntry, walkdir::Error>> {
    let is_content = |it: &DirEntry| !is_skipped(it.file_name()) && !is_lone_ignore_file(it.path());
    let entries = all.sort_by_file_name().into_iter();
    entries.filter_entry(move |it| it.depth() == 0 || is_content(it) && is_wanted(it.path()))
}

fn is_skipped(name: &std::ffi::OsStr) -> bool {
    SKIPPED.iter().any(|skipped| name == *skipped)
}

/// A folder that has only a `.gitignore` counts as empty.
fn is_lone_ignore_file(path: &Path) -> bool {
    let names = path.parent().into_iter().flat_map(fs::read_dir).flatten().flatten();
    path.ends_with(".gitignore") && names.filter(|it| !is_skipped(&it.file_name())).count() == 1
}

/// Lists the files and links that a path has.
pub fn files_in(path: &Path) -> impl Iterator<Item = DirEntry> {
    walk(WalkDir::new(path), |_| true).flatten().filter(|entry| !entry.path().is_dir())
}

/// Reads at most `limit` bytes of a file.
pub fn read_start(path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let mut data = Vec::new();
    fs::File::open(path)?.take(limit).read_to_end(&mut data)?;
    Ok(data)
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
        assert_eq!(read_link_into("shop").unwrap().files[0].data, "key");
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
}
