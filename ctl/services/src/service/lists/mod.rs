//! The parts of a spec that hold several values: environment, labels, mounts, ports and the like.
//!
//! `service create` names values to add, `service update` values to add and values to remove; here
//! both are one change. What is removed goes first, so that an option can replace a value by
//! removing and adding it. Removing what is not there does nothing, as in Docker.

mod capabilities;
mod changes;
mod env;
mod keyed;
mod mounts;
mod of_create;
mod of_update;
mod references;
mod values;

pub use changes::{ListChanges, Resolved};
pub use of_create::CreateLists;
pub use of_update::UpdateLists;
#[cfg(test)]
pub use references::{Object, Objects};
