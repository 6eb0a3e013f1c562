//! Decides which published ports other machines cannot reach, and why. Pure.
//!
//! A NAT rule sends a visitor on to a bridge, which needs forwarding and a rule that accepts the
//! connection. Without the NAT rule, `docker-proxy` serves a port in the mode `host`, and needs
//! neither. Nothing serves an ingress port then.

use std::collections::BTreeSet;

use skep_objects::network::subnets::is_bridge_of_engine;
use skep_proto::skep::{PortObstacle, port_obstacle::Cause};

use super::{
    dockerd::{Firewall, Options},
    forwarding::Forwarding,
    interfaces::Routes,
    rules::{Connection, HOST_CHAIN, INGRESS_CHAIN, Rules},
};

const INGRESS_BRIDGE: &str = "docker_gwbridge";

pub struct Machine {
    pub options: Options,
    /// The interface through which visitors come.
    pub uplink: String,
    pub forwarding: Forwarding,
    pub routes: Routes,
    /// `None` if they cannot be read.
    pub rules: Option<Rules>,
}

impl Machine {
    pub fn obstacle(&self) -> Option<PortObstacle> {
        // An engine that starts creates its bridges after its chains.
        self.engine_bridges().next()?;
        self.missing_nat_rules()
            .or_else(|| self.forwarding_off())
            .or_else(|| self.missing_filter_rules())
    }

    fn missing_nat_rules(&self) -> Option<PortObstacle> {
        let rules = self.engine_rules().filter(|rules| !rules.has_nat_chain(HOST_CHAIN))?;
        // The engine restores the chain for ingress ports when one of them changes.
        let ingress_works = rules.has_nat_chain(INGRESS_CHAIN)
            && self.off_on_path(&[INGRESS_BRIDGE]).is_none()
            && !self.is_dropped(INGRESS_CHAIN);
        Some(PortObstacle {
            cause: Cause::NatRulesMissing.into(),
            blocks_host_ports: !self.options.has_userland_proxy,
            blocks_ingress_ports: !ingress_works,
            ..Default::default()
        })
    }

    fn forwarding_off(&self) -> Option<PortObstacle> {
        let mut bridges = self.bridges_of(HOST_CHAIN);
        if bridges.is_empty() {
            bridges.extend(self.engine_bridges());
        }
        let of_host =
            self.off_on_path(&bridges).filter(|_| self.options.firewall != Firewall::None);
        let of_ingress = self.off_on_path(&[INGRESS_BRIDGE]);
        Some(PortObstacle {
            cause: Cause::ForwardingOff.into(),
            blocks_host_ports: of_host.is_some(),
            blocks_ingress_ports: of_ingress.is_some(),
            sysctl: of_host.or(of_ingress)?,
            ..Default::default()
        })
    }

    fn missing_filter_rules(&self) -> Option<PortObstacle> {
        let blocks_host_ports = self.is_dropped(HOST_CHAIN);
        let blocks_ingress_ports = self.is_dropped(self.ingress_chain());
        (blocks_host_ports || blocks_ingress_ports).then(|| PortObstacle {
            cause: Cause::FilterRulesMissing.into(),
            blocks_host_ports,
            blocks_ingress_ports,
            ..Default::default()
        })
    }

    /// Engines after 29.7 have no chain for ingress ports, and publish them like the others.
    fn ingress_chain(&self) -> &'static str {
        let has_own = self.engine_rules().is_some_and(|rules| rules.has_nat_chain(INGRESS_CHAIN));
        if has_own { INGRESS_CHAIN } else { HOST_CHAIN }
    }

    /// Returns the forwarding sysctl that blocks requests at the uplink, or else blocks the replies
    /// at every one of these bridges.
    fn off_on_path(&self, bridges: &[&str]) -> Option<String> {
        let at_bridges: Option<Vec<String>> =
            bridges.iter().map(|bridge| self.forwarding.off_at(bridge)).collect();
        self.forwarding.off_at(&self.uplink).or_else(|| at_bridges?.into_iter().next())
    }

    /// Returns whether this chain forwards published ports to a bridge, and the firewall rules drop
    /// incoming connections to them.
    fn is_dropped(&self, chain: &str) -> bool {
        let bridges = self.bridges_of(chain);
        let connection = Connection { chain, uplink: &self.uplink, bridges: &bridges };
        !bridges.is_empty() && self.engine_rules().is_some_and(|rules| rules.drops(&connection))
    }

    /// Returns the bridges to which a chain of the `nat` table forwards incoming connections.
    fn bridges_of(&self, chain: &str) -> Vec<&str> {
        let addresses = self.engine_rules().into_iter().flat_map(|rules| rules.destinations(chain));
        let interfaces = addresses.filter_map(|address| self.routes.interface_to(address));
        let bridges = BTreeSet::from_iter(interfaces.filter(|name| *name != self.uplink));
        bridges.into_iter().collect()
    }

    fn engine_rules(&self) -> Option<&Rules> {
        self.rules.as_ref().filter(|_| self.options.firewall == Firewall::Iptables)
    }

    fn engine_bridges(&self) -> impl Iterator<Item = &str> {
        self.forwarding.interfaces().filter(|name| is_bridge_of_engine(name))
    }
}

#[cfg(test)]
mod tests;
