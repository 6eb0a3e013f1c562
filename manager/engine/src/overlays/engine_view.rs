//! The local engine's view of an overlay network: its peers, and the actual addresses of their load
//! balancers.

use std::net::Ipv4Addr;

use skep_docker_client::{Engine, Network};
use skep_proto::skep::OverlayProbes;

use crate::local_engine::unit;

/// The engine's answer to a verbose inspection of the network.
pub struct EngineView(Network);

impl EngineView {
    /// Asks the engine. Returns `None` if it does not answer, or does not have the network.
    pub async fn read(engine: &Engine, network_id: &str) -> Option<EngineView> {
        if !network_id.bytes().all(|byte| byte.is_ascii_alphanumeric())
            || unit::is_stopped(engine.socket()).await
        {
            return None;
        }
        engine.network_with_services(network_id).await.ok().map(EngineView)
    }

    /// Returns the addresses of the engine's peers, including its own.
    pub fn peers(&self) -> Option<Vec<String>> {
        Some(self.0.peers.as_ref()?.iter().map(|peer| peer.ip.clone()).collect())
    }

    /// Replaces the planned addresses by those that the engines use. They differ if a stock or
    /// earlier leader has changed a node's address while a container kept the network alive.
    pub fn with_addresses_in_use(&self, planned: &OverlayProbes) -> OverlayProbes {
        let mut probes = planned.clone();
        probes.address = self.own_address().unwrap_or(probes.address);
        for target in &mut probes.targets {
            target.address = self.address_of(&target.machine_address).unwrap_or(target.address);
        }
        probes
    }

    fn own_address(&self) -> Option<u32> {
        ipv4(&self.0.containers.get(&format!("lb-{}", self.0.name))?.ipv4)
    }

    /// Engines list the load balancers as tasks of a service without a name.
    fn address_of(&self, machine_address: &str) -> Option<u32> {
        let name = format!("{}-endpoint", self.0.name);
        let mut endpoints = self.0.services.get("")?.tasks.iter();
        ipv4(
            &endpoints
                .find(|it| it.name == name && it.info.host_ip == machine_address)?
                .endpoint_ip,
        )
    }
}

/// Reads an address with or without the length of its prefix.
fn ipv4(text: &str) -> Option<u32> {
    text.split('/').next()?.parse::<Ipv4Addr>().ok().map(u32::from)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_docker_client::typed;
    use skep_proto::skep::OverlayTarget;

    use super::*;

    #[test]
    fn probes_use_the_addresses_that_the_engines_have() {
        let view = EngineView(typed(&json!({
            "Name": "shop",
            "Containers": { "lb-shop": { "Name": "shop-endpoint", "IPv4Address": "10.0.1.4/24" } },
            "Services": { "": { "Tasks": [
                { "Name": "debug", "EndpointIP": "10.0.1.5", "Info": { "Host IP": "192.0.2.2" } },
                { "Name": "shop-endpoint", "EndpointIP": "10.0.1.6", "Info": { "Host IP": "192.0.2.2" } },
            ] } },
        })));
        let probes = |first: u8, second: u8, third: u8| {
            let address = |last| u32::from(Ipv4Addr::new(10, 0, 1, last));
            let target = |machine: &str, last| OverlayTarget {
                machine_address: machine.into(),
                address: address(last),
                ..Default::default()
            };
            let targets = vec![target("192.0.2.2", second), target("192.0.2.3", third)];
            OverlayProbes { address: address(first), targets, ..Default::default() }
        };

        assert_eq!(view.with_addresses_in_use(&probes(7, 8, 9)), probes(4, 6, 9));
    }
}
