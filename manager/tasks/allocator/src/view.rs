//! The allocation state of networks, computed from a view of the store without the running
//! allocator.

use skep_proto::swarmkit::Network;
use skep_store::Tables;

use super::{
    BlockReason,
    cache::Allocations,
    ipam::{IpamError, SubnetUsage},
    network::{self, Kind},
};

/// All allocations of a view. Building it reads every object that has an address, so reuse it for
/// several networks.
pub struct AllocationView<'t> {
    tables: &'t Tables,
    allocations: Allocations,
}

impl<'t> AllocationView<'t> {
    /// Reads the allocations from the tables.
    pub fn of(tables: &'t Tables) -> AllocationView<'t> {
        AllocationView { tables, allocations: Allocations::of(tables) }
    }

    /// Returns the usage of a network's subnets, or the reason why it cannot get any. The list is
    /// empty for node-local networks, and for a new network that is about to be allocated.
    pub fn network(&mut self, network: &Network) -> Result<Vec<SubnetUsage>, BlockReason> {
        let Ok(id) = network.id.parse() else { return Ok(Vec::new()) };
        let allocations = &mut self.allocations;
        if Kind::of(network) == Kind::Overlay && network::is_allocated(network) {
            return Ok(allocations.ipam.usage(&id));
        }
        network::allocated(self.tables, allocations, id, network)?;
        allocations.drop_network(id);
        Ok(Vec::new())
    }
}

/// Whether a new network could be allocated beside the existing ones. Reasons that may pass are
/// accepted: the network then waits, and says so.
pub fn check_network(tables: &Tables, network: &Network) -> Result<(), BlockReason> {
    let Ok(id) = network.id.parse() else { return Ok(()) };
    let mut allocations = Allocations::of_networks(tables);
    match network::allocated(tables, &mut allocations, id, network) {
        Ok(_) => match allocations.ipam.usage(&id).iter().find(|usage| usage.free == 0) {
            Some(full) => Err(BlockReason::NoRoom {
                network: network::name(network).into_owned(),
                subnet: full.subnet.range.unwrap_or(full.subnet.net),
            }),
            None => Ok(()),
        },

        Err(BlockReason::Addresses { source, .. })
            if matches!(*source, IpamError::DefaultPoolsExhausted { .. }) =>
        {
            Ok(())
        }
        Err(reason) => Err(reason),
    }
}

/// See [`AllocationView::network`]; for a single question.
pub fn network_state(tables: &Tables, network: &Network) -> Result<Vec<SubnetUsage>, BlockReason> {
    AllocationView::of(tables).network(network)
}

/// Whether each node creates the network locally.
pub fn is_node_local(network: &Network) -> bool {
    matches!(Kind::of(network), Kind::Local(_))
}
