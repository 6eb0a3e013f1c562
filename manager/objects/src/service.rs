//! Services: mode, published ports and networks.

use std::time::Duration;

use skep_proto::{
    local_data::{DISPOSABLE, LOCAL_DATA_LABEL},
    lost_nodes::{LOST_AFTER_LABEL, NodeShare},
    moves::{MAX_UNAVAILABLE_LABEL, REBALANCE_LABEL, REBALANCE_ON_RETURN},
    swarmkit::{
        NetworkAttachmentConfig, PortConfig, Service, ServiceSpec, port_config::PublishMode,
        service_spec::Mode,
    },
};

/// The longest spec of a service. A service keeps its previous spec beside the present one and every task carries its
/// part, and the object must fit a raft entry of 1.5 MiB.
pub const SPEC_BYTES_MAX: usize = 512 * 1024;

fn mode(service: &Service) -> Option<&Mode> {
    service.spec.as_ref()?.mode.as_ref()
}

/// Whether the service's tasks run to completion.
pub fn is_job(service: &Service) -> bool {
    service.spec.as_ref().is_some_and(is_job_spec)
}

/// Whether a service with this spec is a job.
pub fn is_job_spec(spec: &ServiceSpec) -> bool {
    matches!(spec.mode, Some(Mode::ReplicatedJob(_) | Mode::GlobalJob(_)))
}

/// Whether the service has one task on each eligible node.
pub fn is_global(service: &Service) -> bool {
    matches!(mode(service), Some(Mode::Global(_) | Mode::GlobalJob(_)))
}

/// The networks that the spec names for its tasks. Old clients put them into the service's part of the spec.
pub fn networks(service: &Service) -> &[NetworkAttachmentConfig] {
    let Some(spec) = &service.spec else { return &[] };
    match spec.task.as_ref().map(|task| &task.networks) {
        Some(networks) if !networks.is_empty() => networks,
        _ => &spec.networks,
    }
}

/// Whether the service publishes ports in ingress mode, and so is attached to the ingress network.
pub fn needs_ingress(service: &Service) -> bool {
    service.spec.as_ref().is_some_and(spec_needs_ingress)
}

/// Whether a service with this spec needs the ingress network.
pub fn spec_needs_ingress(spec: &ServiceSpec) -> bool {
    spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports).any(is_ingress_port)
}

/// Whether the port is published on every node.
pub fn is_ingress_port(port: &PortConfig) -> bool {
    port.publish_mode() == PublishMode::Ingress
}

/// How long a node must have been down before tasks with this spec are replaced: [`LOST_AFTER_LABEL`]. The error says what
/// to write instead.
pub fn lost_after(spec: &ServiceSpec) -> Result<Option<Duration>, String> {
    let text = label(spec, LOST_AFTER_LABEL);
    text.map(skep_input::duration::duration).transpose()
}

/// How many tasks with this spec may be away at a time because they move: [`MAX_UNAVAILABLE_LABEL`]. The error says what to
/// write instead.
pub fn max_unavailable(spec: &ServiceSpec) -> Result<Option<NodeShare>, String> {
    let share = label(spec, MAX_UNAVAILABLE_LABEL).map(str::parse).transpose();
    share.map_err(|_| "write a number of tasks such as 2, or a share such as 25%".to_owned())
}

/// Whether tasks with this spec are spread evenly again when a node has come back: [`REBALANCE_LABEL`]. The error says
/// what to write instead.
pub fn rebalances_on_return(spec: &ServiceSpec) -> Result<bool, String> {
    match label(spec, REBALANCE_LABEL) {
        None => Ok(false),
        Some(REBALANCE_ON_RETURN) => Ok(true),
        Some(_) => Err(format!("write {REBALANCE_ON_RETURN}")),
    }
}

/// What is wrong with the service's [`LOCAL_DATA_LABEL`], if anything is.
pub fn local_data_error(spec: &ServiceSpec) -> Option<String> {
    label(spec, LOCAL_DATA_LABEL)
        .filter(|value| *value != DISPOSABLE)
        .map(|_| format!("write {DISPOSABLE}"))
}

fn label<'s>(spec: &'s ServiceSpec, name: &str) -> Option<&'s str> {
    spec.annotations.as_ref()?.labels.get(name).map(|text| text.trim())
}
