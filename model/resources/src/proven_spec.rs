//! The last spec of each service that has proved itself.

use aws_lc_rs::digest::{SHA256, digest};
use prost::Message as _;
use skep_proto::{
    skep::ProvenSpec,
    swarmkit::{Placement, TaskSpec},
};
use skep_store::Tables;

use crate::{ReadError, Typed};

impl Typed for ProvenSpec {
    const KIND: &'static str = "skep.proven-spec";
    const MESSAGE: &'static str = "skep.v1.ProvenSpec";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.service_id.clone()]
    }
}

/// The record of a service; `None` if no spec has proved itself under a leader that records that.
pub fn get(tables: &Tables, service_id: &str) -> Result<Option<ProvenSpec>, ReadError> {
    crate::get(tables, &[service_id])
}

/// Identifies the containers of a spec. Constraints and registry credentials do not count, because
/// they change without a new task.
pub fn containers_digest(spec: &TaskSpec) -> Vec<u8> {
    let mut spec = spec.clone();
    spec.placement.iter_mut().for_each(|placement| placement.constraints.clear());
    spec.placement.take_if(|placement| *placement == Placement::default());
    if let Some(container) = spec.container_mut() {
        container.pull_options = None;
    }
    digest(&SHA256, &spec.encode_to_vec()).as_ref().to_vec()
}
