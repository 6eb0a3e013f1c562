//! The gRPC services for data: [`volumes`] with their backups, and [`images`] with the loops that
//! remove unused ones. The work itself is done by the crates in `manager/data/`.
//!
//! `skep-node` creates these services and loops, and none of them knows that daemon.

#![forbid(unsafe_code)]

pub mod images;
pub mod volumes;
