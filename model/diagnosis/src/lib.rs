//! Findings: what is wrong with a swarm and what to do about it.
//!
//! The rules here are shared by `skepd`, which diagnoses its swarm, and `skep takeover check`,
//! which looks at one of stock managers. They are pure functions; only [`disk`] and [`machine`]
//! read from the machine.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod certificates;
pub mod clocks;
pub mod disk;
pub mod finding;
pub mod machine;
pub mod quorum;
pub mod socket_mounts;

pub use finding::{Finding, Severity};
