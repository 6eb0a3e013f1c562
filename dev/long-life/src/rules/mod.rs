//! The rules that judge the record. Pure. The first rule, that the swarm heals, needs the machines
//! and is in [`crate::operator`].
//!
//! 2. Each outage of over two minutes brings a message that names the service, or a missed
//!    heartbeat: [`outages`].
//! 3. No message says that something is wrong which is not: [`claims`].
//! 4. No task starts with a revision or a secret that is older than the last completed update,
//!    unless the operator has rolled back: [`versions`].
//! 5. No stop-first task starts while another container of its slot runs, and a container that was
//!    started again is gone within 10 s: [`containers`]. A `docker start` that meets the start of a
//!    task on another machine is only counted, because neither can be seen before it is complete.

pub mod claims;
pub mod containers;
pub mod outages;
pub mod versions;

use std::time::Duration;

use serde_json::Value;

use crate::workload::Service;

/// A longer outage must be reported.
pub const OUTAGE_MAX: Duration = Duration::from_secs(120);
/// The time that Skep may take to notice a change, and to deliver a message.
pub const ALLOWANCE: Duration = Duration::from_secs(60);

/// The objects of the swarm.
#[derive(Default)]
pub struct Names {
    /// The node ID and the host name of each machine.
    pub machines: Vec<(String, String)>,
    /// The ID of each service.
    pub services: Vec<(String, Service)>,
}

/// The elements of an array; none if the field is missing.
pub fn list<'a>(object: &'a Value, field: &str) -> &'a [Value] {
    object[field].as_array().map_or(&[], Vec::as_slice)
}

/// A string; empty if the field is missing.
pub fn text<'a>(object: &'a Value, field: &str) -> &'a str {
    object[field].as_str().unwrap_or_default()
}
