//! Findings: what is wrong with a swarm and what to do about it.
//!
//! The rules here are shared by `skepd`, which diagnoses its swarm, and `skep takeover check`,
//! which looks at one of stock managers. They are pure functions; only [`disk`] and [`machine`]
//! read from the machine.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod addresses;
pub mod certificates;
pub mod clocks;
pub mod clones;
pub mod disk;
pub mod finding;
mod id;
pub mod machine;
mod object;
pub mod quorum;
mod remedy;
pub mod socket_mounts;
mod string_enum;
mod title;
mod wire;

pub use finding::{Extent, Finding, Severity};
pub use id::Id;
pub use object::{Object, ObjectKind};
pub use remedy::{Action, ActionKind, Command, Remedy, Risk, split_at_command};
pub use title::Title;
