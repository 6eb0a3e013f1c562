//! Overlay networks: the size of their packets, and the engines that should reach each other.

use std::{
    collections::{HashMap, HashSet},
    net::{IpAddr, Ipv4Addr},
};

use skep_proto::swarmkit::{Network, NetworkAttachment, Node, Task};
use skep_store::Tables;

use crate::{
    network::is_ingress,
    node::{engine_version, has_no_engine},
    task::{containers::is_running, is_wanted},
};

/// Driver option with the MTU of the path between the machines. Engines subtract their headers.
pub const MTU_OPTION: &str = "com.docker.network.driver.mtu";
/// Driver option that turns IPsec on, whatever its value.
pub const ENCRYPTED_OPTION: &str = "encrypted";
/// The MTU that engines assume without that option.
pub const DEFAULT_MTU: u32 = 1500;
const VXLAN_HEADER_BYTES: u32 = 50;
const IPSEC_HEADER_BYTES: u32 = 26;
/// The bytes by which the header of IPv6 is longer than that of IPv4.
const IPV6_EXTRA_BYTES: u32 = 20;
/// The first engine that subtracts those bytes between IPv6 addresses.
const IPV6_AWARE_ENGINE: (u32, u32) = (29, 10);

/// An overlay network with its members.
pub struct Overlay<'t> {
    /// The stored network.
    pub network: &'t Network,
    /// The engines that have set the network up, sorted by node ID.
    pub members: Vec<Member<'t>>,
}

/// A ready Linux engine that has set the network up. Each does that for the ingress network, and
/// for another one when it starts a task there.
pub struct Member<'t> {
    /// The engine's node.
    pub node: &'t Node,
    /// The address of its load balancer in the network.
    pub address: Ipv4Addr,
    /// Whether a task of the network runs there.
    pub has_tasks: bool,
}

/// All overlay networks, the ingress network last.
pub fn all(tables: &Tables) -> Vec<Overlay<'_>> {
    let mut in_use: HashSet<(&str, &str)> = HashSet::new();
    for task in tables.all::<Task>().filter(|task| is_running(task) && is_wanted(task)) {
        in_use.extend(task.networks.iter().map(|one| (network_id(one), task.node_id.as_str())));
    }
    let mut attached: HashMap<&str, Vec<Member<'_>>> = HashMap::new();
    for node in tables.all::<Node>().map(|node| &**node).filter(|node| is_ready_engine(node)) {
        for attachment in &node.attachments {
            let mut addresses = attachment.addresses.iter();
            let address = addresses.find_map(|cidr| cidr.split('/').next()?.parse().ok());
            let Some(address) = address else { continue };
            let id = network_id(attachment);
            let has_tasks = in_use.contains(&(id, node.id.as_str()));
            attached.entry(id).or_default().push(Member { node, address, has_tasks });
        }
    }
    let mut overlays = Vec::new();
    for network in tables.all::<Network>().map(|network| &**network) {
        if network.driver_state.as_ref().is_some_and(|driver| driver.name == "overlay") {
            let mut members = attached.remove(network.id.as_str()).unwrap_or_default();
            members.retain(|member| member.has_tasks || is_ingress(network));
            members.sort_by(|one, other| one.node.id.cmp(&other.node.id));
            overlays.push(Overlay { network, members });
        }
    }
    overlays.sort_by_key(|overlay| (is_ingress(overlay.network), overlay.name()));
    overlays
}

impl<'t> Overlay<'t> {
    /// Returns the name of the network.
    pub fn name(&self) -> &'t str {
        let annotations = self.network.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
        annotations.map_or("", |annotations| annotations.name.as_str())
    }

    /// Whether its traffic is sent through IPsec.
    pub fn is_encrypted(&self) -> bool {
        self.option(ENCRYPTED_OPTION).is_some()
    }

    /// Returns the MTU that the network needs between the machines.
    pub fn mtu(&self) -> u32 {
        let set = self.option(MTU_OPTION).and_then(|text| text.parse::<u32>().ok());
        set.filter(|mtu| *mtu > 0).unwrap_or(DEFAULT_MTU)
    }

    /// Returns the bytes that engines subtract from the MTU for their VXLAN and IPsec headers. If
    /// the members differ, it is the most: an engine also accepts no larger packets than it sends.
    pub fn header_bytes(&self) -> u32 {
        let has_ipv6 = self.members.iter().any(|member| subtracts_ipv6_header(member.node));
        VXLAN_HEADER_BYTES
            + if has_ipv6 { IPV6_EXTRA_BYTES } else { 0 }
            + if self.is_encrypted() { IPSEC_HEADER_BYTES } else { 0 }
    }

    /// Returns the MTU inside the network's containers. IPsec pads packets to a multiple of four.
    pub fn packet_bytes(&self) -> u32 {
        let bytes = self.mtu().saturating_sub(self.header_bytes());
        if self.is_encrypted() { bytes - bytes % 4 } else { bytes }
    }

    /// Networks with the same value send the same packets, so one probe tests them all.
    pub fn packet_format(&self) -> (bool, u32) {
        (self.is_encrypted(), self.mtu())
    }

    /// Finds the member of the network that has this node ID.
    pub fn member(&self, node_id: &str) -> Option<&Member<'t>> {
        let found = self.members.binary_search_by(|member| member.node.id.as_str().cmp(node_id));
        self.members.get(found.ok()?)
    }

    /// Whether a task runs in it.
    pub fn has_tasks(&self) -> bool {
        self.members.iter().any(|member| member.has_tasks)
    }

    fn option(&self, name: &str) -> Option<&'t String> {
        self.network.driver_state.as_ref()?.options.get(name)
    }
}

fn network_id(attachment: &NetworkAttachment) -> &str {
    attachment.network.as_ref().map_or("", |network| network.id.as_str())
}

fn subtracts_ipv6_header(node: &Node) -> bool {
    let address = node.status.as_ref().and_then(|status| status.addr.parse::<IpAddr>().ok());
    address.is_some_and(|address| address.to_canonical().is_ipv6())
        && engine_version(node).is_some_and(|version| version >= IPV6_AWARE_ENGINE)
}

fn is_ready_engine(node: &Node) -> bool {
    let description = node.description.as_ref();
    let platform = description.and_then(|description| description.platform.as_ref());
    node.is_ready()
        && !has_no_engine(description)
        && platform.is_none_or(|platform| platform.os != "windows")
}
