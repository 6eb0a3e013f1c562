//! Service and metrics for the certificates of services. `skep-https` has the rules.

mod metrics;
mod service;

pub use self::{metrics::register as register_metrics, service::CertificatesService};
