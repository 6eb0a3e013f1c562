//! The decisions of the autoscaler.

use skep_proto::skep::Autoscaling;
use skep_store::Tables;

use crate::Typed;

impl Typed for Autoscaling {
    const KIND: &'static str = "skep.autoscaling";
    const MESSAGE: &'static str = "skep.v1.Autoscaling";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.service_id.clone()]
    }
}

/// What the autoscaler has done with a service; empty if nothing.
pub fn get(tables: &Tables, service_id: &str) -> Autoscaling {
    let stored = crate::get(tables, &[service_id]).ok().flatten();
    stored
        .unwrap_or_else(|| Autoscaling { service_id: service_id.to_owned(), ..Default::default() })
}
