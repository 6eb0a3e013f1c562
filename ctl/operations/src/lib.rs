//! Operations on a swarm that several groups of `skep` commands use.
//!
//! They update services and the cluster, preview a change, wait for it, list tasks, download a
//! backup, follow the work with a repository, and check the local machine. No command is defined
//! here.

#![forbid(unsafe_code)]

// Replaces `eprint!` and `eprintln!`, so that the dashboard can capture a command's messages.
#[macro_use]
extern crate skep_ctl_base;

pub mod backup;
pub mod change;
pub mod cluster;
pub mod deployment;
pub mod diff;
pub mod directory;
pub mod dry_run;
pub mod fallback;
pub mod machine;
pub mod moves;
pub mod payloads;
pub mod placement;
pub mod plan;
pub mod repository;
pub mod task;
pub mod wait;
