//! Why an allocation is blocked, and which events unblock it.

use std::{collections::BTreeSet, net::IpAddr};

use ipnet::IpNet;
use skep_objects::names::replace_id;
use skep_proto::ids::{NetworkId, ServiceId};

use super::{
    ipam::{Family, IpamError},
    ports,
    vxlan::VxlanError,
};

/// Why an allocation is blocked. The text is shown in the status of tasks, so it says what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BlockReason {
    /// Another service holds a port that this one names.
    #[error("port {port} is already in use ({protocol}, by service {assignee})")]
    PortTaken {
        /// The port.
        port: u32,
        /// The protocol's name.
        protocol: &'static str,
        /// The protocol's number.
        protocol_number: i32,
        /// The service that uses it.
        assignee: ServiceId,
    },
    /// The dynamic port range is used up.
    #[error(
        "all ports from {min} to {max} are in use ({protocol}): name another, or publish fewer",
        min = ports::DYNAMIC_PORT_MIN,
        max = ports::DYNAMIC_PORT_MAX
    )]
    PortsExhausted {
        /// The protocol's name.
        protocol: &'static str,
    },
    /// The service publishes ports in ingress mode, and the ingress network was removed.
    #[error(
        "the service publishes ports in ingress mode, and the cluster has no ingress network: create one"
    )]
    NoIngressNetwork,
    /// The network is not there.
    #[error("network {target} does not exist: create it, or update the service")]
    NoSuchNetwork {
        /// The id in the spec.
        target: String,
    },
    /// The network driver is not supported.
    #[error(
        "network {network}: the driver {driver} is not supported; use overlay, bridge, host, \
         macvlan or ipvlan, or for a plugin with local scope 'docker network create --scope swarm'"
    )]
    UnknownDriver {
        /// The network's name.
        network: String,
        /// The driver in the spec.
        driver: String,
    },
    /// The IPAM driver is not supported.
    #[error(
        "network {network}: the IPAM driver {driver} is not one that these managers have; leave it out, or name default"
    )]
    UnknownIpam {
        /// The network's name.
        network: String,
        /// The driver in the spec.
        driver: String,
    },
    /// A part of the network's spec is not an address, a subnet or a number.
    #[error(
        "network {network}: {what} {text:?} cannot be read; create it again with one that can, or with none"
    )]
    Unreadable {
        /// The network's name.
        network: String,
        /// The name of the part of the spec that cannot be parsed.
        what: &'static str,
        /// The invalid text.
        text: String,
    },
    /// An attachment asks for something that is no address.
    #[error("network {network}: {text:?} is not an address; write it as 10.1.2.3 or leave it out")]
    NotAnAddress {
        /// The network's name.
        network: String,
        /// The invalid text.
        text: String,
    },
    /// No subnet or no address is available.
    #[error("{}", replace_id(&source.to_string(), source.network().as_str(), network))]
    Addresses {
        /// The network's name.
        network: String,
        /// The IPAM error.
        source: Box<IpamError>,
    },
    /// The subnet has no address for a task.
    #[error("network {network}: {subnet} has no address beside the gateway; choose a larger one")]
    NoRoom {
        /// The network's name.
        network: String,
        /// The subnet, or its range.
        subnet: IpNet,
    },
    /// No VXLAN id is available, or the requested one is in use.
    #[error("{}", replace_id(&source.to_string(), source.network().as_str(), network))]
    Vxlan {
        /// The network's name.
        network: String,
        /// The VXLAN error.
        source: VxlanError,
    },
    /// A required network is itself blocked.
    #[error("{reason}")]
    Network {
        /// The required network that is blocked.
        id: NetworkId,
        /// Why the network is blocked.
        reason: Box<BlockReason>,
    },
}

/// An event that makes a retry worthwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum WakeCondition {
    /// Some address of the network and family becomes free; each helps one.
    Address(NetworkId, Family),
    /// This very address becomes free.
    NamedAddress(NetworkId, IpAddr),
    /// The network is created or allocated.
    Network(NetworkId),
    /// Some network is removed, which frees address space and VXLAN ids.
    AnyNetworkRemoved,
    /// An ingress network exists.
    Ingress,
    /// The port of the protocol becomes free.
    Port(i32, u32),
    /// Some port becomes free.
    AnyPort,
    /// The service is allocated, or its spec changes.
    Service(ServiceId),
}

impl BlockReason {
    /// Returns the events that may each unblock the item. Empty if only a change of its spec can
    /// help.
    pub(super) fn wake_conditions(&self) -> Vec<WakeCondition> {
        let condition = match self {
            BlockReason::PortTaken { port, protocol_number, .. } => {
                WakeCondition::Port(*protocol_number, *port)
            }
            BlockReason::PortsExhausted { .. } => WakeCondition::AnyPort,
            BlockReason::NoIngressNetwork => WakeCondition::Ingress,
            BlockReason::NoSuchNetwork { target } => {
                return target.parse().map(WakeCondition::Network).into_iter().collect();
            }
            BlockReason::Network { id, .. } => WakeCondition::Network(*id),
            BlockReason::Addresses { source, .. } => return ipam_conditions(source),
            BlockReason::Vxlan { .. } => WakeCondition::AnyNetworkRemoved,
            BlockReason::UnknownDriver { .. }
            | BlockReason::UnknownIpam { .. }
            | BlockReason::Unreadable { .. }
            | BlockReason::NotAnAddress { .. }
            | BlockReason::NoRoom { .. } => return Vec::new(),
        };
        vec![condition]
    }
}

fn ipam_conditions(error: &IpamError) -> Vec<WakeCondition> {
    match error {
        IpamError::PoolExhausted { network, subnets, .. } => {
            let families: BTreeSet<Family> = subnets.iter().map(Family::of).collect();
            families.into_iter().map(|family| WakeCondition::Address(*network, family)).collect()
        }
        IpamError::AddressInUse { network, address, .. } => {
            vec![WakeCondition::NamedAddress(*network, *address)]
        }
        IpamError::DefaultPoolsExhausted { .. }
        | IpamError::NoSubnetOfSize { .. }
        | IpamError::Overlap { .. } => {
            vec![WakeCondition::AnyNetworkRemoved]
        }
        IpamError::UnknownNetwork { network } => vec![WakeCondition::Network(*network)],
        _ => Vec::new(),
    }
}
