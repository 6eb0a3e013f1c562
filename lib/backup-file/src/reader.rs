//! Reads a backup from a stream.

use std::io::{self, Read};

use prost::Message as _;
use skep_proto::skep::BackupFacts;

use crate::{BackupError, Passphrase, block::Cipher, header};

/// Longest content of a backup; much more than a follower accepts as a snapshot.
pub const CONTENT_BYTES_MAX: u64 = 16 << 30;
/// Memory that is reserved before the content has shown to be that long.
const RESERVED_BYTES_MAX: u64 = 256 << 20;

/// Reads a backup. What it returns is only certain to be the whole backup when the end was reached.
pub struct Reader<R> {
    input: R,
    cipher: Cipher,
    facts: BackupFacts,
    /// Bytes of content so far.
    read: u64,
}

impl<R: Read> Reader<R> {
    /// Reads the header and the facts.
    ///
    /// # Errors
    /// The file is damaged, sealed with another passphrase, or no backup.
    pub fn open(mut input: R, passphrase: Option<&Passphrase>) -> Result<Reader<R>, BackupError> {
        let key = header::read(&mut input, passphrase)?;
        let mut cipher = Cipher::new(&key);
        let mut block = Vec::new();
        let is_end = cipher.read(&mut input, &mut block)?;
        let facts = BackupFacts::decode(&*block).ok().filter(|_| !is_end);
        let facts = facts.ok_or_else(|| BackupError::Content("it has no facts".to_owned()))?;
        Ok(Reader { input, cipher, facts, read: 0 })
    }

    /// Returns the facts that the file records about the backup.
    pub fn facts(&self) -> &BackupFacts {
        &self.facts
    }

    /// Reads the next piece of the content into `piece`. Returns false at the end, which is certain
    /// to be the end.
    ///
    /// # Errors
    /// The file is damaged, or cannot be read.
    pub fn next(&mut self, piece: &mut Vec<u8>) -> Result<bool, BackupError> {
        let is_end = self.cipher.read(&mut self.input, piece)?;
        self.read += piece.len() as u64;
        if !is_end {
            return Ok(true);
        }
        if self.read != self.facts.content_bytes {
            return Err(BackupError::Content("its length is not the announced one".to_owned()));
        }
        match self.input.read(&mut [0]) {
            Ok(0) => Ok(false),
            Ok(_) => Err(BackupError::TrailingData),
            Err(error) => Err(BackupError::io("read it")(error)),
        }
    }

    /// Reads to the end and forgets the content. Returns the facts of a file that is whole.
    ///
    /// # Errors
    /// The file is damaged, or cannot be read.
    pub fn verify(mut self) -> Result<BackupFacts, BackupError> {
        let mut piece = Vec::new();
        while self.next(&mut piece)? {}
        Ok(self.facts)
    }

    /// Reads the whole content into memory.
    ///
    /// # Errors
    /// The file is damaged, or cannot be read.
    pub fn into_content(mut self) -> Result<(BackupFacts, Vec<u8>), BackupError> {
        let bytes = self.facts.content_bytes;
        if bytes > CONTENT_BYTES_MAX {
            return Err(BackupError::Content(format!("{bytes} bytes are too many")));
        }
        let mut content = Vec::with_capacity(bytes.min(RESERVED_BYTES_MAX) as usize);
        let mut piece = Vec::new();
        while self.next(&mut piece)? {
            content.extend_from_slice(&piece);
        }
        Ok((self.facts, content))
    }
}

/// Fills `part`. A file that ends before is cut off.
pub fn read_part(input: &mut impl Read, part: &mut [u8], name: &str) -> Result<(), BackupError> {
    input.read_exact(part).map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof => BackupError::CutOff(name.to_owned()),
        _ => BackupError::io("read it")(error),
    })
}
