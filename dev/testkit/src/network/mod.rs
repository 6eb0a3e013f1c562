//! Network namespaces on one bridge, for Docker Engines and `skepd` processes, and network faults
//! between them.
//!
//! Needs root, iproute2, iptables and util-linux; [`skipped`] is for tests that need nothing else.

mod faults;
mod janitor;
mod subnet;

pub use subnet::{NetworkHost, Subnet};

use crate::{command::CommandError, requirements};

/// The programs that must be installed to create network namespaces.
const PROGRAMS: &[&str] = &["iptables", "ip", "nsenter"];

/// Why the network could not be created or changed.
#[derive(Debug, thiserror::Error)]
pub enum NetworkError {
    /// A command failed.
    #[error(transparent)]
    Command(#[from] CommandError),
    /// All subnets are in use.
    #[error("no free subnet in 10.77.0.0/16: 'ip netns list' shows who holds them")]
    NoSubnet,
}

/// Whether to skip a test that needs network namespaces; see [`requirements::skipped`].
pub fn skipped() -> bool {
    requirements::skipped(missing())
}

/// Whether tests can create network namespaces.
pub fn is_available() -> bool {
    missing().is_none()
}

fn missing() -> Option<String> {
    requirements::missing("network namespaces", PROGRAMS)
}
