//! The ledger: an append-only file of blocks. Each write is synced before it counts.
//!
//! The file has records after a short header (`record`). A record's header contains the block's
//! header, so that headers can be read without blocks. It also says how much of the file was synced
//! when the record was written, which distinguishes an incomplete write from damage. At startup,
//! the headers and the whole last write are checked (`scan`); other blocks are checked when they
//! are read.
//!
//! A chain is written at its end and read by number, so nothing needs to be compacted, and an index
//! in memory (8 bytes per block) is enough.

mod file;
mod record;
mod scan;
mod storage;

pub use file::{Ledger, LedgerError, Reader};
pub use storage::{FileStorage, Storage};
