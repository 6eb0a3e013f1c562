//! The routes and the MTU of each machine, which its `skepd` sends with its pair.
//!
//! A record that cannot be read counts as absent, as for a machine without `skepd`.

use ipnet::IpNet;
use skep_objects::{
    cluster,
    network::{overlay::DEFAULT_MTU, subnets},
};
use skep_proto::{
    skep::{MachineRoutes, machine_routes::Route},
    swarmkit::{Network, Node},
};
use skep_store::{StoreError, Tables, Tx};

use crate::{Typed, remove, repair};

/// The most routes of one machine. A machine with more reports the widest ones.
pub const ROUTES_MAX: usize = 1000;

impl Typed for MachineRoutes {
    const KIND: &'static str = "skep.machine-routes";
    const MESSAGE: &'static str = "skep.v1.MachineRoutes";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.node_id.clone()]
    }
}

/// A subnet of the swarm that has addresses in common with a route of a machine.
#[derive(Debug)]
pub struct Overlap<'t> {
    /// The network that has the subnet.
    pub network: &'t Network,
    /// Containers on that network cannot reach these addresses on the route.
    pub subnet: IpNet,
    /// The ID of the machine's engine.
    pub node_id: String,
    /// The widest of the machine's routes that overlap the subnet.
    pub route: Route,
    /// Whether somebody has chosen the subnet or its pool within that route.
    pub is_deliberate: bool,
}

/// Returns the record of an engine.
pub fn get(tables: &Tables, node_id: &str) -> Option<MachineRoutes> {
    crate::get_readable(tables, &[node_id])
}

/// Returns the records of the swarm's machines. An earlier release leaves that of a removed node.
pub fn all(tables: &Tables) -> impl Iterator<Item = MachineRoutes> {
    let records = crate::list_readable::<MachineRoutes>(tables, &[]);
    records.filter(|record| tables.get_text::<Node>(&record.node_id).is_some())
}

/// Stores a record if it differs, unless a newer version has written one for the node.
pub fn set(tx: &mut Tx, record: &MachineRoutes) -> Result<(), StoreError> {
    if get(tx, &record.node_id).as_ref() == Some(record) {
        return Ok(());
    }
    repair(tx, record).map_or(Ok(()), |write| write.apply(tx))
}

/// Removes the record of a node.
pub fn forget(tx: &mut Tx, node_id: &str) -> Result<(), StoreError> {
    remove::<MachineRoutes>(tx, &[node_id]).map_or(Ok(()), |write| write.apply(tx))
}

/// Returns the destinations of a machine's routes.
pub fn destinations(machine: &MachineRoutes) -> impl Iterator<Item = IpNet> + use<'_> {
    machine.routes.iter().filter_map(|route| route.subnet.parse().ok())
}

/// Returns the MTU option for a new overlay network, if some machine needs less than the default.
pub fn mtu(machines: &[MachineRoutes]) -> Option<u32> {
    let known = machines.iter().map(|machine| machine.mtu).filter(|mtu| *mtu > 0);
    known.min().filter(|mtu| *mtu < DEFAULT_MTU)
}

/// Returns each overlap between these networks and the machines of the swarm.
pub fn overlaps<'t>(
    tables: &Tables,
    networks: impl IntoIterator<Item = &'t Network>,
) -> Vec<Overlap<'t>> {
    let cluster = cluster::get(tables).map(|cluster| &**cluster);
    let with_subnets = |network| subnets::of_network(network).map(move |subnet| (subnet, network));
    let mut sorted = Vec::from_iter(networks.into_iter().flat_map(with_subnets));
    sorted.sort_by_key(|(subnet, _)| subnet.network());

    let mut found = Vec::new();
    for machine in all(tables) {
        let mut of_machine = Vec::new();
        for route in &machine.routes {
            let Ok(destination) = route.subnet.parse::<IpNet>() else { continue };
            // The subnets are disjoint, so those that overlap the route are neighbours.
            let first = sorted.partition_point(|(it, _)| it.broadcast() < destination.network());
            let overlapping = sorted[first..].iter();
            for &(subnet, network) in
                overlapping.take_while(|(subnet, _)| subnets::overlap(subnet, &destination))
            {
                let is_deliberate = subnets::is_deliberate(cluster, network, &subnet, &destination);
                let (node_id, route) = (machine.node_id.clone(), route.clone());
                // The engine cannot have both a bridge and a network with a subnet in it.
                let is_refused = route.is_bridge_of_engine && subnets::is_named(network, &subnet);
                let is_deliberate = is_deliberate && !is_refused;
                let overlap = Overlap { network, subnet, node_id, route, is_deliberate };
                of_machine.push((destination.prefix_len(), overlap));
            }
        }
        of_machine.sort_by_key(|(prefix, it)| (it.subnet, it.is_deliberate, *prefix));
        of_machine.dedup_by_key(|(_, overlap)| overlap.subnet);
        found.extend(of_machine.into_iter().map(|(_, overlap)| overlap));
    }
    found
}

/// Returns whether the network has a subnet from the pools that hides a route. Another network with
/// the same spec would not.
pub fn hides_route(tables: &Tables, network: &Network) -> bool {
    overlaps(tables, [network]).iter().any(Overlap::is_avoidable)
}

impl Overlap<'_> {
    /// Returns whether the network would get another subnet if it were created again.
    pub fn is_avoidable(&self) -> bool {
        !self.is_deliberate && !subnets::is_named(self.network, &self.subnet)
    }
}
