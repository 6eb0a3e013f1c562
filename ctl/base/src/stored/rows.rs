//! The columns and rows of services, secrets, configs and networks.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use skep_docker_json::{self as shapes, time};
use skep_proto::swarmkit::{Config, Network, Secret, Service, port_config::PublishMode};

use super::Shown;
use crate::{
    objects::Stored as _,
    output::{Column, column},
    ports,
};

impl Shown for Service {
    const COLUMNS: &'static [Column] = &[
        column("ID", "ID"),
        column("Name", "NAME"),
        column("Mode", "MODE"),
        column("Replicas", "REPLICAS"),
        column("Image", "IMAGE"),
        column("Ports", "PORTS"),
    ];

    fn row(&self) -> Value {
        let spec = self.spec.clone().unwrap_or_default();
        let image = spec.container().map(|container| container.image.clone()).unwrap_or_default();
        // Show the ports that the managers have allocated, or until then the requested ones.
        let chosen = self.endpoint.as_ref().map(|e| e.ports.clone()).filter(|p| !p.is_empty());
        let ports = chosen.or(spec.endpoint.map(|e| e.ports)).unwrap_or_default();
        // Where a port is published on the tasks' own nodes, the tasks show it.
        let ports = ports.iter().filter(|port| port.publish_mode() == PublishMode::Ingress);
        json!({
            "ID": self.id,
            "Name": self.name(),
            "Mode": shapes::words::mode(spec.mode.as_ref()),
            "Replicas": "",
            "Image": image,
            "Ports": ports::shown(ports),
        })
    }

    fn inspected(&self) -> Value {
        shapes::inspect::service(self)
    }
}

impl Shown for Secret {
    const COLUMNS: &'static [Column] = &[
        column("ID", "ID"),
        column("Name", "NAME"),
        column("Driver", "DRIVER"),
        column("CreatedAt", "CREATED"),
        column("UpdatedAt", "UPDATED"),
    ];

    fn row(&self) -> Value {
        let driver = self.spec.as_ref().and_then(|s| s.driver.as_ref());
        let meta = self.meta.as_ref();
        json!({
            "ID": self.id,
            "Name": self.name(),
            "Driver": driver.map_or("", |d| &d.name),
            "CreatedAt": time::ago_or_nothing(meta.and_then(|m| m.created_at.as_ref())),
            "UpdatedAt": time::ago_or_nothing(meta.and_then(|m| m.updated_at.as_ref())),
        })
    }

    fn inspected(&self) -> Value {
        shapes::inspect::secret(self)
    }
}

impl Shown for Config {
    const COLUMNS: &'static [Column] = &[
        column("ID", "ID"),
        column("Name", "NAME"),
        column("CreatedAt", "CREATED"),
        column("UpdatedAt", "UPDATED"),
    ];

    fn row(&self) -> Value {
        let meta = self.meta.as_ref();
        json!({
            "ID": self.id,
            "Name": self.name(),
            "CreatedAt": time::ago_or_nothing(meta.and_then(|m| m.created_at.as_ref())),
            "UpdatedAt": time::ago_or_nothing(meta.and_then(|m| m.updated_at.as_ref())),
        })
    }

    fn inspected(&self) -> Value {
        shapes::inspect::config(self)
    }
}

impl Shown for Network {
    const COLUMNS: &'static [Column] = &[
        column("ID", "NETWORK ID"),
        column("Name", "NAME"),
        column("Driver", "DRIVER"),
        column("Scope", "SCOPE"),
    ];

    fn row(&self) -> Value {
        let spec = self.spec.clone().unwrap_or_default();
        let created = self.meta.as_ref().and_then(|meta| meta.created_at.as_ref());
        let labels = network_labels(self).into_iter().map(|(key, value)| format!("{key}={value}"));
        json!({
            "ID": self.id,
            "Name": self.name(),
            "Driver": network_driver(self),
            "Scope": "swarm",
            "Attachable": spec.attachable,
            "Ingress": spec.ingress,
            "Internal": spec.internal,
            "IPv4": shapes::has_ipv4(&self.ipam.clone().or(spec.ipam).unwrap_or_default()),
            "IPv6": spec.ipv6_enabled,
            "CreatedAt": created.map(ToString::to_string).unwrap_or_default(),
            "Labels": labels.collect::<Vec<_>>().join(","),
        })
    }

    fn inspected(&self) -> Value {
        shapes::inspect::network(self)
    }
}

/// Returns the name of the allocated driver, else of the requested one, else `overlay`.
pub fn network_driver(network: &Network) -> &str {
    let asked = network.spec.as_ref().and_then(|spec| spec.driver_config.as_ref());
    let driver = network.driver_state.as_ref().or(asked).map_or("", |driver| &driver.name);
    if driver.is_empty() { "overlay" } else { driver }
}

/// Returns the labels in the spec of a network.
pub fn network_labels(network: &Network) -> BTreeMap<String, String> {
    let annotations = network.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
    annotations.map(|annotations| annotations.labels.clone()).unwrap_or_default()
}
