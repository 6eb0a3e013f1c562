//! The daemon: an actor that makes a machine join a cluster, keeps it there, and makes it leave.
//!
//! It owns the control socket and the state that an operator sees. Requests are processed one at a
//! time, so that an init and a join cannot overlap; the status can be read at any time.
//! [`crate::node`] has what a node does in a cluster.

mod actor;
mod error;
mod handle;
mod listen;
mod recovery;
mod request;
mod reserve;
mod service;
mod shutdown;
mod state;
mod status;
#[cfg(test)]
mod tests;

pub use self::listen::ListenAddr;
pub use error::DaemonError;
pub use handle::Daemon;
pub use request::{InitOptions, JoinOptions, RestoreRequest, SetAddressOptions};
pub use service::{DaemonService, advertise, availability};
pub use state::State;
