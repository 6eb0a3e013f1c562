//! Queries about scheduling: `explain` says why tasks wait, and `plan` where the tasks of a service
//! would run.
//!
//! Both are pure functions of the stored objects. They apply the rules of the scheduler and the
//! orchestrator.

mod explain;
mod plan;
mod service;
#[cfg(test)]
mod tests;

pub use explain::{Subject, explain};
pub use service::SchedulingService;
