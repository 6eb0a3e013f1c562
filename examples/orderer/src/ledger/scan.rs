//! Reads the file at startup. The result is a chain of complete records, perhaps with an incomplete
//! last write, or damage.
//!
//! A crash can only destroy unsynced data: the last write. So an invalid record is an incomplete
//! write if no later record says that it was synced, and damage otherwise.

use std::io;

use super::{
    record::{FILE_HEAD, HEAD_BYTES, Head, MAGIC},
    storage::Storage,
};
use crate::core::{
    chain::{Tip, check_link},
    ledger_sync::WRITE_BYTES_MAX,
};

/// Maximum size of one write, which is all that can be incomplete.
pub const TORN_BYTES_MAX: u64 = 2 * WRITE_BYTES_MAX as u64;

/// A readable ledger.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ScanResult {
    /// The start of each block's record.
    pub offsets: Vec<u64>,
    /// The end of the chain.
    pub tip: Option<Tip>,
    /// The end of the last complete record.
    pub end: u64,
}

/// Why a file cannot be used as a ledger.
#[derive(Debug, thiserror::Error)]
pub enum ScanError {
    /// The disk failed.
    #[error("it cannot be read")]
    Io(#[from] io::Error),
    /// The file does not have the format of a ledger.
    #[error("not a ledger")]
    NoLedger,
    /// A synced record is damaged.
    #[error("block {number} is damaged, at byte {offset}")]
    Damaged {
        /// The block number.
        number: u64,
        /// The offset in the file at which the damaged record starts.
        offset: u64,
    },
}

fn head_at(file: &dyn Storage, offset: u64, len: u64) -> io::Result<Option<Head>> {
    if len - offset < HEAD_BYTES as u64 {
        return Ok(None);
    }
    let mut head = [0; HEAD_BYTES];
    file.read_at(offset, &mut head)?;
    Ok(Head::decode(&head))
}

fn is_whole(file: &dyn Storage, offset: u64, head: &Head) -> io::Result<bool> {
    let mut block = vec![0; head.bytes];
    file.read_at(offset + HEAD_BYTES as u64, &mut block)?;
    Ok(head.fits(&block))
}

/// Reads all headers, and the whole last write.
///
/// # Errors
/// If the file is damaged or not a ledger.
pub fn scan(file: &dyn Storage) -> Result<ScanResult, ScanError> {
    let len = file.bytes()?;
    let mut start = vec![0; len.min(FILE_HEAD.len() as u64) as usize];
    file.read_at(0, &mut start)?;
    if start != FILE_HEAD {
        // The file header is synced before anything else is written, so an incomplete one means an
        // empty ledger.
        let was_cut = FILE_HEAD.starts_with(&start) || start.iter().all(|byte| *byte == 0);
        let unmade = was_cut && len <= FILE_HEAD.len() as u64;
        return if unmade { Ok(ScanResult::default()) } else { Err(ScanError::NoLedger) };
    }
    let mut heads: Vec<(u64, Head)> = Vec::new();
    let mut end = FILE_HEAD.len() as u64;
    while end < len {
        let Some(head) = head_at(file, end, len)? else { break };
        let last = heads.last().map(|(_, head)| head.tip.header);
        if check_link(last.as_ref(), &head.tip.header).is_err() {
            return Err(ScanError::Damaged { number: heads.len() as u64, offset: end });
        }
        let next = end + HEAD_BYTES as u64 + head.bytes as u64;
        if next > len {
            break;
        }
        heads.push((end, head));
        end = next;
    }
    // In the last write, the blocks may be incomplete although their headers are not.
    let synced = heads.last().map_or(0, |(_, head)| head.synced);
    let last_write = heads.partition_point(|(offset, _)| *offset < synced);
    for (at, (offset, head)) in heads.iter().enumerate().skip(last_write) {
        if !is_whole(file, *offset, head)? {
            end = *offset;
            heads.truncate(at);
            break;
        }
    }
    if end < len && was_synced(file, end, len)? {
        return Err(ScanError::Damaged { number: heads.len() as u64, offset: end });
    }
    Ok(ScanResult {
        tip: heads.last().map(|(_, head)| head.tip),
        offsets: heads.into_iter().map(|(offset, _)| offset).collect(),
        end,
    })
}

/// Whether the data at `broken` was synced: if it is too long for one write, or a later record says
/// so.
fn was_synced(file: &dyn Storage, broken: u64, len: u64) -> io::Result<bool> {
    if len - broken > TORN_BYTES_MAX {
        return Ok(true);
    }
    let mut rest = vec![0; (len - broken) as usize];
    file.read_at(broken, &mut rest)?;
    let heads = rest.windows(HEAD_BYTES).filter(|window| window.starts_with(MAGIC));
    let heads = heads.filter_map(|window| Head::decode(window.try_into().ok()?));
    Ok(heads.into_iter().any(|head| head.synced > broken))
}
