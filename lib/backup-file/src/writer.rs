//! Writes a backup to a stream.

use std::{
    io::{self, Write},
    num::NonZeroU32,
};

use prost::Message as _;
use skep_proto::skep::BackupFacts;
use zeroize::Zeroizing;

use crate::{
    BackupError, Passphrase,
    block::{BLOCK_BYTES, Cipher},
    header::{self, ITERATIONS},
};

/// Writes a backup. Takes the content by [`Write`]; [`finish`](Writer::finish) completes it.
pub struct Writer<W> {
    out: W,
    cipher: Cipher,
    /// The next block so far.
    block: Zeroizing<Vec<u8>>,
    /// Bytes of content that are still to come.
    left: u64,
}

impl<W: Write> Writer<W> {
    /// Begins a backup with these facts. With a passphrase this takes half a second of CPU time.
    ///
    /// # Errors
    /// Errors of `out`.
    pub fn new(
        out: W,
        facts: &BackupFacts,
        passphrase: Option<&Passphrase>,
    ) -> Result<Writer<W>, BackupError> {
        Writer::with_cost(out, facts, passphrase, ITERATIONS)
    }

    pub(crate) fn with_cost(
        mut out: W,
        facts: &BackupFacts,
        passphrase: Option<&Passphrase>,
        iterations: NonZeroU32,
    ) -> Result<Writer<W>, BackupError> {
        let (header, key) = header::create(passphrase, iterations)?;
        let mut cipher = Cipher::new(&key);
        let encoded = facts.encode_to_vec();
        if encoded.len() > BLOCK_BYTES {
            return Err(BackupError::Content("its facts are too long".to_owned()));
        }
        out.write_all(&header)
            .and_then(|()| cipher.write(&mut out, &encoded, false))
            .map_err(BackupError::io("write it"))?;
        let block = Zeroizing::new(Vec::with_capacity(BLOCK_BYTES));
        Ok(Writer { out, cipher, block, left: facts.content_bytes })
    }

    /// Writes the end. Returns the stream.
    ///
    /// # Errors
    /// Errors of the stream, and content that is shorter than the facts say.
    pub fn finish(mut self) -> Result<W, BackupError> {
        if self.left > 0 {
            return Err(BackupError::Content(format!("{} bytes are missing", self.left)));
        }
        let ended = self.write_block().and_then(|()| self.cipher.write(&mut self.out, &[], true));
        let ended = ended.and_then(|()| self.out.flush());
        ended.map_err(BackupError::io("write it"))?;
        Ok(self.out)
    }

    fn write_block(&mut self) -> io::Result<()> {
        if !self.block.is_empty() {
            self.cipher.write(&mut self.out, &self.block, false)?;
            self.block.clear();
        }
        Ok(())
    }
}

impl<W: Write> Write for Writer<W> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let taken = data.len().min(BLOCK_BYTES - self.block.len());
        let left = self.left.checked_sub(taken as u64);
        self.left = left.ok_or_else(|| io::Error::other("the content is longer than announced"))?;
        self.block.extend_from_slice(&data[..taken]);
        if self.block.len() == BLOCK_BYTES {
            self.write_block()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
