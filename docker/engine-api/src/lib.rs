//! Docker's Engine API for a swarm.
//!
//! `server` answers HTTP requests with the gRPC services of a manager. The other modules are
//! re-exported from the crates that it is built on: `skep-docker-json`, `skep-client` and
//! `skep-registry`.

#![forbid(unsafe_code)]

pub mod server;

pub use skep_client::{backend, events, log_stream, machines};
pub use skep_docker_json::{self as shapes, image, json, time_arg};
pub use skep_registry as registry;
