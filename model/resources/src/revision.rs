//! The earlier specs of services.

use skep_proto::skep::ServiceRevision;
use skep_store::Tables;

use crate::Typed;

impl Typed for ServiceRevision {
    const KIND: &'static str = "skep.revision";
    const MESSAGE: &'static str = "skep.v1.ServiceRevision";
    const VERSION: u32 = 2;

    fn key(&self) -> Vec<String> {
        vec![self.service_id.clone(), self.number.to_string()]
    }
}

/// The stored revisions of a service, the oldest first.
pub fn list(tables: &Tables, service_id: &str) -> Vec<ServiceRevision> {
    let mut revisions: Vec<ServiceRevision> =
        crate::list(tables, &[service_id]).flatten().collect();
    revisions.sort_by_key(|revision| revision.number);
    revisions
}
