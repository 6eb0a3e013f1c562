//! The commands of `skep` for workloads: services, stacks, tasks and their containers, secrets and
//! configs.

#![forbid(unsafe_code)]

// Replaces `eprint!` and `eprintln!`, so that the dashboard can capture a command's messages.
#[macro_use]
extern crate skep_ctl_base;

pub mod certificate;
pub mod config;
pub mod container;
mod payload;
pub mod project;
pub mod proxy;
mod replace;
pub mod secret;
pub mod service;
pub mod stack;
pub mod stats;
pub mod task;
