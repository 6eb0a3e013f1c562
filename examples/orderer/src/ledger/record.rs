//! The format of a record.
//!
//! | bytes of the header | content, numbers little-endian |
//! |---|---|
//! | 0..8 | `SKORDBLK` |
//! | 8..16 | the block's number |
//! | 16..24 | the log index of the block |
//! | 24..32 | the length of the synced part of the file when this record was written |
//! | 32..64 | the previous hash |
//! | 64..96 | the data hash |
//! | 96..100 | the length of the encoded block |
//! | 100..108 | the first bytes of its SHA-256 |
//! | 108..116 | the first bytes of the SHA-256 of all of the above |
//!
//! The encoded block follows.

use bytes::Bytes;

use crate::core::chain::{Hash, Header, LedgerBlock, Tip};

/// The magic bytes at the start of a ledger file.
pub const FILE_HEAD: &[u8; 16] = b"SKEP-LEDGER-0001";
/// The magic bytes at the start of each record.
pub const MAGIC: &[u8; 8] = b"SKORDBLK";
/// Length of a record's header.
pub const HEAD_BYTES: usize = 116;
/// A block is a raft log entry, which has at most 1.5 MiB, plus a few bytes.
pub const BLOCK_BYTES_MAX: usize = 2 * 1024 * 1024;

/// The header of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    /// The block's header and its log index.
    pub tip: Tip,
    /// Length of the synced part of the file when this record was written.
    pub synced: u64,
    /// Length of the encoded block.
    pub bytes: usize,
    sum: [u8; 8],
}

fn sum(bytes: &[u8]) -> [u8; 8] {
    *Hash::of(bytes).0.first_chunk().expect("a hash has 32 bytes")
}

/// Appends the record of a block to a buffer.
pub fn encode(ledger_block: &LedgerBlock, synced: u64, out: &mut Vec<u8>) {
    let block = ledger_block.encode();
    let header = &ledger_block.block.header;
    let start = out.len();
    out.extend_from_slice(MAGIC);
    for number in [header.number, ledger_block.index, synced] {
        out.extend_from_slice(&number.to_le_bytes());
    }
    out.extend_from_slice(&header.previous.0);
    out.extend_from_slice(&header.data.0);
    let bytes = u32::try_from(block.len()).expect("a block is far below 4 GiB");
    out.extend_from_slice(&bytes.to_le_bytes());
    out.extend_from_slice(&sum(&block));
    let head = sum(&out[start..]);
    out.extend_from_slice(&head);
    out.extend_from_slice(&block);
}

impl Head {
    /// Decodes a header; `None` if it is invalid.
    pub fn decode(head: &[u8; HEAD_BYTES]) -> Option<Head> {
        let (fields, check) = head.split_last_chunk::<8>()?;
        let rest = fields.strip_prefix(MAGIC)?;
        if sum(fields) != *check {
            return None;
        }
        let (number, rest) = rest.split_first_chunk::<8>()?;
        let (index, rest) = rest.split_first_chunk::<8>()?;
        let (synced, rest) = rest.split_first_chunk::<8>()?;
        let (previous, rest) = rest.split_first_chunk::<32>()?;
        let (data, rest) = rest.split_first_chunk::<32>()?;
        let (bytes, rest) = rest.split_first_chunk::<4>()?;
        let header = Header {
            number: u64::from_le_bytes(*number),
            previous: Hash(*previous),
            data: Hash(*data),
        };
        let bytes = u32::from_le_bytes(*bytes) as usize;
        (bytes <= BLOCK_BYTES_MAX).then_some(())?;
        Some(Head {
            tip: Tip { header, index: u64::from_le_bytes(*index) },
            synced: u64::from_le_bytes(*synced),
            bytes,
            sum: rest.try_into().ok()?,
        })
    }

    /// Returns whether the checksum of `block` is the one in this header.
    pub fn fits(&self, block: &[u8]) -> bool {
        sum(block) == self.sum
    }

    /// Decodes the block after the header; `None` if it does not match.
    pub fn block(&self, block: Bytes) -> Option<LedgerBlock> {
        self.fits(&block).then_some(())?;
        let ledger_block = LedgerBlock::decode(block).ok()?;
        (ledger_block.tip() == self.tip).then_some(ledger_block)
    }
}
