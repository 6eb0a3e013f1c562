//! How many addresses a network has left, and the warning before there are none. One rule for all
//! networks.

use std::{collections::HashMap, convert::Infallible, fmt, time::Duration};

use ipnet::IpNet;
use skep_proto::swarmkit::Network;
use skep_store::Store;
use tokio::time::{Instant, sleep};

use super::{
    AllocatorStatus,
    ipam::{Family, SubnetUsage},
    network,
};

/// A network is nearly full when no more than this part of its addresses is free: a fifth.
const FREE_PART: u128 = 5;
/// Interval between checks for nearly full networks.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// Interval between log lines about the same network.
const LOG_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);

/// The advice for a full ingress network.
pub const REPLACE_INGRESS: &str = "replace the ingress network with a larger one (docs/guides/networks.md, \"Replace a network\")";

/// The addresses of a network: of the family that has the smallest part left, because users need
/// one of each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetworkRoom {
    /// The network's ID.
    pub id: String,
    /// The network's name.
    pub name: String,
    /// Whether published ports use it.
    pub is_ingress: bool,
    /// The subnets that these numbers are about.
    pub subnets: Vec<IpNet>,
    /// The number of addresses that can be allocated.
    pub total: u128,
    /// The number of free addresses.
    pub free: u128,
}

impl NetworkRoom {
    /// Computes the free addresses of a network from the usage of its subnets. Returns `None` if it
    /// has no subnets.
    pub(super) fn new(network: &Network, usage: &[SubnetUsage]) -> Option<NetworkRoom> {
        let of_family = |family| {
            let usage = usage.iter().filter(move |usage| Family::of(&usage.subnet.net) == family);
            let mut room = NetworkRoom {
                id: network.id.clone(),
                name: network::name(network).into_owned(),
                is_ingress: skep_objects::network::is_ingress(network),
                subnets: Vec::new(),
                total: 0,
                free: 0,
            };
            for usage in usage {
                room.subnets.push(usage.subnet.range.unwrap_or(usage.subnet.net));
                room.total = room.total.saturating_add(usage.total);
                room.free = room.free.saturating_add(usage.free);
            }
            (!room.subnets.is_empty()).then_some(room)
        };
        let rooms = [Family::V4, Family::V6].into_iter().filter_map(of_family);
        rooms.min_by_key(|room| (!room.is_nearly_full(), room.free))
    }

    /// Returns whether at most a fifth of the addresses is free, which calls for a warning.
    pub fn is_nearly_full(&self) -> bool {
        self.free <= self.total / FREE_PART
    }
}

/// Formats the warning that the network is nearly full.
impl fmt::Display for NetworkRoom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let subnets: Vec<String> = self.subnets.iter().map(IpNet::to_string).collect();
        let NetworkRoom { name, total, free, .. } = self;
        let used = total - free;
        let subnets = subnets.join(", ");
        write!(f, "network {name}: {used} of {total} addresses of {subnets} are in use; ")?;
        if self.is_ingress {
            write!(f, "{REPLACE_INGRESS} before new nodes have to wait")
        } else {
            f.write_str("move services to a larger network before new tasks have to wait")
        }
    }
}

/// Logs each nearly full network once a day. Never returns.
pub(super) async fn log(store: Store, status: AllocatorStatus) -> Infallible {
    let mut logged = Logged::default();
    loop {
        sleep(CHECK_INTERVAL).await;
        for network in logged.due(status.networks(&store.view()), Instant::now()) {
            tracing::warn!(nodes_waiting = status.waiting_nodes_total(), "{network}");
        }
    }
}

/// The time at which each nearly full network was last logged, by network ID.
#[derive(Default)]
struct Logged(HashMap<String, Instant>);

impl Logged {
    /// Returns the nearly full networks that are due to be logged, and records them as logged.
    fn due(&mut self, mut networks: Vec<NetworkRoom>, now: Instant) -> Vec<NetworkRoom> {
        networks.retain(NetworkRoom::is_nearly_full);
        let is_full = |id: &String| networks.iter().any(|network| network.id == *id);
        self.0.retain(|id, at| now - *at < LOG_INTERVAL && is_full(id));
        networks.retain(|network| !self.0.contains_key(&network.id));
        self.0.extend(networks.iter().map(|network| (network.id.clone(), now)));
        networks
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn room(name: &str, is_ingress: bool, total: u128, free: u128) -> NetworkRoom {
        let subnets = vec!["10.0.1.0/24".parse().unwrap()];
        NetworkRoom { id: name.into(), name: name.into(), is_ingress, subnets, total, free }
    }

    #[test]
    fn a_warning_comes_with_a_fifth_of_the_addresses_left() {
        for (total, free, warns) in [
            (254, 51, false),
            (254, 50, true),
            (254, 0, true),
            (6, 2, false),
            (6, 1, true),
            (2, 1, false),
            (2, 0, true),
            (u128::MAX, u128::MAX, false),
        ] {
            assert_eq!(room("n", false, total, free).is_nearly_full(), warns, "{free} of {total}");
        }
        let text = room("back", false, 254, 50).to_string();
        assert!(text.starts_with("network back: 204 of 254 addresses of 10.0.1.0/24 are in use; "));
        assert_ne!(text, room("back", true, 254, 50).to_string());
    }

    #[test]
    fn a_nearly_full_network_is_logged_once_a_day() {
        let began = Instant::now();
        let mut logged = Logged::default();
        let mut due = |minutes: u64, networks: &[(&str, u128)]| {
            let networks = networks.iter().map(|(name, free)| room(name, false, 100, *free));
            let now = began + Duration::from_secs(60 * minutes);
            let due = logged.due(networks.collect(), now);
            due.into_iter().map(|network| network.name).collect::<Vec<_>>()
        };
        assert_eq!(due(0, &[("a", 20), ("b", 21)]), ["a"]);
        assert_eq!(due(1, &[("a", 0), ("b", 20)]), ["b"]);
        assert_eq!(due(24 * 60 - 1, &[("a", 0), ("b", 20)]), [""; 0]);
        assert_eq!(due(24 * 60, &[("a", 0), ("b", 20)]), ["a"]);
        // Network "a" has free addresses for a while, so it is due again as soon as it fills up.
        assert_eq!(due(24 * 60 + 1, &[("a", 90), ("b", 20)]), ["b"]);
        assert_eq!(due(24 * 60 + 2, &[("a", 20), ("b", 20)]), ["a"]);
    }
}
