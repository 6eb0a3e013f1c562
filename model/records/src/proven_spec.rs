//! The last spec of each service that has proved itself.

use aws_lc_rs::digest::{SHA256, digest};
use prost::Message as _;
use skep_objects::task::containers::tasks_of;
use skep_proto::{
    skep::ProvenSpec,
    swarmkit::{Placement, Service, ServiceSpec, TaskSpec},
};
use skep_store::Tables;

use crate::{ReadError, ReadResult as _, Typed};

impl Typed for ProvenSpec {
    const KIND: &'static str = "skep.proven-spec";
    const MESSAGE: &'static str = "skep.v1.ProvenSpec";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.service_id.clone()]
    }
}

/// Reads the proven spec of a service. Returns `None` if no spec has proved itself under a leader
/// that records proven specs.
pub fn get(tables: &Tables, service_id: &str) -> Result<Option<ProvenSpec>, ReadError> {
    crate::get(tables, &[service_id])
}

/// Returns the last spec of the service that has proved itself. Its slots return to it after a
/// failed update.
pub fn spec(tables: &Tables, service: &Service) -> Option<ServiceSpec> {
    let proven = get(tables, &service.id).unreadable_as_absent()?;
    let is_good = |task: Option<&TaskSpec>| {
        task.is_some_and(|task| containers_digest(task) == proven.containers_digest)
    };
    let mut stored = service.spec.iter().chain(&service.previous_spec);
    if let Some(spec) = stored.find(|spec| is_good(spec.task.as_deref())) {
        return Some(spec.clone());
    }
    // A task has the labels of the spec that it was made from.
    let task = tasks_of(tables, service).find(|task| is_good(task.spec.as_deref()))?;
    Some(ServiceSpec {
        annotations: task.service_annotations.clone(),
        task: task.spec.clone(),
        endpoint: task.endpoint.as_ref().and_then(|endpoint| endpoint.spec.clone()),
        ..service.spec.clone()?
    })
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
