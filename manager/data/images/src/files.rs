//! The blobs of one manager, as files `blobs/NAMESPACE/DIGITS`. A file there is complete, verified
//! and synced. All calls block.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, DirBuilder, File},
    hash::Hasher as _,
    io::{self, Read as _, Write as _},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use skep_objects::images::swarm_images::namespace;
use skep_oci::{
    digest::{self, Hasher},
    piece::PIECE_BYTES,
};
use skep_proto::skep::Blob;
use tempfile::NamedTempFile;
use tokio::time::Instant;
use twox_hash::XxHash3_64;

use crate::error::{ImageError, Result};

/// How long to keep a file that no image refers to. An upload may be slow, or be retried.
pub const LEASE: Duration = Duration::from_secs(6 * 3600);
/// The minimum size that a file counts as, so that the quota also limits the number of files.
pub const FILE_BYTES_MIN: u64 = 128 << 10;
/// The longest name of a stack.
const STACK_BYTES_MAX: usize = 63;

/// The place of a blob.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub digest: String,
    /// Below the folder of blobs.
    pub path: PathBuf,
}

impl Key {
    pub fn new(stack: &str, digest: &str) -> Result<Key> {
        check_stack(stack)?;
        let digits = digest::digits(digest)
            .ok_or_else(|| ImageError::Invalid("a digest is sha256: and 64 digits".into()))?;
        Ok(Key { digest: digest.to_owned(), path: Path::new(&namespace(stack)).join(digits) })
    }
}

pub fn check_stack(stack: &str) -> Result<()> {
    if stack.len() > STACK_BYTES_MAX {
        let why = format!("the name of a stack has at most {STACK_BYTES_MAX} characters");
        return Err(ImageError::Invalid(why));
    }
    Ok(())
}

pub struct Files {
    pub folder: PathBuf,
    /// Until when each file stays, although no image names it. `None` until the folder was first
    /// listed. Held while files are added or removed.
    leases: Mutex<Option<BTreeMap<PathBuf, Instant>>>,
    /// The size of the blobs as the quota counts it; `None` until it is first needed.
    counted_bytes: Mutex<Option<u64>>,
    /// Held during a sweep, so that none ends a lease that another relies on.
    sweeping: Mutex<()>,
    /// Checksums of the files that this process has written. A checksum detects damage at a
    /// fraction of the cost of the digest.
    checksums: Mutex<BTreeMap<Key, u64>>,
}

impl Files {
    pub fn open(folder: PathBuf) -> Files {
        let (leases, counted_bytes, sweeping, checksums) = Default::default();
        let files = Files { folder, leases, counted_bytes, sweeping, checksums };
        let _ = fs::remove_dir_all(files.temporary());
        files
    }

    pub fn temporary(&self) -> PathBuf {
        self.folder.join("temporary")
    }

    pub fn path(&self, key: &Key) -> PathBuf {
        self.folder.join("blobs").join(&key.path)
    }

    /// Returns the size of a blob's file, or `None` if it does not exist.
    pub fn size(&self, key: &Key) -> Option<u64> {
        fs::metadata(self.path(key)).ok().map(|found| found.len())
    }

    /// Returns the file's size like [`size`](Self::size), and leases the file so that it is not
    /// removed.
    pub fn lease(&self, key: &Key, now: Instant) -> Result<Option<u64>> {
        self.with_leases(now, |leases| {
            Ok(self.size(key).inspect(|_| {
                leases.insert(key.path.clone(), now + LEASE);
            }))
        })
    }

    /// Lists all blobs with their sizes.
    pub fn list(&self) -> Result<Vec<(Key, u64)>> {
        let mut all = Vec::new();
        for folder in entries(&self.folder.join("blobs"))? {
            for file in entries(&folder.path())? {
                let digest = format!("sha256:{}", file.file_name().to_string_lossy());
                let path = Path::new(&folder.file_name()).join(file.file_name());
                all.extend(file.metadata().map(|found| (Key { digest, path }, found.len())));
            }
        }
        Ok(all)
    }

    /// Returns the size of the blobs as the quota counts it. The folder is listed only on the first
    /// call, and with `recount`.
    pub fn counted_bytes(&self, recount: bool) -> Result<u64> {
        let mut counted = self.counted_bytes.lock();
        if recount || counted.is_none() {
            *counted = Some(self.list()?.iter().map(|(_, size)| FILE_BYTES_MIN.max(*size)).sum());
        }
        Ok(counted.unwrap_or(0))
    }

    /// Adds, replaces or removes the file of a blob.
    fn change(&self, key: &Key, change: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
        let mut counted = self.counted_bytes.lock();
        let size = || self.size(key).map_or(0, |size| size.max(FILE_BYTES_MIN));
        let before = size();
        change(&self.path(key))?;
        *counted = counted.map(|total| total.saturating_sub(before) + size());
        Ok(())
    }

    /// Returns the sizes of the files that are still being written.
    pub fn unfinished(&self) -> Result<Vec<u64>> {
        let found = entries(&self.temporary())?.into_iter().flat_map(|file| file.metadata());
        Ok(found.filter(fs::Metadata::is_file).map(|found| found.len()).collect())
    }

    /// Removes the files that have no lease, and that are not `named`. Without `is_current` it only
    /// ends the leases of named files. Returns whether others are left that could be removed.
    pub fn sweep(
        &self,
        named: impl FnOnce() -> Result<BTreeSet<Key>>,
        is_current: bool,
        now: Instant,
    ) -> Result<bool> {
        let _turn = self.sweeping.lock();
        // Uploads wait for the leases, so those are held only for one file at a time.
        let (all, named, mut has_more) = (self.list()?, named()?, false);
        for (key, _) in all {
            self.with_leases(now, |leases| {
                if named.contains(&key) {
                    leases.remove(&key.path);
                } else if leases.get(&key.path).is_none_or(|until| *until <= now) {
                    has_more = !is_current;
                    if is_current {
                        leases.remove(&key.path);
                        self.remove(&key)?;
                    }
                }
                Ok(())
            })?;
        }
        Ok(has_more)
    }

    pub fn remove(&self, key: &Key) -> Result<()> {
        self.checksums.lock().remove(key);
        match self.change(key, |path| fs::remove_file(path)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }

    pub fn create(&self) -> Result<Writer> {
        create_folder(&self.temporary())?;
        let file = NamedTempFile::new_in(self.temporary())?;
        Ok(Writer { file, hasher: Hasher::default(), checksum: XxHash3_64::new(), size_bytes: 0 })
    }

    /// Gives the content its name. `expected` may be empty.
    pub fn finish(
        &self,
        writer: Writer,
        stack: &str,
        expected: &str,
        now: Instant,
    ) -> Result<Blob> {
        let Writer { file, hasher, checksum, size_bytes } = writer;
        let key = Key::new(stack, &hasher.finish())?;
        if !expected.is_empty() && key.digest != expected {
            return Err(ImageError::Damaged(expected.to_owned()));
        }
        file.as_file().sync_all()?;
        let path = self.path(&key);
        self.with_leases(now, |leases| {
            create_folder(path.parent().unwrap_or(&path))?;
            self.change(&key, |path| file.persist(path).map(drop).map_err(|error| error.error))?;
            self.checksums.lock().insert(key.clone(), checksum.finish());
            leases.insert(key.path.clone(), now + LEASE);
            Ok(())
        })?;
        // Each of these folders may be new: of the stack, of blobs, of images, and of the state.
        for folder in path.ancestors().skip(1).take(4).filter(|folder| folder.is_dir()) {
            File::open(folder)?.sync_all()?;
        }
        Ok(Blob { digest: key.digest, size_bytes })
    }

    pub fn read(&self, key: &Key) -> Result<Reader> {
        let file = File::open(self.path(key)).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => ImageError::Missing(key.digest.clone()),
            _ => error.into(),
        })?;
        let size_bytes = file.metadata()?.len();
        let check = match self.checksums.lock().get(key) {
            Some(&expected) => Check::Checksum { found: Box::default(), expected },
            None => Check::Digest(Box::default()),
        };
        Ok(Reader { key: key.clone(), file, check: Some(check), size_bytes, position: 0 })
    }

    /// Runs `work` on the table of leases. On first use, all existing files get a lease, because
    /// uploads to an earlier process may be resumed.
    fn with_leases<T>(
        &self,
        now: Instant,
        work: impl FnOnce(&mut BTreeMap<PathBuf, Instant>) -> Result<T>,
    ) -> Result<T> {
        let mut leases = self.leases.lock();
        if leases.is_none() {
            let found = self.list()?.into_iter().map(|(key, _)| (key.path, now + LEASE));
            *leases = Some(found.collect());
        }
        work(leases.get_or_insert_default())
    }
}

/// A blob that is being written. Dropping it deletes the file.
pub struct Writer {
    file: NamedTempFile,
    hasher: Hasher,
    checksum: XxHash3_64,
    pub size_bytes: u64,
}

impl Writer {
    pub fn write(&mut self, content: &[u8]) -> Result<()> {
        self.file.as_file_mut().write_all(content)?;
        self.hasher.update(content);
        self.checksum.write(content);
        self.size_bytes += content.len() as u64;
        Ok(())
    }

    /// Reopens the file, to read what has been written so far.
    pub fn reopen(&self) -> Result<File> {
        Ok(self.file.reopen()?)
    }

    pub fn sync(&self) -> Result<()> {
        Ok(self.file.as_file().sync_data()?)
    }
}

/// How a reader verifies its file.
enum Check {
    Digest(Box<Hasher>),
    Checksum { found: Box<XxHash3_64>, expected: u64 },
}

impl Check {
    fn update(&mut self, content: &[u8]) {
        match self {
            Check::Digest(hasher) => hasher.update(content),
            Check::Checksum { found, .. } => found.write(content),
        }
    }

    fn passes(self, key: &Key) -> bool {
        match self {
            Check::Digest(hasher) => hasher.finish() == key.digest,
            Check::Checksum { found, expected } => found.finish() == expected,
        }
    }
}

/// Reads a blob, and verifies it before it returns the last piece.
pub struct Reader {
    pub key: Key,
    file: File,
    /// `None` after the last piece.
    check: Option<Check>,
    pub size_bytes: u64,
    pub position: u64,
}

impl Reader {
    pub fn next(&mut self) -> Result<Option<Bytes>> {
        let Some(mut check) = self.check.take() else { return Ok(None) };
        let damaged = || ImageError::Damaged(self.key.digest.clone());
        let mut content =
            vec![0; (self.size_bytes - self.position).min(PIECE_BYTES as u64) as usize];
        // A bad sector is damage too.
        self.file.read_exact(&mut content).map_err(|_| damaged())?;
        check.update(&content);
        self.position += content.len() as u64;
        if self.position < self.size_bytes {
            self.check = Some(check);
        } else if !check.passes(&self.key) {
            return Err(damaged());
        }
        Ok(Some(content.into()))
    }
}

pub fn create_folder(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

fn entries(folder: &Path) -> io::Result<Vec<fs::DirEntry>> {
    match fs::read_dir(folder) {
        Err(error)
            if [io::ErrorKind::NotFound, io::ErrorKind::NotADirectory].contains(&error.kind()) =>
        {
            Ok(Vec::new())
        }
        entries => entries?.collect(),
    }
}
