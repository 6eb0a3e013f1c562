//! Lists the files that a checkout has for a volume, each with a digest of its content.

use std::os::unix::{ffi::OsStringExt as _, fs::MetadataExt as _};
use std::path::{Path, PathBuf};
use std::{
    collections::BTreeMap,
    fs::Metadata,
    io,
    io::ErrorKind::{FileTooLarge, InvalidFilename},
};

use skep_folder_copy::merge::{self, BYTES_MAX, STAGED_BYTES_MAX, digest};
use skep_proto::skep::{VolumeFile, volume_file::Kind};
use skep_records::volume_files::FILES_MAX;
use walkdir::WalkDir;

use self::Unknown::LargeFile;
use super::content::{read_start, walk};
use super::{Binds, FileMerge, guess};

/// The most entries and bytes of a folder of code.
const CODE_LIMIT: (usize, u64) = (FILES_MAX, STAGED_BYTES_MAX);
/// Data is listed only to say which of its changes are not deployed, which is not worth more.
const DATA_LIMIT: (usize, u64) = (5_000, BYTES_MAX);

const ADVICE: &str = "put it into an image, name what is data with --data PATH";

/// The files of a checkout, by their paths in the volume.
#[derive(Default)]
pub struct Scan {
    pub files: BTreeMap<String, VolumeFile>,
    /// The paths that are not compared, and why.
    pub unknown: BTreeMap<String, Unknown>,
}

#[derive(Debug, thiserror::Error)]
pub enum Unknown {
    #[error("cannot be read ({0}): run the command as a user who can read it")]
    Unreadable(#[from] io::Error),
    #[error("has more than {FILES_MAX} files or {} GiB: {ADVICE}", STAGED_BYTES_MAX >> 30)]
    TooLarge,
    #[error("has more than {} MiB: {ADVICE}", BYTES_MAX >> 20)]
    LargeFile,
    #[error("is a database, which is not merged: replace the volume with 'skep volume import'")]
    Database,
}

impl Binds<'_, '_> {
    /// Adds the files at a `path` of the volume that has a kind. It leaves out the `skipped` paths,
    /// and those with kinds of their own.
    pub fn scan(&self, merge: &FileMerge, path: &str, skipped: &[PathBuf], scan: &mut Scan) {
        let Some(top) = merge.absolute(path) else { return };
        let (checkout, is_root) = (&self.context.checkout, merge.is_root(path));
        let in_volume = |absolute: &Path| merge.path_in_volume(absolute).unwrap_or_default();
        // Half of a database must not meet the other half of another. A single file is deployed if
        // Git or the user says that it is code.
        let mut is_database = |it: &Path| {
            let is_declared = !merge.is_data(path) && it == top;
            let is_code = !merge.is_written || it.is_file() && (is_declared || checkout.tracks(it));
            let is_database = !is_code && guess::is_part_of_database(it);
            scan.unknown.extend(is_database.then(|| (in_volume(it), Unknown::Database)));
            is_database
        };
        if is_database(&top) || top.try_exists().is_ok_and(|exists| !exists) {
            return;
        }

        let has_kind = |it: &Path| merge.wanted.paths.contains_key(&in_volume(it));
        let mut is_own =
            |it: &Path| !skipped.contains(&it.into()) && !has_kind(it) && !is_database(it);
        let all = || WalkDir::new(&top).follow_root_links(is_root);
        let mut listing =
            list(all(), if merge.is_data(path) { DATA_LIMIT } else { CODE_LIMIT }, &mut is_own);
        if listing.is_none() && merge.is_data(path) {
            // The data folder is too large, so list only the files that can be deployed.
            let has_named =
                |it: &Path| self.choices.of("replace").any(|named| named.starts_with(it));
            let may_follow =
                |it: &Path| checkout.tracks(it) || has_named(it) || self.choices.replaces(it);
            listing = list(all(), CODE_LIMIT, |it| may_follow(it) && is_own(it));
        }

        scan.unknown.extend(listing.is_none().then(|| (path.to_owned(), Unknown::TooLarge)));
        for (absolute, readable) in listing.into_iter().flatten() {
            let path = in_volume(&absolute);
            match readable.and_then(|()| self.entry(&path, &absolute, merge.is_root(&path))) {
                Ok(file) => scan.files.extend(file.map(|file| (path, file))),
                Err(why) if why.kind() == FileTooLarge => _ = scan.unknown.insert(path, LargeFile),
                Err(why) => _ = scan.unknown.insert(path, why.into()),
            }
        }
    }

    /// Reads one entry. Returns `None` for a special file, and for the top of the volume.
    fn entry(&self, path: &str, absolute: &Path, is_root: bool) -> io::Result<Option<VolumeFile>> {
        let (found, data) = read(absolute, is_root)?;
        let (kind, digest) = match found.file_type() {
            _ if absolute.to_str().is_none() => return Err(InvalidFilename.into()),
            it if it.is_symlink() => (Kind::Link, digest(merge::Kind::Link, &data)),
            it if it.is_file() => (Kind::File, digest(merge::Kind::File, &data)),
            it if it.is_dir() && !path.is_empty() => {
                (Kind::Folder, digest(merge::Kind::Folder, &[]))
            }
            _ => return Ok(None),
        };
        let (path, kind, digest) = (path.to_owned(), kind.into(), digest.into());
        let (mode, uid, gid) = (found.mode() & 0o777, found.uid(), found.gid());
        let checkout = self.context.checkout.origin_of(absolute);
        Ok(Some(VolumeFile { path, kind, digest, mode, uid, gid, checkout, ..Default::default() }))
    }
}

/// The paths of a folder, each with whether it could be listed.
type Listing = Vec<(PathBuf, io::Result<()>)>;

/// Lists the wanted entries without reading them; `None` if they exceed the limit.
fn list(all: WalkDir, limit: (usize, u64), wanted: impl FnMut(&Path) -> bool) -> Option<Listing> {
    let (mut listing, mut bytes) = (Listing::new(), 0);
    for entry in walk(all, wanted) {
        let found = entry.as_ref().ok().and_then(|it| it.metadata().ok());
        bytes += found.filter(|it| it.is_file()).map_or(0, |it| it.len());
        if listing.len() > limit.0 || bytes > limit.1 {
            return None;
        }
        listing.push(match entry {
            Ok(entry) => (entry.into_path(), Ok(())),
            Err(error) => (error.path()?.to_owned(), Err(error.into())),
        });
    }
    Some(listing)
}

/// Reads the content of a file, or the target of a link. Only a mounted path itself is followed.
pub fn read(path: &Path, is_root: bool) -> io::Result<(Metadata, Vec<u8>)> {
    let found = if is_root { path.metadata()? } else { path.symlink_metadata()? };
    let data = match found.file_type() {
        it if it.is_symlink() => path.read_link()?.into_os_string().into_vec(),
        it if it.is_file() && found.len() > BYTES_MAX => Err(FileTooLarge)?,
        it if it.is_file() => read_start(path, BYTES_MAX)?,
        _ => Vec::new(),
    };
    Ok((found, data))
}
