//! Reads the log file at the start: replays its batches and finds its end.
//!
//! The log ends where only zeros follow. If something else follows that is not the next batch, it
//! is either the last batch, torn by a crash and never acknowledged, or corruption of acknowledged
//! data. The first must be cut off. Cutting off the second would silently forget what others rely
//! on. It is corruption if
//!
//! - the batch existed before the file was renamed, or
//! - the [`witness`](super::witness) shows that it, or a later batch, was acknowledged, or
//! - a later batch follows it, since a batch is started only when the previous one is durable.

use crate::StorageError;

use super::contents::Contents;
use super::disk::DiskFile;
use super::frame::{
    self, FRAME_ALIGN_BYTES, FrameError, FramePosition, HEADER_BYTES, Header, aligned,
};
use super::layout::{REJOIN, io_error};
use super::records::{FrameRecord, HeadRecord};
use super::seal::{SealId, Sealer};

/// The file is searched in pieces of this size, a multiple of [`FRAME_ALIGN_BYTES`].
const SEARCH_BYTES: usize = 64 << 10;

/// Maximum invalid frames to try while searching for a later batch. A sound file has none, except
/// for a stray block of another file; with this many, the file is corrupt.
const SEARCH_OPENED_MAX: usize = 16;

/// The result of a replay.
#[derive(Debug)]
pub struct Replayed {
    pub contents: Contents,
    /// Number of the last batch, including one that was cut off.
    pub number: u64,
}

/// Replays the log file; `witnessed` is the last batch known to be acknowledged.
///
/// # Errors
/// [`StorageError::Damaged`] if the file is corrupt in more than an unacknowledged last batch.
pub fn replay(
    file: &dyn DiskFile,
    path: &str,
    sealer: &Sealer,
    witnessed: Option<u64>,
) -> Result<Replayed, StorageError> {
    let len = file.len().map_err(io_error(format!("read {path}")))?;
    let reader = Reader { file, path, len, sealer };
    let (mut replay, mut at) = reader.head()?;
    loop {
        let next = replay.number + 1;
        let what = match reader.next(at, next, replay.id)? {
            NextFrame::Frame(record, end) => {
                replay.apply(&reader, next, record)?;
                at = end;
                continue;
            }
            NextFrame::End => None,
            NextFrame::Broken(what) => Some(what),
        };
        replay.check_tail(&reader, at, what, witnessed)?;
        let number = if what.is_some() { next } else { replay.number };
        return Ok(Replayed { contents: replay.contents, number });
    }
}

/// The state while reading.
struct Replay {
    contents: Contents,
    number: u64,
    /// See [`HeadRecord::whole_through`].
    whole_through: u64,
    id: SealId,
}

impl Replay {
    fn apply(
        &mut self,
        reader: &Reader<'_>,
        number: u64,
        mut record: FrameRecord,
    ) -> Result<(), StorageError> {
        let entries = record
            .take_entries()
            .ok_or_else(|| reader.damaged(&format!("batch {number} cannot be read")))?;
        self.contents
            .apply(record.state, entries.into_iter())
            .map_err(|_| reader.damaged(&format!("batch {number} does not go on from the last")))?;
        self.number = number;
        Ok(())
    }

    /// Checks that whatever follows the last valid batch may be cut off. `what` describes the
    /// broken frame there; it is `None` if only zeros follow.
    fn check_tail(
        &self,
        reader: &Reader<'_>,
        at: u64,
        what: Option<&'static str>,
        witnessed: Option<u64>,
    ) -> Result<(), StorageError> {
        let (last, next) = (self.number, self.number + 1);
        let after = self.contents.state().last;
        let what = what.map(|what| format!("batch {next}, after entry {after}, {what}"));

        // The witness proves that the next batch was acknowledged.
        if let Some(batch) = witnessed.filter(|batch| *batch >= next) {
            let what = what.map(|what| format!(": {what}")).unwrap_or_default();
            return Err(reader.damaged(&format!(
                "batch {batch} was acknowledged, but the newest complete one is {last}{what}"
            )));
        }

        // The next batch was durable before the file was renamed, so it cannot be torn.
        if next <= self.whole_through {
            let what = what.unwrap_or_else(|| format!("batch {next} is missing"));
            return Err(reader.damaged(&what));
        }

        let Some(what) = what else { return Ok(()) };
        if let Some(later) = reader.later(at, next, self.id)? {
            return Err(reader.damaged(&format!("{what}, and batch {later} follows it")));
        }

        tracing::warn!(
            "{}: {what}; it was never acknowledged, so it is cut off as what a crash left of it",
            reader.path
        );
        Ok(())
    }
}

/// The data that follows the last valid batch.
enum NextFrame {
    /// The next batch, and its end offset.
    Frame(FrameRecord, u64),
    /// Zeros up to the end of the file.
    End,
    /// Neither the next batch nor zeros, with a description for the error message.
    Broken(&'static str),
}

struct Reader<'a> {
    file: &'a dyn DiskFile,
    path: &'a str,
    len: u64,
    sealer: &'a Sealer,
}

impl Reader<'_> {
    /// Reads the first frame, which was complete before the file was renamed.
    fn head(&self) -> Result<(Replay, u64), StorageError> {
        let header = self.header(0)?.ok_or_else(|| self.damaged("it does not begin as a log"))?;
        let sealed = self.sealed(0, &header)?;
        let id = SealId::of(&sealed).ok_or_else(|| self.damaged("its beginning is too short"))?;
        let mut record =
            frame::open(self.sealer, FramePosition::Head, &header, sealed).map_err(|broken| {
                match broken {
                    FrameError::Seal => self.damaged("its first batch has a broken seal"),
                    FrameError::UnknownKey(key) => {
                        StorageError::UnknownKey { what: self.path.to_owned(), key }
                    }
                    FrameError::Unreadable => self.damaged("its first batch cannot be read"),
                }
            })?;
        let (identity, whole_through) = record
            .head
            .take()
            .and_then(|HeadRecord { identity, whole_through }| {
                Some((identity.into_identity()?, whole_through))
            })
            .ok_or_else(|| self.damaged("its first batch does not say whose log it is"))?;
        let contents = Contents::begun(identity, record.state.compacted);
        let number = header.number;
        let mut replay = Replay { contents, number, whole_through, id };
        replay.apply(self, number, record)?;
        Ok((replay, aligned(header.frame_bytes())))
    }

    fn next(&self, at: u64, number: u64, file: SealId) -> Result<NextFrame, StorageError> {
        let header = match self.header(at)? {
            Some(header) if header.number == number => header,
            Some(_) => return Ok(NextFrame::Broken("is another one")),
            None if self.is_zero_from(at)? => return Ok(NextFrame::End),
            None => return Ok(NextFrame::Broken("does not begin as one")),
        };
        let sealed = self.sealed(at, &header)?;
        match frame::open(self.sealer, FramePosition::After(file), &header, sealed) {
            Ok(record) => Ok(NextFrame::Frame(record, aligned(at + header.frame_bytes()))),
            Err(FrameError::Seal) => Ok(NextFrame::Broken("has a broken seal")),
            Err(FrameError::UnknownKey(key)) => Err(StorageError::UnknownKey {
                what: format!("{} (batch {number})", self.path),
                key,
            }),
            // A torn frame would have failed authentication, so this one is damaged.
            Err(FrameError::Unreadable) => {
                Err(self.damaged(&format!("batch {number} cannot be read")))
            }
        }
    }

    /// Searches for a batch with a higher number than `next`, behind the offset `at` where batch
    /// `next` should be.
    fn later(&self, at: u64, next: u64, file: SealId) -> Result<Option<u64>, StorageError> {
        let possible = next + 1..=next + self.len.saturating_sub(at) / FRAME_ALIGN_BYTES;
        let mut tried = 0;
        let mut piece_at = at + FRAME_ALIGN_BYTES;
        while piece_at < self.len {
            let piece = self.piece(piece_at)?;
            for (n, start) in piece.chunks(FRAME_ALIGN_BYTES as usize).enumerate() {
                let at = piece_at + n as u64 * FRAME_ALIGN_BYTES;
                let header = start.first_chunk().and_then(Header::read);
                let Some(header) = header
                    .filter(|header| self.fits(at, header) && possible.contains(&header.number))
                else {
                    continue;
                };
                let sealed = self.sealed(at, &header)?;
                let opened = frame::open(self.sealer, FramePosition::After(file), &header, sealed);
                tried += 1;
                // A frame under a key that is not in the keyring counts too, because it may be a
                // valid batch.
                if opened != Err(FrameError::Seal) || tried == SEARCH_OPENED_MAX {
                    return Ok(Some(header.number));
                }
            }
            piece_at += piece.len() as u64;
        }
        Ok(None)
    }

    /// Reads the header at this offset. Returns `None` if there is none, or if its frame would
    /// exceed the file.
    fn header(&self, at: u64) -> Result<Option<Header>, StorageError> {
        if self.len.saturating_sub(at) < HEADER_BYTES as u64 {
            return Ok(None);
        }
        let mut bytes = [0; HEADER_BYTES];
        self.read(at, &mut bytes)?;
        Ok(Header::read(&bytes).filter(|header| self.fits(at, header)))
    }

    fn fits(&self, at: u64, header: &Header) -> bool {
        header.frame_bytes() <= self.len.saturating_sub(at)
    }

    fn sealed(&self, at: u64, header: &Header) -> Result<Vec<u8>, StorageError> {
        let mut sealed = vec![0; header.sealed_bytes as usize];
        self.read(at + HEADER_BYTES as u64, &mut sealed)?;
        Ok(sealed)
    }

    fn is_zero_from(&self, mut at: u64) -> Result<bool, StorageError> {
        while at < self.len {
            let piece = self.piece(at)?;
            if piece != vec![0; piece.len()] {
                return Ok(false);
            }
            at += piece.len() as u64;
        }
        Ok(true)
    }

    fn piece(&self, at: u64) -> Result<Vec<u8>, StorageError> {
        let mut piece = vec![0; (self.len - at).min(SEARCH_BYTES as u64) as usize];
        self.read(at, &mut piece)?;
        Ok(piece)
    }

    fn read(&self, at: u64, out: &mut [u8]) -> Result<(), StorageError> {
        self.file.read_at(at, out).map_err(|error| io_error(format!("read {}", self.path))(error))
    }

    fn damaged(&self, what: &str) -> StorageError {
        StorageError::Damaged { what: self.path.to_owned(), detail: format!("{what}; {REJOIN}") }
    }
}
