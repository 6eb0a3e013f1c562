//! Service, findings and metrics for the certificates of services. `skep-https` has the rules.

mod findings;
mod metrics;
mod service;

pub use self::{
    findings::findings, metrics::register as register_metrics, service::CertificatesService,
};
