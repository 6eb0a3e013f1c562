//! The commands that replace a bridge, which several projects share, by an overlay network.
//!
//! A proxy does not notice that the containers behind it get other addresses. So each container
//! asks for the address that it has, and others get theirs from a range without these addresses.

use std::net::IpAddr;

use ipnet::IpNet;
use skep_compose::shell_word;
use skep_ctl_base::errors::Failure;
use skep_docker_client::{Endpoint, Network};
use skep_proto::skep::project_record::adoption::Subnet;

use super::{
    container::ComposeContainer,
    refusal,
    subnets::{self, UsedRanges},
};

/// A range for new addresses has at least this many bits.
const RANGE_BITS_MIN: u8 = 2;

/// A bridge and its containers.
pub(super) struct SharedBridge<'b> {
    pub network: &'b Network,
    pub members: &'b [&'b ComposeContainer],
}

impl SharedBridge<'_> {
    /// Returns a sentence that introduces the commands, and the commands.
    pub fn replacement(&self, used: &UsedRanges) -> Result<(String, Vec<String>), Failure> {
        let mut subnets = subnets::of_bridge(self.network);
        // An overlay network gives no IPv6 route to the outside, so only fixed addresses need IPv6.
        let has_ipv6 = self.members.iter().any(|it| self.fixed(it).iter().any(IpAddr::is_ipv6));
        subnets.retain(|it| has_ipv6 || !it.subnet.contains(':'));

        let conflict = subnets.iter().find_map(|it| Some((it, used.conflict(it)?.describe())));
        let Some((Subnet { subnet, .. }, cause)) = conflict else {
            let effect = "Each container keeps its address, and none restarts:";
            return Ok((effect.to_owned(), self.commands(&subnets)));
        };
        if let Some(member) = self.members.iter().find(|it| !self.fixed(it).is_empty()) {
            return Err(refusal(format!(
                "{} must become a network of the swarm, and container {} has a fixed address in {subnet}, but {cause}; first create the network again with a free subnet",
                self.name(),
                member.name()
            )));
        }
        let effect = format!(
            "It gets another subnet than {subnet}, because {cause}. The containers that may be proxies restart, to learn the new addresses:"
        );
        Ok((effect, self.commands(&[])))
    }

    /// Returns the commands for an overlay network with these subnets, or else with any.
    fn commands(&self, subnets: &[Subnet]) -> Vec<String> {
        let name = shell_word(self.name());
        let nets = Vec::from_iter(subnets.iter().filter_map(|it| it.subnet.parse::<IpNet>().ok()));
        let kept = |member: &ComposeContainer| {
            let mut all = self.addresses(member);
            all.retain(|address| nets.iter().any(|net| net.contains(address)));
            all
        };
        let mut taken = Vec::from_iter(self.members.iter().flat_map(|member| kept(member)));
        let reserved =
            self.network.ipam.config.iter().flat_map(|it| it.auxiliary_addresses.values());
        taken.extend(reserved.filter_map(|address| address.parse::<IpAddr>().ok()));

        let mut create = "skep network create --attachable".to_owned();
        if self.network.internal {
            create += " --internal";
        }
        if nets.iter().any(|net| net.addr().is_ipv6()) {
            create += " --ipv6";
        }
        for (subnet, net) in subnets.iter().zip(&nets) {
            create += &format!(" --subnet {net}");
            // Without the option, the gateway would be the first address of the range.
            let first = || net.hosts().find(|address| *address != net.network());
            if let Some(gateway) = subnet.gateway.parse().ok().or_else(first) {
                create += &format!(" --gateway {gateway}");
            }
            let pool = subnet.range.parse().unwrap_or(*net);
            let range = free_range(pool, &taken).unwrap_or(pool);
            if range != *net {
                create += &format!(" --ip-range {range}");
            }
        }

        let disconnect =
            |it: &&ComposeContainer| format!("docker network disconnect {name} {}", it.name());
        let mut commands = Vec::from_iter(self.members.iter().map(disconnect));
        commands.extend([format!("docker network rm {name}"), format!("{create} {name}")]);
        for member in self.members {
            let mut options = String::new();
            for address in kept(member) {
                options += &format!(" --ip{} {address}", if address.is_ipv6() { "6" } else { "" });
            }
            let aliases = member.aliases_on(self.name()).unwrap_or_default();
            for alias in aliases.into_iter().filter(|alias| *alias != member.name()) {
                options += &format!(" --alias {}", shell_word(alias));
            }
            commands.push(format!("docker network connect{options} {name} {}", member.name()));
        }

        let proxies = self.members.iter().filter(|it| subnets.is_empty() && may_be_proxy(it));
        commands.extend(proxies.map(|proxy| format!("docker restart {}", proxy.name())));
        commands
    }

    fn name(&self) -> &str {
        &self.network.name
    }

    fn endpoint(&self, member: &ComposeContainer) -> Endpoint {
        member.network_settings.networks.get(self.name()).cloned().unwrap_or_default()
    }

    /// Returns the addresses that a container has asked for.
    fn fixed(&self, member: &ComposeContainer) -> Vec<IpAddr> {
        let asked = self.endpoint(member).fixed_addresses.unwrap_or_default();
        [asked.ipv4, asked.ipv6].iter().filter_map(|address| address.parse().ok()).collect()
    }

    /// Returns the addresses that a container has asked for, and the IPv4 address that it has got.
    fn addresses(&self, member: &ComposeContainer) -> Vec<IpAddr> {
        let mut all = self.fixed(member);
        if !all.iter().any(IpAddr::is_ipv4) {
            all.extend(self.endpoint(member).ip_address.parse::<IpAddr>());
        }
        all
    }
}

/// Whether a container runs, and reads Docker's API or has published ports.
fn may_be_proxy(container: &ComposeContainer) -> bool {
    let has_ports = !container.host_config.port_bindings.is_empty();
    container.is_running() && (has_ports || container.socket_mount().is_some())
}

/// Returns the largest range within `pool` that has none of these addresses; of several, the last.
fn free_range(pool: IpNet, taken: &[IpAddr]) -> Option<IpNet> {
    let is_free = |range: &IpNet| !taken.iter().any(|address| range.contains(address));
    let mut lengths = pool.prefix_len()..=pool.max_prefix_len() - RANGE_BITS_MIN;
    lengths.find_map(|length| pool.subnets(length).ok()?.filter(is_free).last())
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_docker_client::typed;

    use super::*;

    #[test]
    fn new_addresses_come_from_the_largest_free_range() {
        for (taken, expected) in [
            (&[][..], "10.1.0.0/24"),
            (&["10.1.0.2", "10.1.0.3"], "10.1.0.128/25"),
            (&["10.1.0.2", "10.1.0.254"], "10.1.0.128/26"),
        ] {
            let taken = Vec::from_iter(taken.iter().map(|text| text.parse().unwrap()));
            assert_eq!(free_range("10.1.0.0/24".parse().unwrap(), &taken), expected.parse().ok());
        }
    }

    #[test]
    fn containers_keep_their_addresses_or_else_the_proxies_restart() {
        let config = json!([{ "Subnet": "172.19.0.0/16", "Gateway": "172.19.0.1" }]);
        let network = json!({ "Name": "web", "IPAM": { "Config": config } });
        let proxy = ComposeContainer(typed(&json!({
            "Name": "/edge",
            "State": { "Running": true },
            "HostConfig": { "PortBindings": { "80/tcp": [] } },
            "NetworkSettings": { "Networks": { "web": { "IPAddress": "172.19.0.2" } } },
        })));
        let network = typed(&network);
        let bridge = SharedBridge { network: &network, members: &[&proxy] };

        assert_eq!(
            bridge.commands(&subnets::of_bridge(&network))[2..],
            [
                "skep network create --attachable --subnet 172.19.0.0/16 --gateway 172.19.0.1 --ip-range 172.19.128.0/17 web",
                "docker network connect --ip 172.19.0.2 web edge",
            ]
        );
        assert_eq!(
            bridge.commands(&[])[2..],
            [
                "skep network create --attachable web",
                "docker network connect web edge",
                "docker restart edge",
            ]
        );
    }
}
