//! The specs that get no new tasks, because their stack has lost an exception that they need.

use aws_lc_rs::digest::SHA256;
use prost::Message as _;
use skep_objects::{labels::STACK, service::api_role::is_limited};
use skep_proto::{
    pairing::mounts_docker_socket,
    skep::{BlockedSpec, BlockedSpecs},
    swarmkit::{Task, TaskSpec, task_spec::Runtime},
};
use skep_store::Tables;

use crate::{ReadError, Typed, get};

/// The beginning of the status of a blocked task.
pub const NOT_ALLOWED: &str = "its stack is not allowed to start it";

impl Typed for BlockedSpecs {
    const KIND: &'static str = "skep.blocked-specs";
    const MESSAGE: &'static str = "skep.v1.BlockedSpecs";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.stack.clone()]
    }
}

/// Identifies what a task gives its container. Scaling, restarts and credentials do not change it.
pub fn digest(task: &Task) -> Vec<u8> {
    let whole = task.spec.as_deref().cloned().unwrap_or_default();
    let has_discovery_socket =
        mounts_docker_socket(&whole) && is_limited(task.service_annotations.as_ref());
    let TaskSpec { mut runtime, networks, log_driver, .. } = whole;
    if let Some(Runtime::Container(container)) = &mut runtime {
        container.pull_options = None;
    }
    let mut encoded =
        TaskSpec { runtime, networks, log_driver, ..Default::default() }.encode_to_vec();
    encoded.push(has_discovery_socket.into());
    aws_lc_rs::digest::digest(&SHA256, &encoded).as_ref().to_vec()
}

/// Finds the entry that blocks this task's spec.
pub fn find(tables: &Tables, task: &Task) -> Result<Option<BlockedSpec>, ReadError> {
    let Some(service) = &task.service_annotations else { return Ok(None) };
    let Some(stack) = service.labels.get(STACK) else { return Ok(None) };
    let mut specs = get::<BlockedSpecs>(tables, &[stack])?.unwrap_or_default().specs.into_iter();
    Ok(specs.find(|spec| spec.service_name == service.name && spec.digest == digest(task)))
}

/// Returns why this task must not get a node, or `None` if it is not blocked.
pub fn reason(tables: &Tables, task: &Task) -> Option<String> {
    Some(match find(tables, task).transpose()? {
        Ok(spec) => format!(
            "{NOT_ALLOWED}: an administrator has withdrawn {}; deploy it without that, or see \
             'skep stack allow --help'",
            spec.exceptions.join(", ")
        ),
        Err(error) => format!("{NOT_ALLOWED}: {error}"),
    })
}
