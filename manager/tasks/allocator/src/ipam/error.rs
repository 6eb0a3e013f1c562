//! Errors of address management. Operators see the texts in the status of tasks and in answers to
//! commands, so they say what to do. They name networks by id; callers that know the names replace
//! the ids.

use std::net::IpAddr;

use ipnet::IpNet;
use skep_proto::ids::NetworkId;

use super::{Family, Owner, list};

/// Why a subnet or an address cannot be allocated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IpamError {
    /// All addresses are in use.
    #[error(
        "network {network}: all {total} addresses of {} are in use; remove tasks or services from the network, or create \
         one with a larger subnet",
        list(subnets)
    )]
    PoolExhausted {
        /// The network.
        network: NetworkId,
        /// The number of addresses.
        total: u128,
        /// The exhausted subnets. A subnet that has an IP range is given as that range.
        subnets: Vec<IpNet>,
    },
    /// No block of the default pools is free.
    #[error(
        "network {network}: no /{prefix} block of the default address pools {} is free of other networks and of the \
         machines' routes; remove a network that is not needed, or name a subnet for this one",
        list(pools)
    )]
    DefaultPoolsExhausted {
        /// The network that asked.
        network: NetworkId,
        /// The prefix length of the blocks.
        prefix: u8,
        /// The default address pools.
        pools: Vec<IpNet>,
    },
    /// The default pools have no free subnet of the requested family and size.
    #[error(
        "network {network}: the default address pools {} have no free subnet like {size}; choose a smaller one, or name a subnet",
        list(pools)
    )]
    NoSubnetOfSize {
        /// The network that asked.
        network: NetworkId,
        /// The request, such as `0.0.0.0/26`.
        size: IpNet,
        /// The default address pools.
        pools: Vec<IpNet>,
    },
    /// The subnet is not the network's alone.
    #[error(
        "network {network}: subnet {subnet} overlaps {other} of network {assignee}; choose another subnet"
    )]
    Overlap {
        /// The network that asked.
        network: NetworkId,
        /// The subnet that it asked for.
        subnet: IpNet,
        /// The subnet that is there already.
        other: IpNet,
        /// The network that has it; may be the same one.
        assignee: NetworkId,
    },
    /// The address is held.
    #[error("network {network}: address {address} is in use by {assignee}; choose another")]
    AddressInUse {
        /// The network.
        network: NetworkId,
        /// The address.
        address: IpAddr,
        /// The owner that already holds the address.
        assignee: Owner,
    },
    /// The address is in none of the network's subnets.
    #[error(
        "network {network}: address {address} is not in its subnets; choose one in {}",
        list(subnets)
    )]
    OutsideSubnets {
        /// The network.
        network: NetworkId,
        /// The address.
        address: IpAddr,
        /// The network's subnets.
        subnets: Vec<IpNet>,
    },
    /// The address is that of the subnet itself.
    #[error(
        "network {network}: {address} is the network or broadcast address of {subnet}; choose another"
    )]
    NotForHosts {
        /// The network.
        network: NetworkId,
        /// The address.
        address: IpAddr,
        /// The subnet.
        subnet: IpNet,
    },
    /// The gateway lies elsewhere.
    #[error(
        "network {network}: gateway {gateway} is not in subnet {subnet}; choose one that is, or leave it out"
    )]
    GatewayOutside {
        /// The network that asked.
        network: NetworkId,
        /// The gateway.
        gateway: IpAddr,
        /// The requested subnet.
        subnet: IpNet,
    },
    /// The range lies elsewhere.
    #[error(
        "network {network}: range {range} is not in subnet {subnet}; choose one that is, or leave it out"
    )]
    RangeOutside {
        /// The network that asked.
        network: NetworkId,
        /// The requested IP range.
        range: IpNet,
        /// The requested subnet.
        subnet: IpNet,
    },
    /// A reserved address lies elsewhere.
    #[error(
        "network {network}: reserved address {address} is not in subnet {subnet}; leave it out"
    )]
    ReservedOutside {
        /// The network that asked.
        network: NetworkId,
        /// The address.
        address: IpAddr,
        /// The subnet.
        subnet: IpNet,
    },
    /// The subnet has no usable address.
    #[error("network {network}: {subnet} has no address that can be used; choose a larger one")]
    TooSmall {
        /// The network that asked.
        network: NetworkId,
        /// The subnet, or the range.
        subnet: IpNet,
    },
    /// The network has no subnet of the family.
    #[error("network {network} has no {family} subnet; create a network with one")]
    NoSuchFamily {
        /// The network.
        network: NetworkId,
        /// The family that was asked for.
        family: Family,
    },
    /// The network has no subnets here.
    #[error("network {network} is not known here, or has no subnets yet")]
    UnknownNetwork {
        /// The network.
        network: NetworkId,
    },
    /// The network has its subnets.
    #[error("network {network} has its subnets already; remove it first to change them")]
    HasSubnets {
        /// The network.
        network: NetworkId,
    },
}

impl IpamError {
    /// Returns the network that the error concerns.
    pub fn network(&self) -> &NetworkId {
        match self {
            IpamError::PoolExhausted { network, .. }
            | IpamError::DefaultPoolsExhausted { network, .. }
            | IpamError::NoSubnetOfSize { network, .. }
            | IpamError::Overlap { network, .. }
            | IpamError::AddressInUse { network, .. }
            | IpamError::OutsideSubnets { network, .. }
            | IpamError::NotForHosts { network, .. }
            | IpamError::GatewayOutside { network, .. }
            | IpamError::RangeOutside { network, .. }
            | IpamError::ReservedOutside { network, .. }
            | IpamError::TooSmall { network, .. }
            | IpamError::NoSuchFamily { network, .. }
            | IpamError::UnknownNetwork { network }
            | IpamError::HasSubnets { network } => network,
        }
    }
}

/// Why default address pools are invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PoolsError {
    /// The list is empty.
    #[error("no default address pool is given; name one, such as 10.0.0.0/8")]
    Empty,
    /// The text is not a subnet.
    #[error("default address pool {text:?} is not a subnet; write it as 10.0.0.0/8")]
    Invalid {
        /// The text that cannot be parsed as a subnet.
        text: String,
    },
    /// Blocks of this size have no use or do not exist.
    #[error(
        "default address pool {pool}: subnets of /{prefix} are too small; choose a subnet size of at most {max}"
    )]
    BlocksTooSmall {
        /// The pool.
        pool: IpNet,
        /// The size that was asked for.
        prefix: u32,
        /// The largest number for that family.
        max: u8,
    },
    /// A pool must hold a whole block.
    #[error(
        "default address pool {pool} is smaller than one /{prefix} subnet; choose a larger pool, or a larger number for \
         the subnet size"
    )]
    PoolTooSmall {
        /// The pool.
        pool: IpNet,
        /// The prefix length of the blocks.
        prefix: u8,
    },
    /// Two pools overlap.
    #[error("default address pools {one} and {other} overlap; leave one out")]
    Overlap {
        /// The first of the overlapping pools.
        one: IpNet,
        /// The second of the overlapping pools.
        other: IpNet,
    },
}
