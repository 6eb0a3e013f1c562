//! Clashes of published ports between services.

use std::collections::HashMap;

use skep_objects::network::ports;
use skep_proto::swarmkit::{PortConfig, Service, ServiceSpec, port_config::PublishMode};
use skep_store::{Object, Tables};

use super::super::errors::ControlError;

/// Checks that the ports that the spec publishes are free. An ingress port is bound on every node,
/// so no other service may have it in either mode. A host port is bound only where a task runs, so
/// it conflicts only with ingress ports.
pub(super) fn free(tables: &Tables, spec: &ServiceSpec, id: &str) -> Result<(), ControlError> {
    let asked: HashMap<_, &PortConfig> =
        ports::asked(spec).map(|port| (ports::key(port), port)).collect();
    if asked.is_empty() {
        return Ok(());
    }
    for other in tables.all::<Service>().filter(|other| other.id != id) {
        for port in ports::held(other) {
            if !asked.get(&ports::key(port)).is_some_and(|asked| ports::conflict(asked, port)) {
                continue;
            }
            let how = match port.publish_mode() {
                PublishMode::Ingress => "as an ingress port",
                PublishMode::Host => "as a host-published port",
            };
            return Err(ControlError::argument(format!(
                "port '{}' is already in use by service '{}' ({}) {how}",
                port.published_port,
                other.name().unwrap_or_default(),
                other.id
            )));
        }
    }
    Ok(())
}
