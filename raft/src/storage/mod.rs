//! The log, snapshots and identity of a member on disk. All records are encrypted and
//! authenticated, and verified when read.
//!
//! [`FileLog`] manages one folder through the [`Disk`] trait:
//!
//! | file | contents |
//! |---|---|
//! | `format` | the folder's format version, in plain text; written last when the folder is created, so its presence means that the rest is complete |
//! | `log` | the member's identity, then batches of entries, hard state and the list of valid snapshots; one frame, write and sync per batch |
//! | `witness` | the number of the last acknowledged batch; written after the batch, never synced by itself |
//! | `snapshot-INDEX-TERM` | a snapshot, encrypted in chunks; valid only if `log` lists it |
//! | `*.new` | temporary files; removed when the folder is opened |
//!
//! The rules: nothing is acknowledged before it is synced. Acknowledged data is never overwritten.
//! After an error nothing more is written. The type and position of a record are part of its
//! authentication, so that one record cannot pass for another. This module knows nothing of Raft
//! beyond terms and indexes.
//!
//! `frame` encodes a frame, `journal` writes frames, `replay` reads them, and `contents` is the
//! state that the batches add up to.

mod contents;
mod disk;
mod file_log;
mod frame;
mod journal;
mod layout;
mod real_disk;
mod records;
mod replay;
mod seal;
#[cfg(any(test, feature = "sim"))]
pub mod sim_disk;
mod snapshot_file;
#[cfg(test)]
mod tests;
mod witness;

pub use disk::{Disk, DiskFile};
pub use file_log::{FileLog, FileLogConfig};
pub use real_disk::RealDisk;
