//! Address management (IPAM): the subnets of each network, and the owner of each address. Pure: no
//! store and no clock. The caller keeps it in sync with the stored objects.
//!
//! Addresses are allocated sequentially, as in SwarmKit: the next free one after the last, so that
//! a freed address is reused as late as possible, while others may still remember its owner. Each
//! step takes one or two look-ups in an ordered map, whether a subnet is empty, full or fragmented.
//! Memory grows with the addresses in use, not with the size of the subnet (see `range_set.rs`).

mod bits;
mod error;
mod pools;
mod range_set;
mod reservations;
mod routes;
pub(super) mod serial;
mod subnet;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::IpAddr,
};

use ipnet::IpNet;
use skep_proto::ids::{NetworkId, NodeId, ServiceId, TaskId};

pub use self::{
    bits::Family,
    error::{IpamError, PoolsError},
    pools::DefaultPools,
    routes::Routes,
    subnet::engine_load_balancer_address,
};
use self::{pools::AddressSpace, reservations::Reservations, subnet::Addresses};

/// The owner of an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Owner {
    /// The subnet's gateway.
    Gateway,
    /// Excluded by the network's spec.
    Reserved,
    /// The engines, each for its load balancer.
    Engines,
    /// A service, as its virtual address.
    Service(ServiceId),
    /// A task.
    Task(TaskId),
    /// A node, for its load balancer in the network.
    Node(NodeId),
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Owner::Gateway => f.write_str("the gateway"),
            Owner::Reserved => f.write_str("a reservation of the network's spec"),
            Owner::Engines => f.write_str("the engines' load balancers"),
            Owner::Service(id) => write!(f, "service {id}"),
            Owner::Task(id) => write!(f, "task {id}"),
            Owner::Node(id) => write!(f, "node {id}"),
        }
    }
}

/// The requested subnet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SubnetRequest {
    /// The subnet; a free block of the default pools without it.
    pub subnet: Option<IpNet>,
    /// The part of the subnet for automatic allocation; default: all of it. Requested addresses may
    /// lie outside.
    pub range: Option<IpNet>,
    /// The gateway; the first free address without it.
    pub gateway: Option<IpAddr>,
    /// Addresses that are not allocated.
    pub reserved: Vec<IpAddr>,
}

/// The allocated subnet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subnet {
    /// The subnet's address and prefix length.
    pub net: IpNet,
    /// The part for automatic allocation, if it is not all.
    pub range: Option<IpNet>,
    /// The address of its gateway.
    pub gateway: IpAddr,
}

/// How full a subnet is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SubnetUsage {
    /// The subnet.
    pub subnet: Subnet,
    /// The number of addresses in the range, or in the subnet if it has none.
    pub total: u128,
    /// The number of allocatable addresses that are in use, including the gateway and reservations.
    pub used: u128,
    /// The number of free addresses.
    pub free: u128,
    /// The number of unavailable addresses in the whole subnet: all that are held, also outside the
    /// range, and the subnet's own.
    pub taken: u128,
}

/// The addresses of all networks.
#[derive(Debug)]
pub struct Ipam {
    space: AddressSpace,
    networks: BTreeMap<NetworkId, Vec<Addresses>>,
    withheld: BTreeSet<IpAddr>,
    reservations: Reservations,
}

impl Ipam {
    /// Creates an allocator without networks. `pools` are for networks that name no subnet.
    pub fn new(pools: DefaultPools) -> Ipam {
        Ipam {
            space: AddressSpace::new(pools),
            networks: BTreeMap::new(),
            withheld: BTreeSet::new(),
            reservations: Reservations::default(),
        }
    }

    /// Sets the destinations of the machines' routes, which chosen subnets avoid.
    pub fn avoid(&mut self, destinations: impl IntoIterator<Item = IpNet>) {
        self.space.routes = Routes::new(&self.space.pools, destinations);
    }

    /// Sets the addresses that [`assign`](Self::assign) skips, also while they are free.
    pub fn withhold(&mut self, addresses: BTreeSet<IpAddr>) {
        self.withheld = addresses;
    }

    /// Sets the addresses that [`assign`](Self::assign) skips for the sake of a service.
    pub fn reserve(&mut self, service: ServiceId, addresses: BTreeSet<(NetworkId, IpAddr)>) {
        self.reservations.set(service, addresses);
    }

    /// Allocates the requested subnets. A request without a subnet, or no request, gets the next
    /// free block of the default pools. No two subnets overlap, whatever their networks. To restore
    /// a network, request what it has. On an error nothing changes.
    pub fn add_network(
        &mut self,
        network: NetworkId,
        requests: &[SubnetRequest],
    ) -> Result<Vec<Subnet>, IpamError> {
        if self.networks.contains_key(&network) {
            return Err(IpamError::HasSubnets { network });
        }
        let any = [SubnetRequest::default()];
        let requests = if requests.is_empty() { &any } else { requests };
        let mut inserted = Vec::new();
        let made = self.subnets_for(network, requests, &mut inserted);
        match made {
            Ok(made) => {
                let subnets = made.iter().map(|addresses| addresses.subnet).collect();
                self.networks.insert(network, made);
                Ok(subnets)
            }
            Err(error) => {
                inserted.iter().for_each(|net| self.space.remove(net));
                Err(error)
            }
        }
    }

    /// Replaces each subnet that gives only a size, such as `0.0.0.0/26`, by a free one of the
    /// default pools.
    pub fn choose_subnets(
        &self,
        network: NetworkId,
        requests: &mut [SubnetRequest],
    ) -> Result<(), IpamError> {
        let subnets = requests.iter_mut().filter_map(|request| request.subnet.as_mut());
        let (sizes, named): (Vec<_>, Vec<_>) = subnets.partition(|net| net.addr().is_unspecified());
        let mut own: Vec<IpNet> = named.into_iter().map(|net| net.trunc()).collect();
        for size in sizes {
            *size = self.space.find_like(size, &own).ok_or_else(|| IpamError::NoSubnetOfSize {
                network,
                size: *size,
                pools: self.space.pools.pools().to_vec(),
            })?;
            own.push(*size);
        }
        Ok(())
    }

    /// Removes a network and all its addresses. Does nothing if it is unknown.
    pub fn remove_network(&mut self, network: &NetworkId) {
        for addresses in self.networks.remove(network).unwrap_or_default() {
            self.space.remove(&addresses.subnet.net);
        }
    }

    /// Allocates the next free address for `owner`: of the given family, or of the first subnet
    /// with a free address. The result has the prefix length of its subnet, `10.0.1.5/24`.
    pub fn assign(
        &mut self,
        network: &NetworkId,
        owner: Owner,
        family: Option<Family>,
    ) -> Result<IpNet, IpamError> {
        let wanted = |addresses: &Addresses| family.is_none_or(|f| f == addresses.family());
        let subnets = known_mut(&mut self.networks, network)?;
        let mut found = subnets.iter_mut().filter(|addresses| wanted(addresses));
        let is_skipped =
            |address| self.withheld.contains(&address) || self.reservations.has(*network, address);
        if let Some(address) = found.find_map(|addresses| addresses.assign(owner, is_skipped)) {
            return Ok(address);
        }
        let full: Vec<&Addresses> = subnets.iter().filter(|a| wanted(a)).collect();
        match family {
            Some(family) if full.is_empty() => {
                Err(IpamError::NoSuchFamily { network: *network, family })
            }
            _ => Err(IpamError::PoolExhausted {
                network: *network,
                total: full.iter().fold(0, |sum, a| sum.saturating_add(a.usage().total)),
                subnets: full.iter().map(|addresses| addresses.pool()).collect(),
            }),
        }
    }

    /// Allocates one address of each family of the network, in the order of its subnets. On an
    /// error only the search position changes.
    pub fn assign_each(
        &mut self,
        network: &NetworkId,
        owner: Owner,
    ) -> Result<Vec<IpNet>, IpamError> {
        let mut families: Vec<Family> = Vec::new();
        for addresses in known(&self.networks, network)? {
            if !families.contains(&addresses.family()) {
                families.push(addresses.family());
            }
        }
        let mut assigned = Vec::with_capacity(families.len());
        for family in families {
            match self.assign(network, owner, Some(family)) {
                Ok(address) => assigned.push(address),
                Err(error) => {
                    for address in assigned {
                        self.release(network, owner, address.addr());
                    }
                    return Err(error);
                }
            }
        }
        Ok(assigned)
    }

    /// Allocates this address for `owner`, inside the range or not. Succeeds if the owner has it
    /// already.
    pub fn claim(
        &mut self,
        network: &NetworkId,
        owner: Owner,
        address: IpAddr,
    ) -> Result<IpNet, IpamError> {
        let subnets = known_mut(&mut self.networks, network)?;
        match subnets.iter_mut().find(|addresses| addresses.subnet.net.contains(&address)) {
            Some(addresses) => addresses.claim(*network, owner, address),
            None => Err(IpamError::OutsideSubnets {
                network: *network,
                address,
                subnets: subnets.iter().map(|addresses| addresses.subnet.net).collect(),
            }),
        }
    }

    /// Adds a further owner to an allocated address, which stays allocated until all its owners
    /// have released it. Returns `None` if the address is free.
    pub fn share(&mut self, network: &NetworkId, owner: Owner, address: IpAddr) -> Option<IpNet> {
        let mut subnets = self.networks.get_mut(network)?.iter_mut();
        subnets.find(|addresses| addresses.subnet.net.contains(&address))?.share(owner, address)
    }

    /// Releases an address, if `owner` has it. Returns whether it did.
    pub fn release(&mut self, network: &NetworkId, owner: Owner, address: IpAddr) -> bool {
        let subnets = self.networks.get_mut(network).into_iter().flatten();
        subnets
            .filter(|addresses| addresses.subnet.net.contains(&address))
            .any(|addresses| addresses.release(owner, address))
    }

    /// Returns the owner of an address in a network.
    pub fn owner(&self, network: &NetworkId, address: IpAddr) -> Option<Owner> {
        let subnets = self.networks.get(network)?;
        subnets.iter().find(|a| a.subnet.net.contains(&address))?.owner(address)
    }

    /// Returns the subnets of a network, or nothing if the network is unknown.
    pub fn subnets(&self, network: &NetworkId) -> impl Iterator<Item = Subnet> + '_ {
        self.networks.get(network).into_iter().flatten().map(|addresses| addresses.subnet)
    }

    /// Returns the usage of a network's subnets, or nothing if the network is unknown.
    pub fn usage(&self, network: &NetworkId) -> Vec<SubnetUsage> {
        self.networks.get(network).into_iter().flatten().map(Addresses::usage).collect()
    }

    /// Returns the IDs of the networks that have subnets.
    pub fn networks(&self) -> impl Iterator<Item = NetworkId> + '_ {
        self.networks.keys().copied()
    }

    /// Returns all allocated addresses of a network, including gateways and reservations, ordered
    /// by subnet and address. A shared address appears once for each owner.
    pub fn held(&self, network: &NetworkId) -> impl Iterator<Item = (IpAddr, Owner)> + '_ {
        self.networks.get(network).into_iter().flatten().flat_map(Addresses::held)
    }

    /// Allocates the subnets, in the order of the requests. `inserted` receives those that were
    /// reserved, also on an error.
    fn subnets_for(
        &mut self,
        network: NetworkId,
        requests: &[SubnetRequest],
        inserted: &mut Vec<IpNet>,
    ) -> Result<Vec<Addresses>, IpamError> {
        // Named subnets come first, so that blocks of the pools avoid them.
        for subnet in requests.iter().filter_map(|request| request.subnet) {
            let subnet = subnet.trunc();
            self.space.insert(subnet, network).map_err(|(other, assignee)| IpamError::Overlap {
                network,
                subnet,
                other,
                assignee,
            })?;
            inserted.push(subnet);
        }
        let mut made = Vec::with_capacity(requests.len());
        for request in requests {
            let net = match request.subnet {
                Some(subnet) => subnet.trunc(),
                None => {
                    let block = self.space.assign_block(network).ok_or_else(|| {
                        IpamError::DefaultPoolsExhausted {
                            network,
                            prefix: self.space.pools.subnet_prefix(),
                            pools: self.space.pools.pools().to_vec(),
                        }
                    })?;
                    inserted.push(block);
                    block
                }
            };
            made.push(Addresses::new(network, net, request)?);
        }
        Ok(made)
    }
}

fn known<'a>(
    networks: &'a BTreeMap<NetworkId, Vec<Addresses>>,
    network: &NetworkId,
) -> Result<&'a Vec<Addresses>, IpamError> {
    networks.get(network).ok_or(IpamError::UnknownNetwork { network: *network })
}

fn known_mut<'a>(
    networks: &'a mut BTreeMap<NetworkId, Vec<Addresses>>,
    network: &NetworkId,
) -> Result<&'a mut Vec<Addresses>, IpamError> {
    networks.get_mut(network).ok_or(IpamError::UnknownNetwork { network: *network })
}

/// Subnets in a text: "10.0.1.0/24, 10.0.2.0/24".
fn list(subnets: &[IpNet]) -> String {
    subnets.iter().map(IpNet::to_string).collect::<Vec<_>>().join(", ")
}
