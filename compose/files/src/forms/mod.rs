//! Parsers for single values and their short syntax.

pub mod command;
pub mod device;
mod entry;
pub mod image;
pub mod platform;
pub mod port;
pub mod security;
pub mod template;
pub mod tmpfs;
pub mod volume;

pub use entry::Entry;
