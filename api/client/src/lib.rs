//! Clients of a manager's gRPC services, shared by the Engine API, `skep` and the dashboard.
//!
//! A `backend` reaches the services, in this process or through a socket. `events` and `log_stream`
//! follow its streams. `machines` presents a daemon and its engine as one node. An `entrance` says
//! how a call reached the daemon, and an `identity` who made it. A `channel` adds a token to calls,
//! and `sign_in` gets one from a provider.

#![forbid(unsafe_code)]

pub mod backend;
pub mod channel;
pub mod containers;
pub mod demux;
pub mod entrance;
pub mod events;
pub mod identity;
pub mod log_stream;
mod long_lines;
pub mod machines;
pub mod query;
pub mod sign_in;
