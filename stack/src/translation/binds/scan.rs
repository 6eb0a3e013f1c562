//! Lists the files that a checkout has for a volume, each with a digest of its content.
//!
//! A database, and a folder that is too large for a merge, are one entry each.

use std::{
    collections::BTreeMap,
    fs::{self, Metadata},
    io::{self, Read as _},
    os::unix::{ffi::OsStrExt as _, fs::MetadataExt as _},
    path::{Path, PathBuf},
};

use skep_folder_copy::merge::{self, BYTES_MAX, digest};
use skep_proto::skep::{VolumeFile, volume_file::Kind};

use super::{
    Checkout,
    checkout::IN_GIT,
    content::{DEPTH_MAX, File, SKIPPED},
    guess,
};

/// The list of a volume is stored in one record, with about 80 bytes for each entry.
const ENTRIES_MAX: usize = 5_000;
/// The start of a file shows what it is.
const START_BYTES: u64 = 512;

/// What a checkout has, by the paths in the volume.
#[derive(Default)]
pub struct Scan {
    pub files: BTreeMap<String, VolumeFile>,
    /// The paths that cannot be compared, and why.
    pub unknown: BTreeMap<String, Unknown>,
}

pub enum Unknown {
    Unreadable(io::Error),
    /// A database that the volume did not get from here.
    OtherDatabase,
    /// Other files in the place of the database that the volume has got.
    InDatabase,
}

/// What to list.
pub struct Request<'r> {
    /// Absolute paths to leave out.
    pub skipped: &'r [PathBuf],
    /// The entries that stood for databases and large folders last time.
    pub never_merged: &'r BTreeMap<&'r str, Kind>,
    /// Whether the volume gets a copy of everything, also of databases.
    pub is_copied: bool,
    pub checkout: &'r Checkout,
}

/// An entry before its content is read.
struct Found {
    path: String,
    absolute: PathBuf,
    kind: Kind,
    metadata: Metadata,
}

impl Found {
    fn bytes(&self) -> u64 {
        if self.kind == Kind::File { self.metadata.len() } else { 0 }
    }
}

impl Scan {
    /// Adds a file or a folder that has this path in the volume. A missing one adds nothing.
    pub fn add(&mut self, absolute: &Path, path: &str, request: &Request) {
        let found = match fs::metadata(absolute) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return,
            found => found.and_then(|found| self.visit(absolute, path, found, 0, request)),
        };
        let origin = request.checkout.origin_digest();
        for found in self.or_unknown(path, found) {
            let digest = match found.kind {
                Kind::Database
                    if !request.is_copied && !request.never_merged.contains_key(&*found.path) =>
                {
                    self.unknown.insert(found.path, Unknown::OtherDatabase);
                    continue;
                }
                Kind::Folder if found.path.is_empty() => continue,
                _ => digest_of(&found),
            };
            let Some(digest) = self.or_unknown(&found.path, digest.map(Some)) else { continue };
            let file = VolumeFile {
                path: found.path.clone(),
                kind: found.kind.into(),
                digest: digest.into(),
                mode: found.metadata.mode() & 0o777,
                uid: found.metadata.uid(),
                gid: found.metadata.gid(),
                checkout: if request.checkout.tracks(&found.absolute) { IN_GIT } else { origin },
                ..VolumeFile::default()
            };
            self.files.insert(found.path, file);
        }
    }

    fn or_unknown<T: Default>(&mut self, path: &str, read: io::Result<T>) -> T {
        read.unwrap_or_else(|error| {
            self.unknown.insert(path.to_owned(), Unknown::Unreadable(error));
            T::default()
        })
    }

    /// The entry of a path, and those below it.
    fn visit(
        &mut self,
        absolute: &Path,
        path: &str,
        metadata: Metadata,
        depth: usize,
        request: &Request,
    ) -> io::Result<Vec<Found>> {
        let own = |kind| Found {
            path: path.into(),
            absolute: absolute.into(),
            kind,
            metadata: metadata.clone(),
        };
        let before = request.never_merged.get(path).copied();
        let kind = if metadata.is_symlink() {
            Kind::Link
        } else if metadata.is_file() {
            kind_of_file(absolute, &metadata)?
        } else if !metadata.is_dir() {
            return Ok(Vec::new());
        } else if guess::is_database_folder(absolute) {
            Kind::Database
        } else {
            Kind::Folder
        };
        if kind != Kind::Folder {
            return Ok(vec![own(kind)]);
        }
        let names = match names(absolute, request)? {
            Some(names) if depth < DEPTH_MAX => names,
            _ => return Ok(vec![own(Kind::Large)]),
        };
        match before {
            // An empty folder in its place counts as absent, so the volume keeps its entry.
            Some(_) if names.is_empty() => return Ok(Vec::new()),
            Some(Kind::Database) => {
                self.unknown.insert(path.to_owned(), Unknown::InDatabase);
                return Ok(Vec::new());
            }
            Some(kind) => return Ok(vec![own(kind)]),
            None => {}
        }
        let mut children = Vec::new();
        let mut size = Size::default();
        for name in names {
            let inner = absolute.join(&name);
            let path = if path.is_empty() { name } else { format!("{path}/{name}") };
            let found = fs::symlink_metadata(&inner)
                .and_then(|found| self.visit(&inner, &path, found, depth + 1, request));
            let found = self.or_unknown(&path, found);
            size = size.and(&found);
            children.push(found);
            if depth > 0 && size.share() > 1.0 {
                return Ok(vec![own(Kind::Large)]);
            }
        }
        shrink(&mut children);
        Ok([own(Kind::Folder)].into_iter().chain(children.into_iter().flatten()).collect())
    }
}

#[derive(Clone, Copy, Default)]
struct Size {
    entries: usize,
    bytes: u64,
}

impl Size {
    fn and(self, found: &[Found]) -> Size {
        let bytes: u64 = found.iter().map(Found::bytes).sum();
        Size { entries: self.entries + found.len(), bytes: self.bytes + bytes }
    }

    /// Of the nearer limit.
    fn share(self) -> f64 {
        (self.entries as f64 / ENTRIES_MAX as f64).max(self.bytes as f64 / BYTES_MAX as f64)
    }
}

/// Makes one entry of each of the largest children, such as `node_modules`, until the rest fits.
/// It always does in the end, because [`names`] limits the number of children.
fn shrink(children: &mut [Vec<Found>]) {
    let size = |found: &[Found]| Size::default().and(found);
    let mut total = children.iter().fold(Size::default(), |total, found| total.and(found));
    children.sort_by(|a, b| size(b).share().total_cmp(&size(a).share()));
    for found in children.iter_mut().filter(|found| !found.is_empty()) {
        if total.share() <= 1.0 {
            break;
        }
        let own = size(found);
        total = Size { entries: total.entries + 1 - own.entries, bytes: total.bytes - own.bytes };
        found.truncate(1);
        found[0].kind = Kind::Large;
    }
}

/// The sorted names in a folder. `None` if it has too many, or one that is not UTF-8.
fn names(folder: &Path, request: &Request) -> io::Result<Option<Vec<String>>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let (Ok(name), ..ENTRIES_MAX) = (entry.file_name().into_string(), names.len()) else {
            return Ok(None);
        };
        if !SKIPPED.contains(&name.as_str()) && !request.skipped.contains(&entry.path()) {
            names.push(name);
        }
    }
    if names == [".gitignore"] {
        names.clear();
    }
    names.sort();
    Ok(Some(names))
}

fn kind_of_file(path: &Path, metadata: &Metadata) -> io::Result<Kind> {
    let mut start = Vec::new();
    fs::File::open(path)?.take(START_BYTES).read_to_end(&mut start)?;
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    Ok(if guess::is_part_of_database(&File { name, data: start.into(), ..File::default() }) {
        Kind::Database
    } else if metadata.len() > BYTES_MAX {
        Kind::Large
    } else {
        Kind::File
    })
}

fn digest_of(found: &Found) -> io::Result<Vec<u8>> {
    let kind = match found.kind {
        Kind::File => merge::Kind::File,
        Kind::Link => merge::Kind::Link,
        Kind::Folder => return Ok(digest(merge::Kind::Folder, &[])),
        Kind::Database | Kind::Large => {
            return digest_of_tree(&found.absolute, &found.metadata, 0, &mut { BYTES_MAX });
        }
    };
    Ok(digest(kind, &content(&found.absolute, &found.metadata)?))
}

/// Reads the content of a file, or the target of a link.
pub fn content(path: &Path, metadata: &Metadata) -> io::Result<Vec<u8>> {
    if metadata.is_symlink() {
        return Ok(fs::read_link(path)?.as_os_str().as_bytes().to_vec());
    }
    let mut data = Vec::new();
    fs::File::open(path)?.take(BYTES_MAX).read_to_end(&mut data)?;
    Ok(data)
}

/// Reads files while the budget lasts. Of the others, it takes the size and the time.
fn digest_of_tree(
    path: &Path,
    metadata: &Metadata,
    depth: usize,
    budget: &mut u64,
) -> io::Result<Vec<u8>> {
    let mut data = Vec::new();
    if metadata.is_dir() && depth < DEPTH_MAX {
        let mut entries = fs::read_dir(path)?.collect::<io::Result<Vec<_>>>()?;
        entries.retain(|entry| SKIPPED.iter().all(|name| entry.file_name() != *name));
        entries.sort_by_cached_key(fs::DirEntry::file_name);
        for entry in entries {
            data.extend(entry.file_name().as_bytes());
            data.extend(digest_of_tree(&entry.path(), &entry.metadata()?, depth + 1, budget)?);
        }
    } else if metadata.is_symlink() || metadata.is_file() && metadata.len() <= *budget {
        *budget = budget.saturating_sub(metadata.len());
        data = content(path, metadata)?;
    } else if metadata.is_file() {
        data.extend([metadata.len().to_le_bytes(), metadata.mtime().to_le_bytes()].concat());
    }
    Ok(digest(merge::Kind::File, &data))
}
