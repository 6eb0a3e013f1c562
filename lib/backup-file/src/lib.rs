//! The files that hold a backup of a swarm. Needs neither a daemon nor a socket.
//!
//! A file is a header, blocks, and an end block:
//!
//! ```text
//! header        magic, version, salt and cost of the key derivation
//! block 0       the facts: skep.v1.BackupFacts
//! block 1 …     the content: a docker.swarmkit.v1.Snapshot, in pieces of BLOCK_BYTES
//! end block     empty
//! ```
//!
//! Each block is compressed, and encrypted with AES-256-GCM under its number, so that a block that
//! was changed, moved, left out or added does not open. The key comes from the passphrase and the
//! salt. Without a passphrase it comes from the salt alone: the file then hides nothing, but damage
//! is still found.
//!
//! [`Writer`] and [`Reader`] work on streams. [`NewFile`] puts a file in place only after it was
//! read back.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod block;
mod error;
mod header;
mod new_file;
mod objects;
mod passphrase;
mod reader;
#[cfg(test)]
mod tests;
mod writer;

pub use error::BackupError;
pub use new_file::NewFile;
pub use objects::{decode, objects_by_kind};
pub use passphrase::Passphrase;
pub use reader::{CONTENT_BYTES_MAX, Reader};
pub use writer::Writer;
