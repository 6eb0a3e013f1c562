//! The holder runs in a task's container, in place of the service's program. It creates the real
//! container through the engine's API, within the task's network, and passes on its output, its
//! health, the stop and the exit code. `DECISIONS.md` has the reasons.
//!
//! `skepd` contains a static build of it, so it has no async runtime and few dependencies.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod config;
mod engine;
mod expectation;
mod folder;
mod guests;
mod kill_switch;
mod network;
mod orphans;
mod routes;
mod streams;
mod supervisor;

use std::{
    fmt::Display,
    io::{self, Write as _},
};

use skep_docker_types::holder::RUN_MOUNT;
use skep_netlink as netlink;

pub use self::{
    expectation::TUNNELS,
    folder::{TASKS, check_health},
    orphans::remove_orphans,
    supervisor::hold,
};

/// Adds a line to the task's log. If that is closed, the holder continues without it.
pub fn log(line: impl Display) {
    let _ = io::stderr().write_all(format!("skep: {line}\n").as_bytes());
}
