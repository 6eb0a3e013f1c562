//! Rolling updates and rollbacks: a few slots at a time, while monitoring the new tasks.
//!
//! [`machine`] decides when to update the next slot and when to stop. It knows slots, tasks and
//! times, but not the store. [`setup`] builds it from the store, also in the middle of an update
//! that another leader began. [`report`] writes the update status into the service. [`supervisor`]
//! follows updates with canaries or a progress deadline, and carries out what [`judge`] decides
//! about them.

pub(super) mod config;
pub(super) mod judge;
pub(super) mod machine;
pub(super) mod report;
pub(super) mod setup;
pub(super) mod supervisor;

pub(super) use config::UpdatePlan;
pub(super) use machine::{Update, UpdateAction};
pub(super) use report::UpdateOutcome;

#[cfg(test)]
mod tests;
