//! Deployments of stacks, as pure functions of the swarm's objects and the time.
//!
//! [`revision`] says what should run. [`plan()`] checks a request, says what it changes, and
//! returns the writes that queue it. A [`Controller`] then runs the deployments of one stack, one
//! at a time: each of its steps returns the next writes. All that it needs to continue is stored,
//! and a write is decided from what is there, so it can be stopped and replaced at any time.
//!
//! The leader applies the writes in transactions. Under a stock leader, the command line
//! lists the objects, runs the same code, and sends the writes through the Control service.

#![forbid(unsafe_code)]

mod cleanup;
mod compare;
pub mod content;
mod controller;
pub mod convergence;
pub mod files;
mod fingerprint;
pub mod history;
pub mod losses;
mod maintain;
pub mod names;
pub mod payload;
mod plan;
mod ports;
mod project;
pub mod references;
pub mod revision;
mod rollout;
pub mod steps;
mod swarm;
mod write;

pub use compare::has_run_once;
pub use controller::{Controller, Now};
pub use fingerprint::FINGERPRINT_LABEL;
pub use maintain::{
    Cancellation, cancel, cancel_one, clear, migrate, remove_stale, remove_unused_parts,
};
pub use plan::{
    Author, Plan,
    data_groups::check_data_groups,
    images::{NewImages, plan_images},
    plan, plan_for, plan_submitted, spec_change,
};
pub use project::release_subnets;
pub use rollout::describe;
pub use swarm::{SiteState, Swarm, stack_of};
pub use write::Write;

/// Why a deployment is not possible. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Refused(pub String);

impl From<skep_records::ReadError> for Refused {
    fn from(error: skep_records::ReadError) -> Refused {
        Refused(error.to_string())
    }
}
