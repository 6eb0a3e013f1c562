//! The open ledger, with one writer and many readers.

use std::{io, sync::Arc};

use bytes::Bytes;
use parking_lot::RwLock;

use super::{
    record::{FILE_HEAD, HEAD_BYTES, Head, encode},
    scan::{ScanError, ScanResult, scan},
    storage::Storage,
};
use crate::core::chain::{ChainError, Header, LedgerBlock, Tip, check_link};

/// Ledger errors. After a failed write, nothing more is written.
#[derive(Debug, thiserror::Error)]
pub enum LedgerError {
    /// The ledger file cannot be used.
    #[error(
        "the ledger cannot be used: {0}; move the file away, and the orderer fetches it from the others"
    )]
    Unusable(#[from] ScanError),
    /// The disk failed.
    #[error("the ledger cannot be {action}")]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The cause.
        source: io::Error,
    },
    /// A block is damaged.
    #[error("block {number} of the ledger is damaged")]
    Damaged {
        /// The number of the damaged block.
        number: u64,
    },
    /// There is no such block.
    #[error("the ledger has no block {number}")]
    Missing {
        /// The number of the requested block.
        number: u64,
    },
    /// The new block does not continue the chain.
    #[error("cannot append a block to the ledger")]
    Chain(#[from] ChainError),
}

fn io_error(action: &'static str) -> impl FnOnce(io::Error) -> LedgerError {
    move |source| LedgerError::Io { action, source }
}

/// Reads the ledger while it is written. Cheap to clone. Blocks on the disk.
#[derive(Clone)]
pub struct Reader {
    file: Arc<dyn Storage>,
    /// The start of each durable block's record.
    offsets: Arc<RwLock<Vec<u64>>>,
}

/// The writer.
pub struct Ledger {
    reader: Reader,
    tip: Option<Tip>,
    end: u64,
    /// A write has failed, so the state of the disk is unknown.
    failed: bool,
}

impl Ledger {
    /// Opens the ledger. Removes an incomplete last write, and syncs the rest. Blocks on the disk.
    ///
    /// # Errors
    /// If it is damaged, or the disk fails.
    pub fn open(file: Arc<dyn Storage>) -> Result<Ledger, LedgerError> {
        let ScanResult { offsets, tip, mut end } = scan(&*file)?;
        if end == 0 {
            file.write_at(0, FILE_HEAD).map_err(io_error("begun"))?;
            end = FILE_HEAD.len() as u64;
        }
        if file.bytes().map_err(io_error("read"))? > end {
            file.truncate(end).map_err(io_error("cut"))?;
        }
        // A killed process may have left data only in the page cache.
        file.sync().map_err(io_error("synced"))?;
        let reader = Reader { file, offsets: Arc::new(RwLock::new(offsets)) };
        Ok(Ledger { reader, tip, end, failed: false })
    }

    /// The end of the chain.
    pub fn tip(&self) -> Option<Tip> {
        self.tip
    }

    /// A reader.
    pub fn reader(&self) -> Reader {
        self.reader.clone()
    }

    /// Appends blocks. Returns when they are durable. Blocks on the disk.
    ///
    /// # Errors
    /// If they do not continue the chain, or the disk fails. After that, all further writes fail.
    pub fn append(&mut self, blocks: &[LedgerBlock]) -> Result<(), LedgerError> {
        if self.failed {
            let source = io::Error::other("an earlier write has failed");
            return Err(LedgerError::Io { action: "written", source });
        }
        let (mut out, mut offsets, mut tip) = (Vec::new(), Vec::new(), self.tip);
        for ledger_block in blocks {
            check_link(tip.as_ref().map(|tip| &tip.header), &ledger_block.block.header)?;
            offsets.push(self.end + out.len() as u64);
            encode(ledger_block, self.end, &mut out);
            tip = Some(ledger_block.tip());
        }
        self.failed = true;
        self.reader.file.write_at(self.end, &out).map_err(io_error("written"))?;
        self.reader.file.sync().map_err(io_error("synced"))?;
        self.failed = false;
        self.end += out.len() as u64;
        self.tip = tip;
        self.reader.offsets.write().extend(offsets);
        Ok(())
    }
}

impl Reader {
    /// Number of blocks.
    pub fn height(&self) -> u64 {
        self.offsets.read().len() as u64
    }

    fn head(&self, number: u64) -> Result<(u64, Head), LedgerError> {
        let missing = LedgerError::Missing { number };
        let at = usize::try_from(number).ok();
        let offset = at.and_then(|at| self.offsets.read().get(at).copied()).ok_or(missing)?;
        let mut head = [0; HEAD_BYTES];
        self.file.read_at(offset, &mut head).map_err(io_error("read"))?;
        let head = Head::decode(&head).filter(|head| head.tip.header.number == number);
        Ok((offset, head.ok_or(LedgerError::Damaged { number })?))
    }

    /// A block's header.
    ///
    /// # Errors
    /// If there is no such block, or it is damaged.
    pub fn header(&self, number: u64) -> Result<Header, LedgerError> {
        Ok(self.head(number)?.1.tip.header)
    }

    /// A block.
    ///
    /// # Errors
    /// If there is no such block, or it is damaged.
    pub fn block(&self, number: u64) -> Result<LedgerBlock, LedgerError> {
        let (offset, head) = self.head(number)?;
        let mut block = vec![0; head.bytes];
        let start = offset + HEAD_BYTES as u64;
        self.file.read_at(start, &mut block).map_err(io_error("read"))?;
        head.block(Bytes::from(block)).ok_or(LedgerError::Damaged { number })
    }
}

#[cfg(test)]
mod tests;
