//! The addresses that automatic allocation skips, because services name them.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    net::IpAddr,
};

use skep_proto::ids::{NetworkId, ServiceId};

/// The reservations of all services. Several services can reserve one address.
#[derive(Debug, Default)]
pub(super) struct Reservations {
    by_service: BTreeMap<ServiceId, BTreeSet<(NetworkId, IpAddr)>>,
    counts: BTreeMap<(NetworkId, IpAddr), usize>,
}

impl Reservations {
    /// Replaces the reservations of a service.
    pub fn set(&mut self, service: ServiceId, addresses: BTreeSet<(NetworkId, IpAddr)>) {
        for address in self.by_service.remove(&service).unwrap_or_default() {
            if let Entry::Occupied(mut count) = self.counts.entry(address) {
                *count.get_mut() -= 1;
                if *count.get() == 0 {
                    count.remove();
                }
            }
        }
        for address in &addresses {
            *self.counts.entry(*address).or_default() += 1;
        }
        if !addresses.is_empty() {
            self.by_service.insert(service, addresses);
        }
    }

    pub fn has(&self, network: NetworkId, address: IpAddr) -> bool {
        self.counts.contains_key(&(network, address))
    }
}
