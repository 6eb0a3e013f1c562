//! The commands of `skep` for the swarm itself: its membership, nodes, networks, users, status and
//! diagnosis.

#![forbid(unsafe_code)]

// Replaces `eprint!` and `eprintln!`, so that the dashboard can capture a command's messages.
#[macro_use]
extern crate skep_ctl_base;

pub mod audit;
pub mod docker_context;
pub mod doctor;
pub mod events;
pub mod info;
pub mod machines;
pub mod network;
pub mod node;
pub mod notify;
pub mod raft;
pub mod status;
pub mod support_bundle;
pub mod swarm;
pub mod user;
pub mod version;
pub mod volume;
