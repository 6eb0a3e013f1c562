//! The program `skepd`: its options, its sockets, and its place under systemd.
//!
//! This crate only connects the crates below `manager/`. The node itself is in `skep-node`.

#![forbid(unsafe_code)]

pub mod comments;
pub mod config;
pub mod dev;
pub mod docker_api;
pub mod metrics;
pub mod options;
pub mod systemd;
pub mod unused_options;
