//! Docker's Engine API for a swarm.
//!
//! `shapes` has the JSON objects of the API and turns SwarmKit's messages into them, and what clients send into messages;
//! `json` reads JSON as Go does, which clients rely on. `server` answers HTTP requests with the gRPC services of a
//! `backend`; `registry` asks registries about an `image`; `events` and `log_stream` are its streams, which `skep` prints too.
//! `machines` presents a daemon and its engine as one node, also for `skep` and the dashboard.

#![forbid(unsafe_code)]

pub mod backend;
pub mod events;
pub mod image;
pub mod json;
pub mod log_stream;
pub mod machines;
pub mod registry;
pub mod server;
pub mod shapes;
pub mod time_arg;
