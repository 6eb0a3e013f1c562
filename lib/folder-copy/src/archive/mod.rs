//! Folders as tar archives in the pax format, as GNU tar has them with `--xattrs` and `--sparse`.
//!
//! The `tar` crate reads and writes the headers. Its reader of whole archives knows neither these
//! sparse files nor attributes with a line feed, and accepts an archive that was cut off.

mod checksum;
mod layout;
mod pack;
mod pax;
mod plain;
mod reader;
mod unpack;

pub use self::{
    layout::Layout,
    pack::{pack, pack_only},
    plain::unpack_plain,
    unpack::{ambiguity, unpack},
};

const BLOCK_BYTES: usize = 512;
/// The most parts with data that the map of a sparse file has.
const EXTENTS_MAX: usize = 1 << 20;
/// The advice for importing an archive that only looks damaged.
const CREATE_AGAIN: &str = "unpack it, and create a new archive with 'tar -C FOLDER -cf FILE .'";

/// Returns the number of zeros that fill the last block after `length` bytes.
fn padding(length: u64) -> usize {
    (length.wrapping_neg() % BLOCK_BYTES as u64) as usize
}
