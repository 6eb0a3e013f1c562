//! The service and the metrics of local volumes. `skep-volumes` has the rules.

mod metrics;
mod node_data;
mod service;

pub use self::{metrics::register as register_metrics, service::VolumesService};
