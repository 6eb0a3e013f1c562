//! Sticky slots, canaries, revisions and scheduled jobs, as operators see them. The orchestrator
//! and `skep-cron` have the rules.

mod metrics;
pub mod notes;
mod service;
#[cfg(test)]
mod tests;

pub use self::{
    metrics::{ByService, register as register_metrics},
    service::WorkloadsService,
};
