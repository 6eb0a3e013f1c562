//! Which published ports a service has, and which of them conflict.

use skep_proto::swarmkit::{PortConfig, Service, ServiceSpec, port_config::PublishMode};

/// The idle time after which a container probes a connection. It affects only that container.
pub const KEEPALIVE_SYSCTL: &str = "net.ipv4.tcp_keepalive_time";

/// Whether two services cannot both publish these. A host port is bound only where a task runs.
pub fn conflict(one: &PortConfig, other: &PortConfig) -> bool {
    key(one) == key(other)
        && [one, other].iter().any(|port| port.publish_mode() != PublishMode::Host)
}

/// Returns the protocol and the published port number, which together identify a port.
pub fn key(port: &PortConfig) -> (i32, u32) {
    (port.protocol, port.published_port)
}

/// Returns the ports for which a spec names the published number.
pub fn asked(spec: &ServiceSpec) -> impl Iterator<Item = &PortConfig> {
    spec.endpoint
        .iter()
        .flat_map(|endpoint| &endpoint.ports)
        .filter(|port| port.published_port != 0)
}

/// Returns the published ports that a service has requested or was allocated.
pub fn held(service: &Service) -> impl Iterator<Item = &PortConfig> {
    let given = service.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    service.spec.iter().flat_map(asked).chain(given.filter(|port| port.published_port != 0))
}
