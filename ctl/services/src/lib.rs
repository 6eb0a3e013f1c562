//! The commands of `skep` for services, tasks and their containers, secrets and configs.

#![forbid(unsafe_code)]

// Replaces `eprint!` and `eprintln!`, so that the dashboard can capture a command's messages.
#[macro_use]
extern crate skep_ctl_base;

pub mod certificate;
pub mod config;
pub mod container;
mod payload;
mod replace;
pub mod secret;
pub mod service;
pub mod stats;
pub mod task;
