//! The earlier specs of services.

use skep_proto::skep::ServiceRevision;
use skep_store::Tables;

use crate::{ReadError, Typed};

impl Typed for ServiceRevision {
    const KIND: &'static str = "skep.revision";
    const MESSAGE: &'static str = "skep.v1.ServiceRevision";
    const VERSION: u32 = 2;

    fn key(&self) -> Vec<String> {
        key(&self.service_id, self.number)
    }
}

/// Reads the stored revisions of a service, the oldest first.
pub fn list(tables: &Tables, service_id: &str) -> Result<Vec<ServiceRevision>, ReadError> {
    let mut revisions: Vec<ServiceRevision> =
        crate::list(tables, &[service_id]).collect::<Result<_, _>>()?;
    revisions.sort_by_key(|revision| revision.number);
    Ok(revisions)
}

/// Reads the service's revision with this number.
pub fn get(
    tables: &Tables,
    service_id: &str,
    number: u64,
) -> Result<Option<ServiceRevision>, ReadError> {
    crate::get(tables, &key(service_id, number))
}

/// Returns the numbers of the stored revisions, including unreadable ones, in ascending order.
pub fn numbers(tables: &Tables, service_id: &str) -> Vec<u64> {
    crate::numbers::<ServiceRevision>(tables, &[service_id])
}

/// Builds the record key of a revision.
pub fn key(service_id: &str, number: u64) -> Vec<String> {
    vec![service_id.to_owned(), number.to_string()]
}
