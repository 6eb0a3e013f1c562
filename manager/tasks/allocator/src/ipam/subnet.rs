//! One subnet: its addresses and their owners.

use std::{collections::BTreeMap, net::IpAddr};

use ipnet::IpNet;
use skep_proto::ids::NetworkId;

use super::{
    Family, IpamError, Owner, Subnet, SubnetRequest, SubnetUsage,
    bits::{address, bounds, number, usable},
    serial::SerialNumbers,
};

/// A subnet of a network.
#[derive(Debug)]
pub(super) struct Addresses {
    pub(super) subnet: Subnet,
    /// The first and the last that can be held.
    usable: (u128, u128),
    serial: SerialNumbers,
    held: BTreeMap<u128, Owner>,
    /// The further owners of shared addresses, which are few.
    shared: Vec<(u128, Owner)>,
}

impl Addresses {
    /// Makes the subnet that was asked for out of `net`, with its gateway and its reserved
    /// addresses.
    pub fn new(
        network: NetworkId,
        net: IpNet,
        request: &SubnetRequest,
    ) -> Result<Addresses, IpamError> {
        let range = request.range.map(|range| range.trunc());
        if let Some(range) = range.filter(|range| !net.contains(range)) {
            return Err(IpamError::RangeOutside { network, range, subnet: net });
        }
        let too_small = |subnet| IpamError::TooSmall { network, subnet };
        let usable = usable(&net).ok_or_else(|| too_small(net))?;
        let (first, last) = range.as_ref().map_or(usable, bounds);
        let (first, last) = (first.max(usable.0), last.min(usable.1));
        if first > last {
            return Err(too_small(range.unwrap_or(net)));
        }
        // A placeholder until the gateway is allocated.
        let subnet = Subnet { net, range, gateway: net.network() };
        let serial = SerialNumbers::new(first, last);
        let mut addresses =
            Addresses { subnet, usable, serial, held: BTreeMap::new(), shared: Vec::new() };
        for reserved in request.reserved.iter().copied() {
            if !net.contains(&reserved) {
                return Err(IpamError::ReservedOutside { network, address: reserved, subnet: net });
            }
            if Some(reserved) != request.gateway {
                addresses.claim(network, Owner::Reserved, reserved)?;
            }
        }
        let gateway = match request.gateway {
            Some(gateway) if !net.contains(&gateway) => {
                return Err(IpamError::GatewayOutside { network, gateway, subnet: net });
            }
            Some(gateway) => addresses.claim(network, Owner::Gateway, gateway)?,
            None => addresses.assign(Owner::Gateway, |_| false).ok_or_else(|| too_small(net))?,
        };
        addresses.subnet.gateway = gateway.addr();
        if let Some(taken) = engine_load_balancer_address(&net, range.as_ref(), gateway.addr())
            && addresses.owner(taken).is_none()
        {
            addresses.claim(network, Owner::Engines, taken)?;
        }
        Ok(addresses)
    }

    /// Allocates the next free address that is not skipped to `owner`.
    pub fn assign(&mut self, owner: Owner, is_skipped: impl Fn(IpAddr) -> bool) -> Option<IpNet> {
        let mut skipped = Vec::new();
        let found = loop {
            match self.serial.assign() {
                Some(number) if is_skipped(address(self.family(), number)) => skipped.push(number),
                found => break found,
            }
        };
        for number in skipped {
            self.serial.release(number);
        }
        let number = found?;
        self.held.insert(number, owner);
        Some(self.with_prefix(address(self.family(), number)))
    }

    /// Allocates a given address of the subnet.
    pub fn claim(
        &mut self,
        network: NetworkId,
        owner: Owner,
        address: IpAddr,
    ) -> Result<IpNet, IpamError> {
        let number = number(address);
        if !(self.usable.0..=self.usable.1).contains(&number) {
            return Err(IpamError::NotForHosts { network, address, subnet: self.subnet.net });
        }
        match self.held.get(&number) {
            Some(assignee) if *assignee == owner => {}
            Some(assignee) => {
                return Err(IpamError::AddressInUse { network, address, assignee: *assignee });
            }
            None => {
                match owner {
                    Owner::Gateway | Owner::Reserved | Owner::Engines => self.serial.claim(number),
                    Owner::Service(_) | Owner::Task(_) | Owner::Node(_) => {
                        self.serial.restore(number)
                    }
                };
                self.held.insert(number, owner);
            }
        }
        Ok(self.with_prefix(address))
    }

    /// Adds a further owner to an allocated address.
    pub fn share(&mut self, owner: Owner, address: IpAddr) -> Option<IpNet> {
        let number = number(address);
        if *self.held.get(&number)? != owner && !self.shared.contains(&(number, owner)) {
            self.shared.push((number, owner));
        }
        Some(self.with_prefix(address))
    }

    /// Takes an address from `owner`. It is free afterwards, unless it has a further owner.
    pub fn release(&mut self, owner: Owner, address: IpAddr) -> bool {
        let number = number(address);
        if self.held.get(&number) != Some(&owner) {
            return self.shared.extract_if(.., |it| *it == (number, owner)).count() > 0;
        }
        if let Some((_, next)) = self.shared.extract_if(.., |it| it.0 == number).next() {
            self.held.insert(number, next);
            return true;
        }
        self.held.remove(&number);
        self.serial.release(number)
    }

    /// Returns the owner of the address, if it is allocated.
    pub fn owner(&self, address: IpAddr) -> Option<Owner> {
        self.held.get(&number(address)).copied()
    }

    /// Returns all allocated addresses with their owners, in order.
    pub fn held(&self) -> impl Iterator<Item = (IpAddr, Owner)> + '_ {
        self.held.iter().flat_map(move |(number, first)| {
            let further = self.shared.iter().filter(move |it| it.0 == *number).map(|it| it.1);
            let address = address(self.family(), *number);
            [*first].into_iter().chain(further).map(move |owner| (address, owner))
        })
    }

    /// Returns how many of the subnet's addresses are used and free.
    pub fn usage(&self) -> SubnetUsage {
        let (total, used) = (self.serial.total(), self.serial.count());
        let (first, last) = bounds(&self.subnet.net);
        let unusable = (self.usable.0 - first) + (last - self.usable.1);
        let taken = unusable + self.held.len() as u128;
        SubnetUsage { subnet: self.subnet, total, used, free: total - used, taken }
    }

    /// Returns the subnet's address family.
    pub fn family(&self) -> Family {
        Family::of(&self.subnet.net)
    }

    /// Returns the range for automatic allocation: the configured IP range, or else the whole
    /// subnet.
    pub fn pool(&self) -> IpNet {
        self.subnet.range.unwrap_or(self.subnet.net)
    }

    fn with_prefix(&self, address: IpAddr) -> IpNet {
        IpNet::new_assert(address, self.subnet.net.prefix_len())
    }
}

/// Returns the address that engines use for their load balancers in an IPv6 subnet. They take the
/// first free one, regardless of what the managers allocate. In IPv4 they use the address that the
/// managers allocated to the node.
pub fn engine_load_balancer_address(
    net: &IpNet,
    range: Option<&IpNet>,
    gateway: IpAddr,
) -> Option<IpAddr> {
    let (first, last) = usable(net)?;
    let first = range.map_or(first, |range| first.max(bounds(range).0));
    let number = if number(gateway) == first { first + 1 } else { first };
    (Family::of(net) == Family::V6 && number <= last).then(|| address(Family::V6, number))
}
