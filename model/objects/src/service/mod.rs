//! Services: mode, published ports and networks.

pub mod api_role;
pub mod autoscale;
pub mod canary;
pub mod compose_containers;
pub mod cron;
pub mod one_off;
pub mod readiness;
pub mod spec_change;
pub mod update_phase;
pub mod warnings;

use std::time::Duration;

use skep_proto::swarmkit::{
    EndpointSpec, NetworkAttachmentConfig, PortConfig, Service, ServiceSpec, UpdateConfig,
    port_config::PublishMode, service_spec::Mode, update_config::UpdateOrder,
};

use crate::{service::update_phase::UpdatePhase, settings::ServiceSettings};

/// The longest drain delay. It also delays the drain of a node.
pub const DRAIN_DELAY_MAX: Duration = Duration::from_secs(60 * 60);

/// The longest spec of a service. A service keeps its previous spec beside the present one and
/// every task carries its part, and the object must fit a raft entry of 1.5 MiB.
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

/// Returns the networks that the spec names for its tasks. Old clients put them into the service's
/// part of the spec.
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

/// Whether tasks with these two endpoints can run side by side. All tasks of a service share its
/// ingress ports and its endpoint mode.
pub fn can_mix_endpoints(one: &EndpointSpec, other: &EndpointSpec) -> bool {
    one == other
        || one.mode == other.mode && !one.ports.iter().chain(&other.ports).any(is_ingress_port)
}

/// Whether the updates of a service with this spec start the new task before they stop the old one.
pub fn starts_first(spec: &ServiceSpec) -> bool {
    spec.update.is_some_and(|update| update.order() == UpdateOrder::StartFirst)
}

/// Returns whether an update or a rollback has started and not ended. That includes a paused one.
pub fn is_being_updated(service: &Service) -> bool {
    let phase = UpdatePhase::of(service);
    phase != UpdatePhase::None && !phase.has_ended()
}

/// Returns the settings that now apply to replacing tasks: the rollback config during a rollback,
/// and otherwise the update config.
pub fn update_config(service: &Service) -> Option<&UpdateConfig> {
    let spec = service.spec.as_ref()?;
    match UpdatePhase::of(service) {
        UpdatePhase::RollingBack => spec.rollback.as_ref(),
        _ => spec.update.as_ref(),
    }
}

/// Returns the time that the spec allows for replacing one task: the drain delay and the stop grace
/// period of the old task, and the start period of the new one. It does not count against any
/// deadline.
pub fn replacement_time(spec: &ServiceSpec) -> Duration {
    let leaving = ServiceSettings::of(spec).leaving_time().ok().flatten().unwrap_or_default();
    let Some(container) = spec.container() else { return leaving };
    let start_period = container.healthcheck.as_ref().and_then(|check| check.start_period);
    let periods = [container.stop_grace_period, start_period].into_iter().flatten();
    periods.filter_map(|period| period.try_into().ok()).fold(leaving, Duration::saturating_add)
}
