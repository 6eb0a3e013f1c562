//! The manager daemon: gRPC services, and control loops that run on the leader.
//!
//! This is the only crate where the raft group and the store meet. Each control loop is a `run` future, of a
//! module or of a crate below `manager/`. It starts when this node leads and has applied everything up to its election,
//! and is dropped when the leadership ends. The loops communicate only through the store.
//!
//! From the outside in: [`daemon`] makes the machine join and leave a cluster, [`node`] runs while it is in one, and
//! [`leader`] while it leads. [`control`], [`watch`], [`scheduling`], [`networks`], [`diagnosis`], [`logs`], [`backup`] and
//! [`authority`] are services, and so is [`skep_dispatcher`]. Clients reach them through the [`request_path`].

#![forbid(unsafe_code)]

pub mod access;
pub mod attachments;
pub mod audit;
pub mod authority;
pub mod backup;
pub mod config;
pub mod containers;
pub mod control;
pub mod control_socket;
pub mod daemon;
pub mod deployments;
pub mod dev;
pub mod diagnosis;
pub mod docker_api;
pub mod gossip;
pub mod keys;
pub mod leader;
pub mod local_engine;
pub mod logging;
pub mod logs;
pub mod metrics;
pub mod moves;
pub mod networks;
pub mod node;
pub mod options;
pub mod pairing;
pub mod query;
pub mod random;
pub mod request_path;
pub mod roles;
pub mod scheduling;
pub mod socket_mounts;
pub mod systemd;
pub mod unused_options;
mod usage;
mod users;
pub mod watch;
mod workloads;
