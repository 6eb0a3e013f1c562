//! Writes the log file: a sequence of frames in a file that is extended with zeros in advance.
//!
//! A batch is one write and one sync. The zeros are actually written, so that a sync changes only
//! data, not the file's length or block allocation, which would cost a file system commit each
//! time. Only if a frame does not fit into the preallocated space does its sync include the
//! extension.
//!
//! Nothing in a file is ever overwritten. Obsolete data is dropped when a new file replaces the old
//! one: at a compaction, when too much has accumulated, and at each start.

use std::collections::BTreeSet;
use std::io;

use crate::{KeyId, StorageError};

use super::contents::Contents;
use super::disk::{Disk, DiskFile};
use super::frame::{self, FramePosition, HEADER_BYTES, aligned};
use super::layout::{LOG_NAME, LOG_TEMP_NAME, io_error};
use super::records::{EntryRecord, FrameRecord, HeadRecord, IdentityRecord, StateRecord};
use super::seal::{SealId, Sealer};

/// Preallocated bytes: enough for hundreds of small batches, and written in a fraction of a
/// millisecond.
pub const GROW_BYTES: usize = 256 << 10;

/// Entry bytes per frame of a new file: large enough to make encryption overhead negligible, small
/// enough to read with little memory.
pub const FRAME_ENTRIES_BYTES: usize = 1 << 20;

/// A buffer that grew beyond this for a large batch is freed.
const BUFFER_KEPT_BYTES: usize = 1 << 20;

/// The file, opened for appending.
pub struct Journal {
    file: Box<dyn DiskFile>,
    /// The path after the rename.
    path: String,
    /// The seal of the first frame. It identifies the file in all other frames.
    id: SealId,
    /// Number of the last batch.
    number: u64,
    /// Offset of the next frame.
    tail: u64,
    /// The file's length. It is filled with zeros from `tail` on.
    len: u64,
    /// The keys that the frames are encrypted with.
    keys: BTreeSet<KeyId>,
    buffer: Vec<u8>,
}

impl Journal {
    /// Writes a new file with just these contents next to the log. Its first batch has number
    /// `first`. The file is valid only after the caller has synced and renamed it.
    pub fn write_temp(
        disk: &dyn Disk,
        sealer: &Sealer,
        contents: &Contents,
        first: u64,
    ) -> Result<Self, StorageError> {
        let path = disk.describe(LOG_NAME);
        let failed = || io_error(format!("rewrite {path}"));
        let file = disk.create(LOG_TEMP_NAME).map_err(failed())?;

        // The first frame also holds the identity, and its seal identifies the file.
        let mut parts = parts(contents).into_iter();
        let whole_through = first + parts.len() as u64 - 1;
        let mut state =
            StateRecord { last: contents.state().compacted, ..contents.state().clone() };
        let mut record = |entries: Vec<EntryRecord>, head| {
            state.last += entries.len() as u64;
            FrameRecord { state: state.clone(), head, entries }
        };
        let identity = IdentityRecord::new(contents.identity());
        let head = HeadRecord { identity, whole_through };
        let head = record(parts.next().unwrap_or_default(), Some(head));
        let mut buffer = Vec::new();
        encode(sealer, FramePosition::Head, first, &head, &mut buffer)?;
        let id = SealId::of(&buffer).expect("a frame ends in its seal");
        file.write_at(0, &buffer).map_err(failed())?;

        let mut journal = Self {
            tail: aligned(buffer.len() as u64),
            len: buffer.len() as u64,
            keys: [sealer.current()].into(),
            number: first,
            file,
            id,
            buffer,
            path: path.clone(),
        };

        for part in parts {
            journal.write(sealer, &record(part, None)).map_err(|error| match error {
                WriteError::TooLarge(error) => error,
                WriteError::Io(error) => failed()(error),
            })?;
        }
        journal.grow().map_err(failed())?;
        Ok(journal)
    }

    /// Makes a new file durable.
    pub fn sync(&self) -> Result<(), StorageError> {
        self.file.sync().map_err(io_error(format!("rewrite {}", self.path)))
    }

    /// Makes a batch durable.
    pub fn append(&mut self, sealer: &Sealer, record: &FrameRecord) -> Result<(), StorageError> {
        let written = self.write(sealer, record).and_then(|()| {
            if self.len <= self.tail {
                self.grow()?;
            }
            Ok(self.file.sync()?)
        });
        written.map_err(|error| match error {
            WriteError::TooLarge(error) => error,
            WriteError::Io(error) => io_error(format!("write to {}", self.path))(error),
        })
    }

    /// Writes the next frame at the tail.
    fn write(&mut self, sealer: &Sealer, record: &FrameRecord) -> Result<(), WriteError> {
        let number = self.number + 1;
        encode(sealer, FramePosition::After(self.id), number, record, &mut self.buffer)
            .map_err(WriteError::TooLarge)?;
        self.file.write_at(self.tail, &self.buffer)?;
        let end = self.tail + self.buffer.len() as u64;
        self.number = number;
        self.len = self.len.max(end);
        self.tail = aligned(end);
        self.keys.insert(sealer.current());
        if self.buffer.capacity() > BUFFER_KEPT_BYTES {
            self.buffer = Vec::new();
        }
        Ok(())
    }

    /// Extends the file with zeros.
    fn grow(&mut self) -> io::Result<()> {
        let end = self.tail + GROW_BYTES as u64;
        let zeros = vec![0; (end - self.len) as usize];
        self.file.write_at(self.len, &zeros)?;
        self.len = end;
        Ok(())
    }

    /// Returns the number of the last batch.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Returns the ids of the keys that the frames are encrypted with.
    pub fn keys(&self) -> &BTreeSet<KeyId> {
        &self.keys
    }

    /// Returns the number of bytes that frames occupy.
    pub fn used_bytes(&self) -> u64 {
        self.tail
    }

    /// Returns the size of the file, including preallocated space.
    pub fn file_bytes(&self) -> u64 {
        self.len
    }
}

/// Why a frame was not written.
enum WriteError {
    TooLarge(StorageError),
    Io(io::Error),
}

impl From<io::Error> for WriteError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

fn encode(
    sealer: &Sealer,
    position: FramePosition,
    number: u64,
    record: &FrameRecord,
    buffer: &mut Vec<u8>,
) -> Result<(), StorageError> {
    frame::encode(sealer, position, number, record, buffer).map_err(|frame::TooLarge(bytes)| {
        StorageError::Misuse(format!("asked to write a batch of {bytes} bytes"))
    })
}

/// Splits the entries into the frames of a new file; at least one frame.
fn parts(contents: &Contents) -> Vec<Vec<EntryRecord>> {
    let mut parts = vec![Vec::new()];
    let mut bytes = 0;
    for entry in contents.entries() {
        if bytes + entry.data.len() > FRAME_ENTRIES_BYTES && bytes > 0 {
            parts.push(Vec::new());
            bytes = 0;
        }
        // Count the overhead per entry too, because there may be many empty ones.
        bytes += entry.data.len() + HEADER_BYTES;
        if let Some(part) = parts.last_mut() {
            part.push(EntryRecord::new(entry));
        }
    }
    parts
}
