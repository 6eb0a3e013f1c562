//! Keeps the socket that answers swarm calls in the running containers of the local engine.
//!
//! A bind mount refers to an inode, so a container keeps its socket when the engine is demoted or
//! the daemon creates a new one. `side` chooses the socket, and `reconcile` compares it with
//! the mounts. `helper` replaces a mount in a child process, and `connections`
//! closes what is still connected to the engine.

mod connections;
pub mod helper;
mod obstacle;
mod process;
mod reconcile;
mod run;
mod side;
mod sockets;

pub(crate) use self::{
    obstacle::{Obstacle, cannot},
    process::Process,
};
pub use self::{run::run, sockets::Sockets};
