//! The gRPC services beside Control, and the small control loops of the leader.
//!
//! Each module is a service or a loop over the store; `oidc` is the client of identity providers.
//! None knows the daemon that runs it: `skep-node` creates them and puts them on its listeners.

#![forbid(unsafe_code)]

pub mod authority;
pub mod containers;
pub mod dead_managers;
pub mod gossip;
pub mod https;
pub mod images;
pub mod keys;
pub mod logs;
pub mod moves;
pub mod networks;
pub mod oidc;
pub mod overlay_probes;
pub mod pairing;
pub mod roles;
pub mod scheduling;
pub mod usage;
pub mod volumes;
pub mod workloads;
