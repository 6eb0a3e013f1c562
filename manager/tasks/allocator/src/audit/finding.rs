//! Findings of an audit, with what to do.

use std::net::IpAddr;

use ipnet::IpNet;
use skep_proto::ids::{NetworkId, NodeId, ServiceId, TaskId};

use crate::ipam::Owner;

/// Something that does not agree. The texts name objects by id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Finding {
    /// Two hold one address.
    #[error(
        "network {network}: address {address} is held by {one} and by {other}; {}",
        renew(other)
    )]
    AddressTwice {
        /// The network.
        network: NetworkId,
        /// The address.
        address: IpAddr,
        /// The first of the two owners of the address.
        one: Owner,
        /// The second owner.
        other: Owner,
    },
    /// The address is in none of the network's subnets, so it is unreachable.
    #[error(
        "network {network}: {assignee} holds address {address}, which is in none of its subnets; {}",
        renew(assignee)
    )]
    AddressOutside {
        /// The network.
        network: NetworkId,
        /// The address.
        address: IpAddr,
        /// The owner of the address.
        assignee: Owner,
    },
    /// Something is no address, subnet or number.
    #[error("network {network}: {assignee} has {text:?}, which is not {what}; {}", renew(assignee))]
    Unreadable {
        /// The network.
        network: NetworkId,
        /// The object that has the unreadable text.
        assignee: Owner,
        /// The expected kind of text.
        what: &'static str,
        /// The text that cannot be parsed.
        text: String,
    },
    /// Two networks, or one twice, have the same addresses.
    #[error(
        "subnet {one_net} of network {one} overlaps {other_net} of network {other}; remove one of the networks"
    )]
    SubnetsOverlap {
        /// The network that has `one_net`.
        one: NetworkId,
        /// The first of the overlapping subnets.
        one_net: IpNet,
        /// A network; may be the same.
        other: NetworkId,
        /// The second of the overlapping subnets, which belongs to `other`.
        other_net: IpNet,
    },
    /// Two subnets share a VXLAN id, so nodes cannot separate their traffic.
    #[error("networks {one} and {other} both have VXLAN id {vxlan_id}; remove one of the networks")]
    VxlanIdTwice {
        /// The VXLAN ID that is used twice.
        vxlan_id: u32,
        /// The first network that uses the ID.
        one: NetworkId,
        /// A network; may be the same.
        other: NetworkId,
    },
    /// Two services publish one port on every node.
    #[error(
        "services {one} and {other} both publish port {port}/{protocol}; update one of them to another port"
    )]
    PortTwice {
        /// The port.
        port: u32,
        /// The protocol's name.
        protocol: &'static str,
        /// The first service that publishes the port.
        one: ServiceId,
        /// A service; may be the same.
        other: ServiceId,
    },
    /// An object is attached to a removed network.
    #[error("{assignee} is attached to network {network}, which is gone; {}", renew(assignee))]
    NetworkGone {
        /// The network that was removed.
        network: NetworkId,
        /// The object that is still attached to it.
        assignee: Owner,
    },
    /// A task was let through to the scheduler without an address.
    #[error("network {network}: task {task} has no address; {}", renew(&Owner::Task(*task)))]
    TaskLacksAddress {
        /// The network.
        network: NetworkId,
        /// The task.
        task: TaskId,
    },
    /// A service has no virtual address where it should have one.
    #[error(
        "network {network}: service {service} has no virtual address; if that stays so, look at the network's usage and \
         the leader's log"
    )]
    ServiceLacksAddress {
        /// The network.
        network: NetworkId,
        /// The service.
        service: ServiceId,
    },
    /// A service has a virtual address that it should not have.
    #[error(
        "network {network}: service {service} has a virtual address that its spec does not ask for; if that stays so, \
         look at the leader's log"
    )]
    ServiceNeedsNoAddress {
        /// The network.
        network: NetworkId,
        /// The service.
        service: ServiceId,
    },
    /// A node has no load balancer in a network of its tasks, or in the ingress network. It starts
    /// no task of the network.
    #[error(
        "network {network}: node {node} has no address for its load balancer; if that stays so, look at the network's \
         usage and the leader's log"
    )]
    NodeLacksAddress {
        /// The network.
        network: NetworkId,
        /// The node.
        node: NodeId,
    },
    /// A node has a load balancer in a network that none of its tasks uses.
    #[error(
        "network {network}: node {node} has an address and no task in the network; if that stays so, look at the \
         leader's log"
    )]
    NodeNeedsNoAddress {
        /// The network.
        network: NetworkId,
        /// The node.
        node: NodeId,
    },
    /// The cache has an address that no object has.
    #[error(
        "network {network}: the leader holds address {address} for {assignee}, which has it no more; a new leader frees it"
    )]
    AddressLeaked {
        /// The network.
        network: NetworkId,
        /// The address.
        address: IpAddr,
        /// The owner in the cache.
        assignee: Owner,
    },
    /// An object has an address that the cache considers free, so it may be allocated again.
    #[error(
        "network {network}: {assignee} has address {address}, which the leader takes for {}; a new leader sets it right",
        by_another(known)
    )]
    AddressForgotten {
        /// The network.
        network: NetworkId,
        /// The address.
        address: IpAddr,
        /// The object that has the address in the store.
        assignee: Owner,
        /// The owner in the cache, if any.
        known: Option<Owner>,
    },
    /// The cache has a VXLAN id that no network has.
    #[error(
        "the leader holds VXLAN id {vxlan_id} for network {network}, which has it no more; a new leader frees it"
    )]
    VxlanIdLeaked {
        /// The VXLAN ID that only the cache has.
        vxlan_id: u32,
        /// The network in the cache.
        network: NetworkId,
    },
    /// A network has a VXLAN id that the cache considers free.
    #[error(
        "network {network} has VXLAN id {vxlan_id}, which the leader does not know; a new leader sets it right"
    )]
    VxlanIdForgotten {
        /// The VXLAN ID that the cache lacks.
        vxlan_id: u32,
        /// The network that has it.
        network: NetworkId,
    },
}

impl Finding {
    /// A stable identifier of the kind of finding.
    pub fn kind(&self) -> &'static str {
        match self {
            Finding::AddressTwice { .. } => "duplicate-address",
            Finding::AddressOutside { .. } => "address-outside-subnets",
            Finding::Unreadable { .. } => "unreadable",
            Finding::SubnetsOverlap { .. } => "overlapping-subnets",
            Finding::VxlanIdTwice { .. } => "duplicate-vxlan-id",
            Finding::PortTwice { .. } => "duplicate-port",
            Finding::NetworkGone { .. } => "network-gone",
            Finding::TaskLacksAddress { .. } => "task-without-address",
            Finding::ServiceLacksAddress { .. } => "service-without-address",
            Finding::ServiceNeedsNoAddress { .. } => "service-with-unneeded-address",
            Finding::NodeLacksAddress { .. } => "node-without-address",
            Finding::NodeNeedsNoAddress { .. } => "node-with-unneeded-address",
            Finding::AddressLeaked { .. } => "leaked-address",
            Finding::AddressForgotten { .. } => "forgotten-address",
            Finding::VxlanIdLeaked { .. } => "leaked-vxlan-id",
            Finding::VxlanIdForgotten { .. } => "forgotten-vxlan-id",
        }
    }

    /// Whether this may be a change in progress, because the allocator follows other writers with a
    /// short delay. Such a finding matters only if it persists.
    pub fn may_pass(&self) -> bool {
        matches!(
            self,
            Finding::ServiceLacksAddress { .. }
                | Finding::ServiceNeedsNoAddress { .. }
                | Finding::NodeLacksAddress { .. }
                | Finding::NodeNeedsNoAddress { .. }
                | Finding::NetworkGone { assignee: Owner::Service(_) | Owner::Node(_), .. }
        )
    }

    /// Returns the IDs of the objects that the finding concerns.
    pub fn object_ids(&self) -> Vec<String> {
        let texts = |ids: &[&dyn ToString]| ids.iter().map(|id| id.to_string()).collect();
        match self {
            Finding::AddressTwice { network, one, other, .. } => {
                [Some(network.to_string()), id_of(one), id_of(other)]
                    .into_iter()
                    .flatten()
                    .collect()
            }
            Finding::AddressOutside { network, assignee, .. }
            | Finding::Unreadable { network, assignee, .. }
            | Finding::NetworkGone { network, assignee }
            | Finding::AddressLeaked { network, assignee, .. }
            | Finding::AddressForgotten { network, assignee, .. } => {
                [Some(network.to_string()), id_of(assignee)].into_iter().flatten().collect()
            }
            Finding::SubnetsOverlap { one, other, .. }
            | Finding::VxlanIdTwice { one, other, .. } => texts(&[one, other]),
            Finding::PortTwice { one, other, .. } => texts(&[one, other]),
            Finding::TaskLacksAddress { network, task } => texts(&[network, task]),
            Finding::ServiceLacksAddress { network, service }
            | Finding::ServiceNeedsNoAddress { network, service } => texts(&[network, service]),
            Finding::NodeLacksAddress { network, node }
            | Finding::NodeNeedsNoAddress { network, node } => texts(&[network, node]),
            Finding::VxlanIdLeaked { network, .. } | Finding::VxlanIdForgotten { network, .. } => {
                texts(&[network])
            }
        }
    }
}

fn id_of(owner: &Owner) -> Option<String> {
    match owner {
        Owner::Gateway | Owner::Reserved | Owner::Engines => None,
        Owner::Service(id) => Some(id.to_string()),
        Owner::Task(id) => Some(id.to_string()),
        Owner::Node(id) => Some(id.to_string()),
    }
}

/// Returns advice on how to give the owner of an address a new one.
fn renew(owner: &Owner) -> &'static str {
    match owner {
        Owner::Gateway | Owner::Reserved | Owner::Engines => {
            "remove the network and create it again"
        }
        Owner::Service(_) => "take the service off the network and put it on again",
        Owner::Task(_) => "force an update of its service, which makes new tasks",
        Owner::Node(_) => "drain the node until it has no task in the network",
    }
}

fn by_another(known: &Option<Owner>) -> String {
    known.as_ref().map_or_else(|| "free".to_owned(), |owner| format!("that of {owner}"))
}
