//! What the [fixed addresses](skep_objects::network::fixed_addresses) of services mean for
//! allocation.

use std::{collections::BTreeSet, net::IpAddr};

use skep_objects::network::fixed_addresses;
use skep_proto::{
    ids::{NetworkId, ServiceId},
    swarmkit::{Service, Task},
};
use skep_store::{By, Tables};

use super::ipam::Owner;

/// Returns the addresses that a service reserves. A rollback needs those of its previous spec.
pub(super) fn reserved(service: &Service) -> BTreeSet<(NetworkId, IpAddr)> {
    let current = service.spec.iter().flat_map(fixed_addresses::reserved);
    let previous = service.previous_spec.iter().flat_map(fixed_addresses::of);
    let all = current.chain(previous);
    all.filter_map(|(network, address)| Some((network.parse().ok()?, address))).collect()
}

/// Returns the service that has this fixed address.
pub(super) fn service_with(
    tables: &Tables,
    network: NetworkId,
    address: IpAddr,
) -> Option<ServiceId> {
    let mut services = tables.find::<Service>(By::ReferencedNetwork(network));
    let found = services.find(|service| {
        let mut all = service.spec.iter().flat_map(fixed_addresses::of);
        all.any(|fixed| fixed == (network.as_str(), address))
    });
    found?.id.parse().ok()
}

/// Whether the task may have an address together with its present owner.
pub(super) fn may_share(tables: &Tables, task: &Task, owner: Owner) -> bool {
    let Owner::Task(id) = owner else { return false };
    id.as_str() != task.id
        && tables.get::<Task>(&id).is_some_and(|other| fixed_addresses::may_share(task, other))
}
