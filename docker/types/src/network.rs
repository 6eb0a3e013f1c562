//! Networks, and the endpoints of containers in them.
//!
//! Written as JSON, both have only the fields that a request may set. So an answer also serves as
//! the request that creates the same again.

use std::collections::BTreeMap;

use crate::Labels;

answers! {
    "PascalCase";

    struct Network {
        name: String,
        driver: String,
        internal: bool,
        attachable: bool,
        enable_ipv6 "EnableIPv6": bool,
        ipam "IPAM": Ipam,
        options: Labels,
        labels: Labels,
        #[serde(skip_serializing)]
        id: String,
        #[serde(skip_serializing)]
        scope: String,
        /// The containers on this engine, by ID. Only an inspection has them.
        #[serde(skip_serializing)]
        containers: BTreeMap<String, Addresses>,
        /// The engines that this one gossips with, and itself.
        #[serde(skip_serializing)]
        peers: Option<Vec<Peer>>,
        /// The DNS records, by the name of the service. Only a verbose inspection has them.
        #[serde(skip_serializing)]
        services: BTreeMap<String, NetworkService>,
    }

    struct Ipam {
        driver: String,
        options: Labels,
        config: Vec<IpamConfig>,
    }

    struct IpamConfig {
        subnet: String,
        gateway: String,
        ip_range "IPRange": String,
        auxiliary_addresses: Labels,
    }

    struct Addresses {
        ipv4 "IPv4Address": String,
        ipv6 "IPv6Address": String,
        link_local "LinkLocalIPs": Vec<String>,
    }

    struct Peer {
        ip "IP": String,
    }

    struct NetworkService {
        tasks: Vec<NetworkTask>,
    }

    struct NetworkTask {
        name: String,
        endpoint_ip "EndpointIP": String,
        info: NetworkTaskInfo,
    }

    struct NetworkTaskInfo {
        host_ip "Host IP": String,
    }

    struct Endpoint {
        aliases: Vec<String>,
        links: Vec<String>,
        driver_opts: Labels,
        gw_priority: i64,
        /// The addresses that the container has asked for.
        fixed_addresses "IPAMConfig": Option<Addresses>,
        #[serde(skip_serializing)]
        network_id "NetworkID": String,
        #[serde(skip_serializing)]
        ip_address "IPAddress": String,
        #[serde(skip_serializing)]
        gateway: String,
        #[serde(skip_serializing)]
        ipv6_gateway "IPv6Gateway": String,
    }

    struct PrunedNetworks {
        networks_deleted: Vec<String>,
    }
}

impl Network {
    /// Describes a new bridge with these subnets.
    pub fn bridge(name: &str, config: Vec<IpamConfig>) -> Network {
        let ipam = Ipam { driver: "default".into(), options: Labels::new(), config };
        Network { name: name.into(), driver: "bridge".into(), ipam, ..Network::default() }
    }

    /// Returns whether the network belongs to one engine, and not to the swarm.
    pub fn is_local(&self) -> bool {
        self.scope == "local"
    }
}
