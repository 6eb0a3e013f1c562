//! Sends the blocks of a file that have changed since it was sent last.
//!
//! The hashes of the blocks are kept in a temporary file, so that they take no memory. Where that
//! file cannot be written, as on a full disk, changed files are sent whole.

use std::{
    fs::File,
    hash::{BuildHasher as _, RandomState},
    io::{self, Write},
    os::unix::fs::FileExt as _,
    path::Path,
};

use rustix::{
    fs::{SeekFrom, seek},
    io::Errno,
};
use twox_hash::{XxHash3_64, XxHash3_128};

use crate::{
    entry::Entry,
    record::{Extent, Record},
};

/// The size of a page in MySQL, and of two in PostgreSQL.
const BLOCK_BYTES: usize = 16 << 10;
const CHUNK_BLOCKS: usize = 16;
/// The data that is read at a time. It stays in the processor's cache.
pub const CHUNK_BYTES: usize = BLOCK_BYTES * CHUNK_BLOCKS;

type Hash = [u8; 16];

/// Where the hashes of one version of a file are.
#[derive(Clone, Copy)]
pub struct Hashes {
    start: u64,
    file_size: u64,
}

impl Hashes {
    fn position(self, offset: u64) -> u64 {
        self.start.saturating_add(offset / BLOCK_BYTES as u64 * size_of::<Hash>() as u64)
    }
}

pub struct Blocks {
    store: Option<File>,
    store_end: u64,
    /// The seed of the block hashes. It is random, so that nobody can prepare two blocks with the
    /// same hash.
    seed: u64,
    buffer: Vec<u8>,
}

impl Blocks {
    pub fn new(temporary_folder: &Path) -> Blocks {
        Blocks {
            store: tempfile::tempfile_in(temporary_folder).ok(),
            store_end: 0,
            seed: RandomState::new().hash_one(0),
            buffer: vec![0; CHUNK_BYTES],
        }
    }

    /// Sends what differs from the version `old`, and returns the hashes of this version.
    pub fn send(
        &mut self,
        file: &File,
        entry: &Entry,
        old: Option<Hashes>,
        out: &mut dyn Write,
    ) -> io::Result<Option<Hashes>> {
        let mut new = (entry.size > BLOCK_BYTES as u64).then(|| self.allocate(entry.size));
        let mut offset = 0;
        while offset < entry.size {
            let next = if entry.is_sparse { next_chunk(file, offset, entry.size)? } else { offset };
            if next > offset {
                if old.is_some() {
                    Record::Hole(Extent { offset, length: next - offset, checksum: 0 })
                        .write(out)?;
                }
                offset = next;
                continue;
            }
            let length = (entry.size - offset).min(CHUNK_BYTES as u64) as usize;
            read_padded(file, offset, &mut self.buffer[..length])?;
            let mut hashes = [Hash::default(); CHUNK_BLOCKS];
            if let (Some(old), Some(store)) = (old, &self.store)
                && offset < old.file_size
            {
                read_padded(store, old.position(offset), hashes.as_flattened_mut())?;
                // This notices that the receiver is gone, also where nothing has changed.
                out.flush()?;
            }
            let hashes = self.send_chunk(offset, length, &hashes, out)?;
            new = new.filter(|new| {
                let store = self.store.as_ref();
                store.is_some_and(|store| {
                    store.write_all_at(hashes.as_flattened(), new.position(offset)).is_ok()
                })
            });
            offset += length as u64;
        }
        Ok(new)
    }

    fn allocate(&mut self, file_size: u64) -> Hashes {
        let hashes = Hashes { start: self.store_end, file_size };
        self.store_end = hashes.position(file_size.next_multiple_of(CHUNK_BYTES as u64));
        hashes
    }

    /// Sends each run of changed blocks in the buffer, and returns the hashes of all.
    fn send_chunk(
        &self,
        offset: u64,
        length: usize,
        old: &[Hash],
        out: &mut dyn Write,
    ) -> io::Result<Vec<Hash>> {
        let hash = |block| XxHash3_128::oneshot_with_seed(self.seed, block).to_le_bytes();
        let new: Vec<Hash> = self.buffer[..length].chunks(BLOCK_BYTES).map(hash).collect();
        let changed: Vec<usize> =
            (0..new.len()).filter(|block| new[*block] != old[*block]).collect();
        for run in changed.chunk_by(|one, next| one + 1 == *next) {
            let start = run[0] * BLOCK_BYTES;
            let data = &self.buffer[start..length.min(start + run.len() * BLOCK_BYTES)];
            let extent = Extent {
                offset: offset + start as u64,
                length: data.len() as u64,
                checksum: checksum(data),
            };
            Record::Data(extent).write(out)?;
            out.write_all(data)?;
        }
        Ok(new)
    }
}

pub fn checksum(data: &[u8]) -> u64 {
    XxHash3_64::oneshot(data)
}

/// Returns the start of the next chunk that has data, or `size` if there is none.
fn next_chunk(file: &File, offset: u64, size: u64) -> io::Result<u64> {
    Ok(next_data(file, offset)?.map_or(size, |data| size.min(data - data % CHUNK_BYTES as u64)))
}

/// Returns the first position at or after `offset` that is not in a hole.
pub fn next_data(file: &File, offset: u64) -> io::Result<Option<u64>> {
    match seek(file, SeekFrom::Data(offset)) {
        Err(Errno::NXIO) => Ok(None),
        found => Ok(Some(found?)),
    }
}

/// Fills the buffer, with zeros where the file has become shorter.
pub fn read_padded(file: &File, mut offset: u64, mut buffer: &mut [u8]) -> io::Result<()> {
    while !buffer.is_empty() {
        let count = file.read_at(buffer, offset)?;
        if count == 0 {
            buffer.fill(0);
            break;
        }
        buffer = &mut buffer[count..];
        offset += count as u64;
    }
    Ok(())
}
