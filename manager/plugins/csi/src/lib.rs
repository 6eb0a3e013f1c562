//! Creates, publishes, unpublishes and deletes cluster volumes through CSI plugins.
//!
//! The store has the intent, a call follows, and its result is stored if the intent is still the
//! same. CSI's calls are idempotent, so a new leader repeats the open ones.
//!
//! | state on a node | set by | what follows |
//! |---|---|---|
//! | `PENDING_PUBLISH` | the scheduler, with a task | `ControllerPublishVolume` |
//! | `PUBLISHED` | this crate | the node gets the volume and the task |
//! | `PENDING_NODE_UNPUBLISH` | this crate, after the last task | the node unmounts it |
//! | `PENDING_UNPUBLISH` | the node's report, or [`detach()`] | `ControllerUnpublishVolume` |
//!
//! `step`, `transitions` and `requests` are pure. `worker` makes the calls of one volume, and
//! `controller` has a worker for each.

#![forbid(unsafe_code)]

mod client;
mod controller;
mod detach;
pub mod listing;
pub mod members;
pub mod messages;
pub mod node_data;
mod requests;
mod step;
#[cfg(test)]
mod tests;
mod transitions;
mod worker;

pub use self::{
    controller::run,
    detach::{DetachError, detach},
};
