//! The form in which a swarm stores images, as its managers and clients both need it.
//!
//! An image is its configuration, and the layers that this names. Layers are uncompressed, and
//! the managers write the manifests. So a layer has one digest whatever has built or exported it,
//! and no manifest can claim a layer that its sender does not have.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod config;
pub mod digest;
pub mod manifest;
pub mod piece;

pub use config::{Config, InvalidImage};

/// The largest configuration or manifest.
pub const DOCUMENT_BYTES_MAX: u64 = 4 << 20;
/// The most platforms of one image.
pub const PLATFORMS_MAX: usize = 8;
