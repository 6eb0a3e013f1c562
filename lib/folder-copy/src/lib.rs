//! Copies a folder with its owners, modes, links, attributes, ACLs and holes.
//!
//! A [`Sender`] writes the folder to a stream in rounds, and each round has only what has changed
//! since the one before. [`receive`] applies a round to a [`Target`]. [`archive`] has the same
//! folders as tar streams. Sockets are left out. [`merge`] changes single files of a folder.
//!
//! Neither side trusts a folder or a stream: no symbolic link is followed, and no path leaves the
//! folder. Memory grows with the number of files, not with their sizes. All calls block.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod archive;
mod attributes;
mod blocks;
mod entry;
mod error;
pub mod merge;
mod platform;
mod receiver;
mod record;
mod sender;
mod target;
#[cfg(test)]
mod tests;
mod walk;

pub use self::{
    platform::create_special,
    receiver::receive,
    sender::{Round, Sender},
    target::{Target, is_full, room},
    walk::{Size, measure},
};
