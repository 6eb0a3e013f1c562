//! Clients of a manager's gRPC services, shared by the Engine API, `skep` and the dashboard.
//!
//! A `backend` reaches the services, in this process or through a socket. `events` and `log_stream` follow its streams.
//! `machines` presents a daemon and its engine as one node. An `entrance` says how a call reached the daemon.

#![forbid(unsafe_code)]

pub mod backend;
pub mod entrance;
pub mod events;
pub mod log_stream;
pub mod machines;
