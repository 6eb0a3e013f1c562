//! The addresses that new subnets avoid, because machines of the swarm have routes to them.

use ipnet::IpNet;
use skep_objects::network::subnets::{is_within, overlap};

use super::DefaultPools;

/// A cloud's network is often a /16, of which a machine has a route only to its own part.
const NEIGHBOURHOOD_PREFIX: u8 = 16;

/// Disjoint ranges, in ascending order.
#[derive(Clone, Debug, Default)]
pub struct Routes(Vec<IpNet>);

impl Routes {
    /// Collects the destinations that matter for these pools. A pool that the operator has chosen
    /// within a wider route is reserved for the swarm.
    pub fn new(pools: &DefaultPools, destinations: impl IntoIterator<Item = IpNet>) -> Routes {
        let is_reserved = |route: &IpNet| {
            pools.are_chosen() && pools.pools().iter().any(|pool| is_within(pool, route))
        };
        Routes::of(destinations.into_iter().filter(|route| !is_reserved(route)).collect())
    }

    fn of(destinations: Vec<IpNet>) -> Routes {
        let mut ranges = IpNet::aggregate(&destinations);
        ranges.sort_by_key(IpNet::network);
        Routes(ranges)
    }

    /// Returns the ranges to avoid, in the order in which to try them: first with their
    /// neighbourhoods, and then as they are.
    pub(super) fn with_and_without_margin(&self) -> [Routes; 2] {
        let widened = self.0.iter().map(|range| match range {
            IpNet::V4(_) if range.prefix_len() > NEIGHBOURHOOD_PREFIX => {
                IpNet::new_assert(range.addr(), NEIGHBOURHOOD_PREFIX).trunc()
            }
            _ => *range,
        });
        [Routes::of(widened.collect()), self.clone()]
    }

    /// Returns a range that overlaps `net`.
    pub(super) fn overlapping(&self, net: &IpNet) -> Option<IpNet> {
        let first = self.0.partition_point(|range| range.broadcast() < net.network());
        self.0.get(first).copied().filter(|range| overlap(range, net))
    }
}
