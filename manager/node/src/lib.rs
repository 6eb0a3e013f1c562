//! A node of the swarm. This is the only crate where the raft group and the store meet.
//!
//! From the outside in: [`daemon`] makes the machine join and leave a cluster, [`node`] runs while
//! it is in one, and [`leader`] while it leads. Clients reach the services through the
//! [`request_path`].
//!
//! Each control loop is a `run` future. It starts when this node leads and has applied everything
//! up to its election, and is dropped when the leadership ends. The loops communicate only through
//! the store.

#![forbid(unsafe_code)]

pub mod access;
pub mod address;
pub mod audit;
pub mod backup;
pub mod config;
pub mod control_socket;
pub mod daemon;
pub mod diagnosis;
pub mod engine;
pub mod leader;
pub mod metrics;
pub mod node;
pub mod request_path;
#[cfg(test)]
mod testing;
mod users;
