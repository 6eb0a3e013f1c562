//! The address space: the subnets of all networks, and the default pools for networks that name no
//! subnet.

use std::collections::BTreeMap;

use ipnet::IpNet;
use skep_objects::{
    cluster::{DEFAULT_ADDRESS_POOL, DEFAULT_SUBNET_SIZE},
    network::subnets::{automatic_pools, chosen_pools, overlap},
};
use skep_proto::ids::NetworkId;

use super::{
    Family, PoolsError, Routes,
    bits::{bounds, net_at},
    range_set::RangeSet,
};

/// The smallest blocks: with a gateway and an address for a task.
const SUBNET_PREFIX_MAX_V4: u8 = 30;
/// The prefix length of the smallest IPv6 subnet. It holds a gateway and one task, besides the
/// first address, which is never allocated.
const SUBNET_PREFIX_MAX_V6: u8 = 126;

/// Prefix length of the largest ingress network that a new cluster gets: 65,534 addresses. Each
/// node needs one, and each service and each task with published ports.
const INGRESS_PREFIX_MIN: u8 = 16;
/// The ingress network gets a 256th of a pool at most, so that nearly all of it is left for other
/// networks.
const INGRESS_SHARE_BITS: u8 = 8;

/// The default address pools of a cluster, and how large a block of them a network gets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DefaultPools {
    pools: Vec<IpNet>,
    subnet_prefix: u8,
}

impl Default for DefaultPools {
    fn default() -> DefaultPools {
        DefaultPools::parse(&[], 0).expect("the built-in pool is valid")
    }
}

impl DefaultPools {
    /// Pools that are apart from each other, to be cut in blocks with this prefix length.
    pub fn new(pools: Vec<IpNet>, subnet_prefix: u8) -> Result<DefaultPools, PoolsError> {
        if pools.is_empty() {
            return Err(PoolsError::Empty);
        }
        let pools: Vec<IpNet> = pools.iter().map(IpNet::trunc).collect();
        for pool in &pools {
            let max = match Family::of(pool) {
                Family::V4 => SUBNET_PREFIX_MAX_V4,
                Family::V6 => SUBNET_PREFIX_MAX_V6,
            };
            if subnet_prefix > max {
                let prefix = subnet_prefix.into();
                return Err(PoolsError::BlocksTooSmall { pool: *pool, prefix, max });
            }
            if subnet_prefix < pool.prefix_len() {
                return Err(PoolsError::PoolTooSmall { pool: *pool, prefix: subnet_prefix });
            }
        }
        for (at, one) in pools.iter().enumerate() {
            if let Some(other) = pools[..at].iter().find(|other| overlap(one, other)) {
                return Err(PoolsError::Overlap { one: *other, other: *one });
            }
        }
        Ok(DefaultPools { pools, subnet_prefix })
    }

    /// Parses the settings of a cluster. The defaults are 10.0.0.0/8 without pools, and 24 for a
    /// size of 0.
    pub fn parse(pools: &[String], subnet_size: u32) -> Result<DefaultPools, PoolsError> {
        let parse =
            |text: &str| text.parse().map_err(|_| PoolsError::Invalid { text: text.to_owned() });
        let pools = match pools {
            [] => vec![parse(DEFAULT_ADDRESS_POOL)?],
            pools => pools.iter().map(|text| parse(text)).collect::<Result<Vec<IpNet>, _>>()?,
        };
        let prefix = match subnet_size {
            0 => DEFAULT_SUBNET_SIZE,
            // Too large a number for a prefix is refused as the largest one is.
            size => u8::try_from(size).unwrap_or(u8::MAX),
        };
        DefaultPools::new(pools, prefix)
    }

    /// Returns the address ranges from which subnets are allocated.
    pub fn pools(&self) -> &[IpNet] {
        &self.pools
    }

    /// Returns the prefix length of the blocks into which the pools are divided.
    pub fn subnet_prefix(&self) -> u8 {
        self.subnet_prefix
    }

    /// Returns whether the operator has chosen the pools.
    pub(super) fn are_chosen(&self) -> bool {
        !chosen_pools(&Vec::from_iter(self.pools.iter().map(IpNet::to_string))).is_empty()
    }

    /// Returns the pools to use when routes leave no room in one that Skep has chosen.
    fn further_pools(&self, routes: &Routes) -> Vec<IpNet> {
        match self.pools[..] {
            [own] if routes.overlapping(&own).is_some() => {
                automatic_pools().skip_while(|pool| *pool != own).skip(1).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Returns the subnet that the first network would get. It is outside these pools if the routes
    /// cover one that Skep has chosen.
    pub fn first_block(&self, routes: Routes) -> Option<IpNet> {
        let space = AddressSpace { routes, ..AddressSpace::new(self.clone()) };
        space.next_block().map(|(block, _)| block)
    }

    /// Returns a large subnet for the ingress network of a new cluster, or `None` if an ordinary
    /// block is just as large, or no such subnet is free. It lies near the end of the largest pool,
    /// because other networks get blocks from the beginning, as do most networks outside the
    /// cluster.
    pub fn ingress_subnet(&self, routes: &Routes) -> Option<IpNet> {
        let pools = self.pools.iter().filter(|pool| Family::of(pool) == Family::V4);
        let pool = pools.min_by_key(|pool| pool.prefix_len())?;
        let prefix = (pool.prefix_len() + INGRESS_SHARE_BITS).max(INGRESS_PREFIX_MIN);
        let parts = pool.subnets(prefix).ok().filter(|_| prefix < self.subnet_prefix)?;
        parts.filter(|part| routes.overlapping(part).is_none()).last()
    }
}

/// The subnets of all networks. No two overlap.
#[derive(Debug)]
pub(super) struct AddressSpace {
    pub(super) pools: DefaultPools,
    /// For each pool, the indexes of the blocks that overlap an allocated subnet.
    blocks: Vec<RangeSet>,
    /// Each allocated subnet and its network, by the subnet's family and first address.
    subnets: BTreeMap<(Family, u128), (IpNet, NetworkId)>,
    /// Index of the pool and number of the last allocated block.
    last_block: Option<(usize, u128)>,
    /// No subnet that is chosen here overlaps one of these.
    pub(super) routes: Routes,
}

impl AddressSpace {
    pub fn new(pools: DefaultPools) -> AddressSpace {
        let blocks = vec![RangeSet::default(); pools.pools.len()];
        let routes = Routes::default();
        AddressSpace { pools, blocks, subnets: BTreeMap::new(), last_block: None, routes }
    }

    /// Returns an allocated subnet that overlaps `net`, and the network that owns it.
    pub fn overlapping(&self, net: &IpNet) -> Option<(IpNet, NetworkId)> {
        let family = Family::of(net);
        // They do not overlap, so if any overlaps this one, then the last one that begins before
        // its end.
        let before = ..=(family, bounds(net).1);
        let (at, (other, network)) = self.subnets.range(before).next_back()?;
        (at.0 == family && overlap(net, other)).then_some((*other, *network))
    }

    /// Reserves the subnet for the network. If it overlaps another subnet, returns that one.
    pub fn insert(&mut self, net: IpNet, network: NetworkId) -> Result<(), (IpNet, NetworkId)> {
        if let Some(other) = self.overlapping(&net) {
            return Err(other);
        }
        self.subnets.insert((Family::of(&net), bounds(&net).0), (net, network));
        for at in 0..self.blocks.len() {
            let Some((first, last)) = self.blocks_of(at, &net) else { continue };
            // Small subnets can share a block, which is then marked already.
            self.blocks[at].insert(first, last);
        }
        Ok(())
    }

    /// Releases the subnet.
    pub fn remove(&mut self, net: &IpNet) {
        self.subnets.remove(&(Family::of(net), bounds(net).0));
        for at in 0..self.blocks.len() {
            let Some((first, last)) = self.blocks_of(at, net) else { continue };
            // A subnet that is larger than a block had all its blocks for itself.
            if first == last && self.overlapping(&self.block(at, first)).is_some() {
                continue;
            }
            self.blocks[at].remove(first, last);
        }
    }

    /// Allocates the next free block of the default pools, after the last one. So the block of a
    /// removed network is reused as late as possible, while engines may still be removing the
    /// network. A new leader starts at the first block.
    pub fn assign_block(&mut self, network: NetworkId) -> Option<IpNet> {
        let (block, position) = self.next_block()?;
        // The block is free, so this succeeds.
        self.insert(block, network).ok()?;
        self.last_block = position.or(self.last_block);
        Some(block)
    }

    /// Finds the next free block, with the index of its pool and its number. One of a further pool
    /// has neither.
    fn next_block(&self) -> Option<(IpNet, Option<(usize, u128)>)> {
        let (pool, after) = self.last_block.map_or((0, 0), |(pool, number)| (pool, number + 1));
        let ahead = (pool..self.blocks.len()).map(|at| (at, if at == pool { after } else { 0 }));
        let starts = ahead.chain((0..=pool).map(|at| (at, 0)));
        for avoided in self.routes.with_and_without_margin() {
            let found = starts.clone().find_map(|(at, from)| self.free_block(at, from, &avoided));
            if let Some((at, number)) = found {
                return Some((self.block(at, number), Some((at, number))));
            }
        }

        let further = self.pools.further_pools(&self.routes);
        let size = further.first().map(|_| net_at(Family::V4, 0, self.pools.subnet_prefix))?;
        Some((self.find_in(&further, &size, &[], &self.routes)?, None))
    }

    /// Finds the first free subnet in the pools that has the family and prefix length of `size`,
    /// and overlaps none of `others`.
    pub fn find_like(&self, size: &IpNet, others: &[IpNet]) -> Option<IpNet> {
        let in_own = |avoided: Routes| self.find_in(&self.pools.pools, size, others, &avoided);
        self.routes.with_and_without_margin().into_iter().find_map(in_own).or_else(|| {
            self.find_in(&self.pools.further_pools(&self.routes), size, others, &self.routes)
        })
    }

    fn find_in(
        &self,
        pools: &[IpNet],
        size: &IpNet,
        others: &[IpNet],
        avoided: &Routes,
    ) -> Option<IpNet> {
        let (family, prefix) = (Family::of(size), size.prefix_len());
        let fits = |pool: &&IpNet| Family::of(pool) == family && pool.prefix_len() <= prefix;
        pools.iter().filter(fits).find_map(|pool| {
            let (mut start, last) = bounds(pool);
            while start <= last {
                let candidate = net_at(family, start, prefix);
                let requested = others.iter().copied().find(|other| overlap(other, &candidate));
                let allocated = self.overlapping(&candidate).map(|(net, _)| net);
                let Some(taken) = requested.or(allocated).or(avoided.overlapping(&candidate))
                else {
                    return Some(candidate);
                };
                start = bounds(&candidate).1.max(bounds(&taken).1).checked_add(1)?;
            }
            None
        })
    }

    /// Finds the first block of pool `at`, starting at index `from`, that overlaps no allocated
    /// subnet and none of `avoided`.
    fn free_block(&self, at: usize, mut from: u128, avoided: &Routes) -> Option<(usize, u128)> {
        let last = self.block_number(at, bounds(&self.pools.pools[at]).1);
        while from <= last {
            let number = self.blocks[at].first_gap(from, last)?;
            let Some(range) = avoided.overlapping(&self.block(at, number)) else {
                return Some((at, number));
            };
            from = self.blocks_of(at, &range)?.1.checked_add(1)?;
        }
        None
    }

    /// Returns the first and last block of pool `at` that the subnet overlaps.
    fn blocks_of(&self, at: usize, net: &IpNet) -> Option<(u128, u128)> {
        let pool = &self.pools.pools[at];
        if !overlap(pool, net) {
            return None;
        }
        let (first, last) = bounds(net);
        let (pool_first, pool_last) = bounds(pool);
        let first = self.block_number(at, first.max(pool_first));
        Some((first, self.block_number(at, last.min(pool_last))))
    }

    /// Returns the index of the block that contains the address. The address must be in pool `at`.
    fn block_number(&self, at: usize, address: u128) -> u128 {
        let pool = &self.pools.pools[at];
        // Zero if one block is the whole address space.
        (address - bounds(pool).0).checked_shr(self.block_bits(pool)).unwrap_or(0)
    }

    fn block(&self, at: usize, number: u128) -> IpNet {
        let pool = &self.pools.pools[at];
        let offset = number.checked_shl(self.block_bits(pool)).unwrap_or(0);
        net_at(Family::of(pool), bounds(pool).0 + offset, self.pools.subnet_prefix)
    }

    /// Returns the number of host bits in a block.
    fn block_bits(&self, pool: &IpNet) -> u32 {
        u32::from(pool.max_prefix_len() - self.pools.subnet_prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pools(pools: &str, size: u32) -> Result<DefaultPools, PoolsError> {
        let pools: Vec<String> = pools.split_whitespace().map(str::to_owned).collect();
        DefaultPools::parse(&pools, size)
    }

    #[test]
    fn pools_must_fit_a_subnet_and_must_not_overlap() {
        for (texts, size, expected) in [
            ("", 0, "10.0.0.0/8 in /24"),
            ("10.1.2.3/16 10.3.0.0/16", 26, "10.1.0.0/16 10.3.0.0/16 in /26"),
            ("fd00::/8", 64, "fd00::/8 in /64"),
            ("10.0.0.0/24", 24, "10.0.0.0/24 in /24"),
            ("::/0", 1, "::/0 in /1"),
            (
                "10.0.0.0",
                0,
                "default address pool \"10.0.0.0\" is not a subnet; write it as 10.0.0.0/8",
            ),
            (
                "10.0.0.0/8",
                31,
                "default address pool 10.0.0.0/8: subnets of /31 are too small; choose a subnet size of at most 30",
            ),
            (
                "fd00::/8",
                1000,
                "default address pool fd00::/8: subnets of /255 are too small; choose a subnet size of at most 126",
            ),
            (
                "10.0.0.0/25",
                24,
                "default address pool 10.0.0.0/25 is smaller than one /24 subnet; choose a larger pool, or a larger \
                 number for the subnet size",
            ),
            (
                "10.0.0.0/16 10.1.0.0/16 10.0.0.0/8",
                24,
                "default address pools 10.0.0.0/16 and 10.0.0.0/8 overlap; leave one out",
            ),
        ] {
            let text = match pools(texts, size) {
                Ok(pools) => {
                    let texts: Vec<_> = pools.pools().iter().map(IpNet::to_string).collect();
                    format!("{} in /{}", texts.join(" "), pools.subnet_prefix())
                }
                Err(error) => error.to_string(),
            };
            assert_eq!(text, expected, "{texts} {size}");
        }

        assert_eq!(DefaultPools::new(Vec::new(), 24), Err(PoolsError::Empty));
    }

    #[test]
    fn the_ingress_network_is_large_if_the_pool_is() {
        for (texts, size, expected) in [
            ("", 0, Some("10.255.0.0/16")),
            ("10.0.0.0/8", 20, Some("10.255.0.0/16")),
            ("10.0.0.0/8", 16, None),
            ("172.16.0.0/12", 0, Some("172.31.240.0/20")),
            ("10.20.0.0/16", 0, None),
            ("192.168.0.0/20 10.32.0.0/11 fd00::/8", 0, Some("10.63.224.0/19")),
            ("fd00::/8", 64, None),
        ] {
            let found = pools(texts, size).unwrap().ingress_subnet(&Routes::default());
            assert_eq!(found.map(|net| net.to_string()).as_deref(), expected, "{texts} {size}");
        }
    }

    /// Allocates the next block, releases it at once, and returns it as text.
    fn next(space: &mut AddressSpace) -> String {
        let block = space.assign_block("n".parse().unwrap());
        block.inspect(|net| space.remove(net)).map_or("none".to_owned(), |net| net.to_string())
    }

    #[test]
    fn the_first_block_that_nobody_reaches_into_is_free() {
        let mut space = AddressSpace::new(pools("10.0.0.0/22 10.8.0.0/23", 24).unwrap());
        for (step, free) in [
            ("+10.0.0.0/24", "10.0.1.0/24"),
            // Two that share a block, and one that the pool is a part of only in part.
            ("+10.0.1.64/26", "10.0.2.0/24"),
            ("+10.0.1.128/30", "10.0.2.0/24"),
            ("-10.0.1.64/26", "10.0.2.0/24"),
            ("-10.0.1.128/30", "10.0.1.0/24"),
            ("-10.0.0.0/24", "10.0.0.0/24"),
            ("+10.0.0.0/16", "10.8.0.0/24"),
            ("+10.8.0.0/24", "10.8.1.0/24"),
            ("+10.8.1.255/32", "none"),
            ("+192.168.0.0/16", "none"),
            ("+fd00::/64", "none"),
            ("-10.8.0.0/24", "10.8.0.0/24"),
            ("-10.0.0.0/16", "10.0.0.0/24"),
            ("-192.168.0.0/16", "10.0.0.0/24"),
        ] {
            let (sign, net) = step.split_at(1);
            let net: IpNet = net.parse().unwrap();
            match sign {
                "+" => space.insert(net, "n".parse().unwrap()).unwrap(),
                _ => space.remove(&net),
            }
            space.last_block = None;
            assert_eq!(next(&mut space), free, "after {step}");
        }
    }

    #[test]
    fn a_block_that_became_free_rests_until_the_others_had_their_turn() {
        let mut space = AddressSpace::new(pools("10.0.0.0/23 10.8.0.0/23", 24).unwrap());
        let turns: Vec<String> = (0..5).map(|_| next(&mut space)).collect();
        assert_eq!(
            turns,
            ["10.0.0.0/24", "10.0.1.0/24", "10.8.0.0/24", "10.8.1.0/24", "10.0.0.0/24"]
        );
        space.insert("10.0.1.0/24".parse().unwrap(), "n".parse().unwrap()).unwrap();
        assert_eq!(next(&mut space), "10.8.0.0/24");
        space.insert("10.8.1.0/24".parse().unwrap(), "n".parse().unwrap()).unwrap();
        // Behind the last one, and in the pool of the last one again.
        assert_eq!(
            (next(&mut space), next(&mut space)),
            ("10.0.0.0/24".into(), "10.8.0.0/24".into())
        );
    }

    #[test]
    fn pools_of_ipv6_are_as_large_as_they_are() {
        let mut space = AddressSpace::new(pools("::/0", 1).unwrap());
        for expected in [Some("::/1"), Some("8000::/1"), None] {
            let block = space.assign_block("n".parse().unwrap());
            assert_eq!(block.map(|net| net.to_string()).as_deref(), expected);
        }
        let mut space = AddressSpace::new(pools("fd00::/8", 64).unwrap());
        space.insert("fd00::/16".parse().unwrap(), "n".parse().unwrap()).unwrap();
        assert_eq!(next(&mut space), "fd01::/64");
    }
}
