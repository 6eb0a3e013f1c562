//! The services and the metrics of local volumes and backups. `skep-volumes` and `skep-backups`
//! have the rules.

mod metrics;
mod node_data;
mod repository;
mod rights;
mod service;

pub use self::{
    metrics::register as register_metrics, repository::RepositoryService, service::VolumesService,
};
