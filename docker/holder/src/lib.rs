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

use skep_netlink as netlink;

pub use self::{
    expectation::TUNNELS,
    folder::{TASKS, check_health},
    orphans::remove_orphans,
    supervisor::hold,
};

/// The label of a holder that has its plan, as JSON.
pub const PLAN_LABEL: &str = "skep.container";
/// The label of a real container that has the ID of its holder.
pub const HELD_BY_LABEL: &str = "org.skep.held-by";
/// The path at which a holder has the `/run` of its machine.
pub const RUN_MOUNT: &str = "/.skep/run";
/// The path at which a holder has the engine's socket.
pub const SOCKET_MOUNT: &str = "/.skep/engine.sock";
/// The code with which `docker run` says that the container could not be started.
pub const EXIT_NOT_STARTED: u8 = 125;

const TASK_LABEL: &str = "com.docker.swarm.task.id";

/// Adds a line to the task's log. If that is closed, the holder continues without it.
pub fn log(line: impl Display) {
    let _ = io::stderr().write_all(format!("skep: {line}\n").as_bytes());
}

fn text(value: &serde_json::Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(value: &serde_json::Value) -> &[serde_json::Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
