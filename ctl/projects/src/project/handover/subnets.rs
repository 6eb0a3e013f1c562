//! The subnets that the networks of an adopted project keep.
//!
//! Applications trust their proxy by its range, so a network keeps the subnets of its bridge. The
//! project's record has them, for each time that the network is created. A subnet is given up only
//! if something else uses it.

use ipnet::IpNet;
use serde_json::Value;
use skep_compose::{Context, Objects};
use skep_ctl_base::{
    connect::Connection,
    errors::Failure,
    objects::{Selection, Stored as _},
};
use skep_docker_client as docker;
use skep_docker_client::IpamConfig;
use skep_objects::{
    labels::COMPOSE_PROJECT,
    network::subnets::{self, is_within, overlap},
};
use skep_proto::{
    skep::{MachineRoutes, project_record::adoption::Subnet},
    swarmkit::{ListResourcesRequest, Network, NetworkSpec, Node, list_resources_request::Filters},
};
use skep_records::Typed as _;

use super::{container::ComposeContainer, differences::Difference, machine::Machine, refusal};
use crate::stack::messages::Messages;

const BRIDGE_NAME_OPTION: &str = "com.docker.network.bridge.name";

/// Reads the subnets of a local network.
pub fn of_bridge(bridge: &docker::Network) -> Vec<Subnet> {
    let subnet = |config: &IpamConfig| Subnet {
        // A swarm allows no dots in the name.
        network: bridge.name.replace('.', "-"),
        subnet: config.subnet.clone(),
        // Older engines add the prefix length to an IPv6 gateway.
        gateway: config.gateway.split('/').next().unwrap_or_default().to_owned(),
        range: config.ip_range.clone(),
    };
    let all = bridge.ipam.config.iter().map(subnet);
    all.filter(|it| it.subnet.parse::<IpNet>().is_ok()).collect()
}

/// Returns a subnet as an item of `IPAM.Config` in Docker's API.
pub fn to_config(subnet: &Subnet) -> IpamConfig {
    let Subnet { subnet, gateway, range, .. } = subnet.clone();
    IpamConfig { subnet, gateway, ip_range: range, ..Default::default() }
}

/// A range that the swarm or one of its machines uses.
#[derive(Clone)]
pub struct UsedRange {
    range: IpNet,
    /// A network of the swarm, or an interface of a machine.
    user: String,
    /// Whether it is a network, so that an engine cannot have another one within it.
    is_network: bool,
}

impl UsedRange {
    /// Says who uses which range.
    pub fn describe(&self) -> String {
        format!("{} uses {}", self.user, self.range)
    }
}

/// The networks of the swarm, and all used ranges.
pub struct UsedRanges {
    networks: Vec<Network>,
    ranges: Vec<UsedRange>,
}

impl UsedRanges {
    /// Reads the subnets of the swarm, and the routes that its machines have reported. Those to the
    /// bridges of `machine` are left out, because some of these are about to be replaced.
    pub async fn read(
        connection: &Connection,
        machine: Option<&Machine>,
    ) -> Result<UsedRanges, Failure> {
        let networks = Network::list(connection, Selection::default()).await;
        let networks = networks.map_err(Failure::call("list networks"))?;
        let mut ranges = Vec::new();
        for network in &networks {
            let user = format!("the network {}", network.name());
            let used = |range| UsedRange { range, user: user.clone(), is_network: true };
            ranges.extend(subnets::of_network(network).map(used));
        }

        let mut reports = read_routes(connection).await?;
        if let Some(here) = machine
            && let Some(report) = reports.iter_mut().find(|it| it.node_id == here.node.id)
        {
            let local = here.engine.networks(&Value::Null).await?;
            let named =
                Vec::from_iter(local.iter().filter_map(|it| it.options.get(BRIDGE_NAME_OPTION)));
            report.routes.retain(|it| !it.is_bridge_of_engine && !named.contains(&&it.interface));
        }
        if reports.is_empty() {
            return Ok(UsedRanges { networks, ranges });
        }
        let nodes = Node::list(connection, Selection::default()).await;
        for node in nodes.map_err(Failure::call("list nodes"))? {
            let of_node = reports.iter().filter(|report| report.node_id == node.id);
            for route in of_node.flat_map(|report| &report.routes) {
                let user = format!("{} on {}", route.interface, node.name());
                let is_network = route.is_bridge_of_engine;
                ranges.extend(route.subnet.parse().map(|range| UsedRange {
                    range,
                    user,
                    is_network,
                }));
            }
        }
        Ok(UsedRanges { networks, ranges })
    }

    /// Adds the local networks of this machine, apart from those of the project.
    async fn add_bridges(&mut self, machine: &Machine, stack: &str) -> Result<(), Failure> {
        let all = machine.engine.networks(&Value::Null).await?;
        let is_other = |it: &&docker::Network| {
            it.is_local() && it.labels.get(COMPOSE_PROJECT).is_none_or(|it| it != stack)
        };
        for Subnet { network, subnet, .. } in all.iter().filter(is_other).flat_map(of_bridge) {
            let user = format!("the network {network} on {}", machine.hostname());
            self.ranges.extend(subnet.parse().map(|range| UsedRange {
                range,
                user,
                is_network: true,
            }));
        }
        Ok(())
    }

    /// Returns the used range that overlaps a subnet. A network comes before a mere route.
    pub fn conflict(&self, subnet: &Subnet) -> Option<&UsedRange> {
        let subnet = subnet.subnet.parse().ok()?;
        let overlapping = self.ranges.iter().filter(|used| overlap(&used.range, &subnet));
        overlapping.max_by_key(|used| (used.is_network, used.range.prefix_len()))
    }

    /// Takes the subnets out of `kept` that their networks cannot have. Returns those that are in
    /// use. A network that exists stays as it is.
    fn settle(&self, kept: &mut Vec<Subnet>) -> LostSubnets {
        let mut lost = Vec::new();
        kept.retain(|subnet| {
            if let Some(live) = self.networks.iter().find(|it| it.name() == subnet.network) {
                return live.spec.as_ref().is_some_and(|spec| has_subnet(spec, subnet));
            }
            let conflict = self.conflict(subnet);
            lost.extend(conflict.map(|used| (subnet.clone(), used.clone())));
            conflict.is_none()
        });
        LostSubnets(lost)
    }
}

/// Reads the routes of all machines. A deployer sees none.
async fn read_routes(connection: &Connection) -> Result<Vec<MachineRoutes>, Failure> {
    let name_prefixes = vec![format!("{}/", MachineRoutes::KIND)];
    let request =
        ListResourcesRequest { filters: Some(Filters { name_prefixes, ..Default::default() }) };
    let reply = connection.control().list_resources(connection.request(request)).await;
    let resources = reply.map_err(Failure::call("list routes"))?.into_inner().resources;
    Ok(resources.iter().filter_map(|resource| skep_records::decode(resource).ok()).collect())
}

fn has_subnet(spec: &NetworkSpec, subnet: &Subnet) -> bool {
    spec.ipam.iter().flat_map(|ipam| &ipam.configs).any(|config| config.subnet == subnet.subnet)
}

/// The subnets that a project had, each with the used range that it overlaps.
#[derive(Default)]
pub struct LostSubnets(Vec<(Subnet, UsedRange)>);

impl LostSubnets {
    /// Takes the subnets out of the project's record that it cannot keep.
    pub async fn take(
        connection: &Connection,
        machine: Option<&Machine>,
        stack: &str,
        context: &mut Context,
    ) -> Result<LostSubnets, Failure> {
        let Some(adoption) = context.record.adoption.as_mut().filter(|it| !it.subnets.is_empty())
        else {
            return Ok(LostSubnets::default());
        };
        let mut used = UsedRanges::read(connection, machine).await?;
        if let Some(machine) = machine {
            used.add_bridges(machine, stack).await?;
        }
        Ok(used.settle(&mut adoption.subnets))
    }

    /// Warns of each network that gets another subnet. Refuses if the files name the subnet.
    pub fn report(&self, objects: &Objects, messages: &Messages) -> Result<(), Failure> {
        for (lost @ Subnet { network, subnet, .. }, used) in &self.0 {
            let is_named =
                |spec: &&NetworkSpec| spec.annotations.iter().any(|it| it.name == *network);
            let Some(spec) = objects.networks.iter().find(is_named) else { continue };
            let configs = spec.ipam.iter().flat_map(|ipam| &ipam.configs);
            let cause = used.describe();

            if has_subnet(spec, lost) {
                // Whoever names a subnet within a wider route has reserved it there.
                if used.is_network || !subnet.parse().is_ok_and(|it| is_within(&it, &used.range)) {
                    return Err(refusal(format!(
                        "network {network} cannot keep its subnet {subnet}, because {cause}; give it a free one in the file, and apply that before an adoption with 'docker compose up -d'"
                    )));
                }
            } else if configs.clone().all(|it| it.subnet.contains(':') != subnet.contains(':')) {
                let what = format!("it cannot keep its subnet {subnet}, because {cause}");
                let remedy = "if an application trusts that range, give the network a free subnet in the file, and the application that one";
                messages.warn(Difference::new(network, what, remedy));
            }
        }
        Ok(())
    }
}

/// Lists the containers whose settings name the gateway of a bridge, which is the machine's own
/// address. That of an overlay network is not.
pub(super) fn users_of_gateways(
    containers: &[ComposeContainer],
    subnets: &[Subnet],
) -> Vec<Difference> {
    let difference = |container: &ComposeContainer| {
        let hosts = container.host_config.extra_hosts.iter().map(String::as_str);
        let texts = container.variables().map(|(_, value)| value).chain(container.command());
        let words = Vec::from_iter(
            texts.chain(hosts).flat_map(|it| it.split(|c: char| !c.is_ascii_digit() && c != '.')),
        );
        let Subnet { gateway, .. } = subnets
            .iter()
            .find(|it| !it.gateway.is_empty() && words.contains(&it.gateway.as_str()))?;
        let what = format!("its settings have {gateway}, which would no longer be this machine");
        let remedy = "use the gateway that 'docker network inspect docker_gwbridge' shows";
        Some(Difference::new(container.key(), what, remedy))
    };
    containers.iter().filter_map(difference).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_docker_client::typed;

    use skep_proto::swarmkit::{Annotations, IpamConfig, IpamOptions};

    use super::*;

    fn kept() -> Vec<Subnet> {
        let config = json!([{ "Subnet": "172.18.0.0/16", "Gateway": "172.18.0.1" }]);
        of_bridge(&typed(&json!({ "Name": "shop_default", "IPAM": { "Config": config } })))
    }

    fn spec(subnets: &[&str]) -> NetworkSpec {
        let config = |subnet: &&str| IpamConfig { subnet: (*subnet).into(), ..Default::default() };
        NetworkSpec {
            annotations: Some(Annotations { name: "shop_default".into(), ..Default::default() }),
            ipam: Some(IpamOptions { driver: None, configs: subnets.iter().map(config).collect() }),
            ..Default::default()
        }
    }

    fn used(range: &str, is_network: bool) -> UsedRanges {
        let range = UsedRange { range: range.parse().unwrap(), user: "eth0".into(), is_network };
        UsedRanges { networks: Vec::new(), ranges: vec![range] }
    }

    #[test]
    fn a_used_subnet_is_a_difference_or_a_refusal_if_the_file_names_it() {
        for (range, is_network, in_file, expected) in [
            ("172.19.0.0/16", true, None, "kept"),
            ("172.18.0.0/16", true, None, "warned"),
            ("172.16.0.0/12", false, None, "warned"),
            ("172.18.0.0/16", true, Some("172.18.0.0/16"), "refused"),
            ("172.18.5.0/24", false, Some("172.18.0.0/16"), "refused"),
            ("172.16.0.0/12", false, Some("172.18.0.0/16"), "as in the file"),
            ("172.18.0.0/16", true, Some("172.30.0.0/16"), "as in the file"),
        ] {
            let (mut kept, messages) = (kept(), Messages::default());
            let objects =
                Objects { networks: vec![spec(in_file.as_slice())], ..Objects::default() };

            let reported = used(range, is_network).settle(&mut kept).report(&objects, &messages);

            let found = match reported {
                Err(_) => "refused",
                Ok(()) if messages.has_warned() => "warned",
                Ok(()) if kept.is_empty() => "as in the file",
                Ok(()) => "kept",
            };
            assert_eq!(found, expected, "{range} {in_file:?}");
        }
    }

    #[test]
    fn a_network_that_exists_is_never_replaced_for_its_earlier_subnet() {
        for (subnets, is_kept) in [(&["172.18.0.0/16"][..], true), (&[], false)] {
            let networks = vec![Network { spec: Some(spec(subnets)), ..Default::default() }];
            let mut kept = kept();

            let lost = UsedRanges { networks, ..used("172.18.0.0/16", true) }.settle(&mut kept);

            assert_eq!((kept.len(), lost.0.len()), (usize::from(is_kept), 0));
        }
    }

    #[test]
    fn a_setting_with_the_gateway_is_a_difference() {
        for (variable, count) in [("DB=172.18.0.1:5432", 1), ("DB=172.18.0.10", 0)] {
            let container = ComposeContainer(typed(&json!({ "Config": { "Env": [variable] } })));
            assert_eq!(users_of_gateways(&[container], &kept()).len(), count, "{variable}");
        }
    }
}
