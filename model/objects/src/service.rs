//! Services: mode, published ports and networks.

use std::time::Duration;

use skep_proto::{
    local_data::{DISPOSABLE, LOCAL_DATA_LABEL},
    lost_nodes::{LOST_AFTER_LABEL, NodeShare},
    moves::{MAX_UNAVAILABLE_LABEL, REBALANCE_LABEL, REBALANCE_ON_RETURN},
    swarmkit::{
        NetworkAttachmentConfig, PortConfig, Service, ServiceSpec, port_config::PublishMode,
        service_spec::Mode, update_config::UpdateOrder,
    },
};

use crate::labels::{self, InvalidLabel, text as label};

/// The longest drain delay. It also delays the drain of a node.
pub const DRAIN_DELAY_MAX: Duration = Duration::from_secs(60 * 60);

/// The progress deadline of a service with canaries that names none.
const CANARY_PROGRESS_DEADLINE: Duration = Duration::from_secs(10 * 60);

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
    text.map(skep_input::duration::duration).transpose().map_err(|error| error.to_string())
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

/// How long tasks with this spec are shown as leaving before a planned stop.
pub fn drain_delay(spec: &ServiceSpec) -> Result<Option<Duration>, InvalidLabel> {
    match labels::duration(spec, labels::DRAIN_DELAY)?.filter(|delay| !delay.is_zero()) {
        Some(delay) if delay > DRAIN_DELAY_MAX => {
            Err(InvalidLabel::new(labels::DRAIN_DELAY, "write at most 1h"))
        }
        Some(_) if is_job_spec(spec) => {
            Err(InvalidLabel::new(labels::DRAIN_DELAY, "it does not apply to jobs; remove it"))
        }
        delay => Ok(delay),
    }
}

/// How long an update to this spec may make no progress; `None` for any time.
pub fn progress_deadline(spec: &ServiceSpec) -> Result<Option<Duration>, InvalidLabel> {
    let default = label(spec, labels::CANARY).map(|_| CANARY_PROGRESS_DEADLINE);
    let deadline = labels::duration(spec, labels::PROGRESS_DEADLINE)?.or(default);
    Ok(deadline.filter(|deadline| !deadline.is_zero()))
}

/// Whether the updates of a service with this spec start the new task before they stop the old one.
pub fn starts_first(spec: &ServiceSpec) -> bool {
    spec.update.is_some_and(|update| update.order() == UpdateOrder::StartFirst)
}
