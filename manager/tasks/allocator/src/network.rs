//! Allocates the manager-assigned parts of a network: driver name and state, subnets with gateways,
//! and VXLAN IDs. They are stored in the form that a stock manager uses, because engines configure
//! themselves from it.

use std::{borrow::Cow, net::IpAddr};

use ipnet::IpNet;
use skep_objects::network::{PREDEFINED_LABEL, VXLAN_IDS_OPTION, overlay::MTU_OPTION};
use skep_proto::{
    ids::NetworkId,
    swarmkit::{Driver, IpamConfig, IpamOptions, Network, NetworkSpec, ipam_config::AddressFamily},
};
use skep_records::machine_routes;
use skep_store::{Object, Tables};

use super::{
    BlockReason,
    cache::Allocations,
    ipam::{self, Family, SubnetRequest},
};

/// The driver of networks that span nodes, and the default.
const OVERLAY: &str = "overlay";
/// Drivers whose networks each node creates locally. The managers allocate nothing for them.
const NODE_LOCAL_DRIVERS: [&str; 6] = ["bridge", "host", "macvlan", "ipvlan", "null", "none"];
/// The IPAM driver that these managers are.
const IPAM_DEFAULT: &str = "default";
/// The IPAM option for sequential allocation. A stock manager adds it when there are other options.
const SERIAL: &str = "com.docker.network.ipam.serial";

/// How the managers treat a network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind<'a> {
    /// Spans nodes; the managers allocate its addresses.
    Overlay,
    /// Created by each node locally.
    Local(&'a str),
    /// The network's driver is unknown.
    Unknown(&'a str),
}

impl Kind<'_> {
    /// Classifies a network by its driver.
    pub fn of(network: &Network) -> Kind<'_> {
        let asked = network.spec.as_ref().and_then(|spec| spec.driver_config.as_ref());
        let name = network.driver_state.as_ref().or(asked).map_or("", |driver| &driver.name);
        let predefined =
            || network.annotations().is_some_and(|a| a.labels.contains_key(PREDEFINED_LABEL));
        // Managers allocate at least one subnet, unless the driver is node-local.
        let has_no_subnets = network.driver_state.is_some()
            && network.ipam.as_ref().is_some_and(|ipam| ipam.configs.is_empty());
        match name {
            "" | OVERLAY => Kind::Overlay,
            name if NODE_LOCAL_DRIVERS.contains(&name) || has_no_subnets || predefined() => {
                Kind::Local(name)
            }
            name => Kind::Unknown(name),
        }
    }
}

/// Returns whether the network is completely allocated: it has a driver state and IPAM options. An
/// overlay network also needs VXLAN IDs and at least one subnet, each with a gateway.
pub(super) fn is_allocated(network: &Network) -> bool {
    let (Some(driver), Some(ipam)) = (&network.driver_state, &network.ipam) else { return false };
    match Kind::of(network) {
        Kind::Overlay => {
            driver.options.contains_key(VXLAN_IDS_OPTION)
                && !ipam.configs.is_empty()
                && ipam.configs.iter().all(|c| !c.subnet.is_empty() && !c.gateway.is_empty())
        }
        Kind::Local(_) | Kind::Unknown(_) => true,
    }
}

/// Returns the network's name, or its ID if it has no name.
pub(super) fn name(network: &Network) -> Cow<'_, str> {
    network.name().filter(|name| !name.is_empty()).unwrap_or(network.id.as_str().into())
}

/// Allocates subnets and VXLAN IDs, and returns the network with them. On an error the allocations
/// are unchanged.
pub(super) fn allocated(
    tables: &Tables,
    allocations: &mut Allocations,
    id: NetworkId,
    network: &Network,
) -> Result<Network, BlockReason> {
    match Kind::of(network) {
        Kind::Overlay => overlay(tables, allocations, id, network),
        Kind::Local(driver) => Ok(node_local(network, driver)),
        Kind::Unknown(driver) => Err(BlockReason::UnknownDriver {
            network: name(network).into_owned(),
            driver: driver.to_owned(),
        }),
    }
}

/// Allocates a new network whose driver is known to be a node-local plugin. Built-in drivers are
/// left to the allocator.
pub fn with_local_plugin(network: Network) -> Network {
    match Kind::of(&network) {
        Kind::Unknown(driver) => node_local(&network, driver),
        Kind::Overlay | Kind::Local(_) => network,
    }
}

fn node_local(network: &Network, driver: &str) -> Network {
    let driver_state = Driver { name: driver.to_owned(), ..Default::default() };
    // Engines expect an IPAM driver, even an empty one.
    let ipam = IpamOptions { driver: Some(Driver::default()), configs: Vec::new() };
    Network {
        driver_state: network.driver_state.clone().or(Some(driver_state)),
        ipam: network.ipam.clone().or(Some(ipam)),
        ..network.clone()
    }
}

fn overlay(
    tables: &Tables,
    allocations: &mut Allocations,
    id: NetworkId,
    network: &Network,
) -> Result<Network, BlockReason> {
    let none = NetworkSpec::default();
    let spec = network.spec.as_ref().unwrap_or(&none);
    let asked_ipam = spec.ipam.as_ref().and_then(|ipam| ipam.driver.as_ref());
    if let Some(driver) = asked_ipam.filter(|d| !matches!(d.name.as_str(), "" | IPAM_DEFAULT)) {
        let driver = driver.name.clone();
        return Err(BlockReason::UnknownIpam { network: name(network).into_owned(), driver });
    }
    let is_new = network.ipam.as_ref().is_none_or(|ipam| ipam.configs.is_empty());
    let mut configs = configs(network);
    if is_new {
        // Engines take the first address of a node for an IPv4 address.
        let is_ipv6 = |config: &IpamConfig| config.subnet.contains(':');
        if configs.iter().all(is_ipv6) {
            configs.push(from_pools());
        }
        configs.sort_by_key(is_ipv6);
    }
    let requests = configs.iter().map(|config| request(network, config));
    let mut requests = requests.collect::<Result<Vec<SubnetRequest>, BlockReason>>()?;
    let addresses = |source| BlockReason::Addresses {
        network: name(network).into_owned(),
        source: Box::new(source),
    };
    let machines =
        Vec::from_iter(is_new.then(|| machine_routes::all(tables)).into_iter().flatten());
    if is_new {
        allocations.ipam.avoid(machines.iter().flat_map(machine_routes::destinations));
        allocations.ipam.choose_subnets(id, &mut requests).map_err(addresses)?;
    }
    let subnets = allocations.ipam.add_network(id, &requests).map_err(addresses)?;
    let mut options = spec.driver_config.as_ref().map(|d| d.options.clone()).unwrap_or_default();
    let stored_options = network.driver_state.iter().flat_map(|driver| &driver.options);
    options.extend(stored_options.map(|(key, value)| (key.clone(), value.clone())));
    if let Some(mtu) = machine_routes::mtu(&machines) {
        options.entry(MTU_OPTION.to_owned()).or_insert_with(|| mtu.to_string());
    }
    let ids =
        match vxlan_ids(allocations, id, network, options.get(VXLAN_IDS_OPTION), subnets.len()) {
            Ok(ids) => ids,
            Err(reason) => {
                allocations.ipam.remove_network(&id);
                return Err(reason);
            }
        };
    let mut ipam_options = asked_ipam.map(|driver| driver.options.clone()).unwrap_or_default();
    if !ipam_options.is_empty() {
        ipam_options.insert(SERIAL.to_owned(), "true".to_owned());
    }
    let ids: Vec<String> = ids.iter().map(u32::to_string).collect();
    options.insert(VXLAN_IDS_OPTION.to_owned(), ids.join(","));
    let or = |given: String, got: String| if given.is_empty() { got } else { given };
    let configs = configs.into_iter().zip(&subnets).map(|(config, subnet)| IpamConfig {
        // Engines refuse a subnet with host bits.
        subnet: subnet.net.to_string(),
        range: subnet.range.map(|range| range.to_string()).unwrap_or_default(),
        gateway: or(config.gateway, subnet.gateway.to_string()),
        ..config
    });
    Ok(Network {
        driver_state: Some(Driver { name: OVERLAY.to_owned(), options }),
        ipam: Some(IpamOptions {
            driver: Some(Driver { name: IPAM_DEFAULT.to_owned(), options: ipam_options }),
            configs: configs.collect(),
        }),
        ..network.clone()
    })
}

/// Returns the network's IPAM configuration: the allocated one, else the requested one, else one
/// subnet from the default pools.
fn configs(network: &Network) -> Vec<IpamConfig> {
    let of_spec = network.spec.as_ref().and_then(|spec| spec.ipam.as_ref());
    let configs = [network.ipam.as_ref(), of_spec].into_iter().flatten().map(|ipam| &ipam.configs);
    match configs.into_iter().find(|configs| !configs.is_empty()) {
        Some(configs) => configs.clone(),
        None => vec![from_pools()],
    }
}

fn from_pools() -> IpamConfig {
    IpamConfig { family: AddressFamily::Ipv4.into(), ..Default::default() }
}

fn request(network: &Network, config: &IpamConfig) -> Result<SubnetRequest, BlockReason> {
    Ok(SubnetRequest {
        subnet: read(network, "subnet", &config.subnet)?,
        range: read(network, "range", &config.range)?,
        gateway: read(network, "gateway", &config.gateway)?,
        reserved: config
            .reserved
            .values()
            .filter_map(|text| read(network, "reserved address", text).transpose())
            .collect::<Result<_, _>>()?,
    })
}

/// Parses an optional field.
fn read<T: std::str::FromStr>(
    network: &Network,
    what: &'static str,
    text: &str,
) -> Result<Option<T>, BlockReason> {
    match text {
        "" => Ok(None),
        text => text.parse().map(Some).map_err(|_| BlockReason::Unreadable {
            network: name(network).into_owned(),
            what,
            text: text.to_owned(),
        }),
    }
}

/// Returns the address that engines use for their load balancers in this subnet, if it is IPv6.
pub fn engine_load_balancer_address(config: &IpamConfig) -> Option<IpAddr> {
    let range = config.range.parse().ok();
    ipam::engine_load_balancer_address(
        &config.subnet.parse().ok()?,
        range.as_ref(),
        config.gateway.parse().ok()?,
    )
}

/// Allocates one VXLAN ID for each subnet. IDs that the network has or asks for come first.
fn vxlan_ids(
    allocations: &mut Allocations,
    id: NetworkId,
    network: &Network,
    listed: Option<&String>,
    count: usize,
) -> Result<Vec<u32>, BlockReason> {
    let mut ids = Vec::with_capacity(count);
    let filled = fill(allocations, id, network, listed, count, &mut ids);
    if filled.is_err() {
        for vni in ids.drain(..) {
            allocations.vxlan.release(id, vni);
        }
    }
    filled.map(|()| ids)
}

fn fill(
    allocations: &mut Allocations,
    id: NetworkId,
    network: &Network,
    listed: Option<&String>,
    count: usize,
    ids: &mut Vec<u32>,
) -> Result<(), BlockReason> {
    let none = |source| BlockReason::Vxlan { network: name(network).into_owned(), source };
    let listed = listed.map_or("", String::as_str).split(',').filter(|text| !text.is_empty());
    for text in listed {
        let vni = read(network, "VXLAN id", text.trim())?.unwrap_or_default();
        allocations.vxlan.claim(id, vni).map_err(none)?;
        ids.push(vni);
    }
    while ids.len() < count {
        ids.push(allocations.vxlan.assign(id).map_err(none)?);
    }
    Ok(())
}

/// Returns the address families of an allocated network's subnets.
pub(super) fn families(network: &Network) -> impl Iterator<Item = Family> + '_ {
    let configs = network.ipam.iter().flat_map(|ipam| &ipam.configs);
    let nets = configs.filter_map(|config| config.subnet.parse::<IpNet>().ok());
    nets.map(|net| Family::of(&net))
}
