//! The decisions of the autoscaler.

use skep_proto::skep::Autoscaling;
use skep_store::Tables;

use crate::{ReadError, Typed};

impl Typed for Autoscaling {
    const KIND: &'static str = "skep.autoscaling";
    const MESSAGE: &'static str = "skep.v1.Autoscaling";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.service_id.clone()]
    }
}

/// Returns the autoscaler's record for a service; an empty one if it has done nothing yet.
pub fn get(tables: &Tables, service_id: &str) -> Result<Autoscaling, ReadError> {
    let empty = || Autoscaling { service_id: service_id.to_owned(), ..Default::default() };
    Ok(crate::get(tables, &[service_id])?.unwrap_or_else(empty))
}
