//! The resource usage of tasks, as operators see it. `skep-resource-usage` has the rules.

mod metrics;
mod requests;
mod service;

pub use self::{
    metrics::register as register_metrics, requests::request_samples, service::StatsService,
};
