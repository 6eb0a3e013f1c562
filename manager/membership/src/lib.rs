//! Who belongs to the swarm, and in which role.
//!
//! - [`authority`] admits a node: it checks the join token, and signs and renews certificates. A
//!   manager then joins the raft group through `api/src/raft_service/`.
//! - [`roles`] promotes and demotes nodes, and [`dead_managers`] removes managers that are lost.
//! - [`pairing`] ties a `skepd` to the Docker Engine on its machine.
//! - [`keys`] rotates the keys of the members' networks, and [`gossip`] lets their engines meet.
//!
//! `skep-node` creates these services and loops, and none of them knows that daemon.

#![forbid(unsafe_code)]

pub mod authority;
pub mod dead_managers;
pub mod gossip;
pub mod keys;
pub mod pairing;
pub mod roles;
