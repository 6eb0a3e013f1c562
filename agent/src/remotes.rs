//! The known managers, and how reliable each has been.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde::{Deserialize, Serialize};
use skep_proto::swarmkit::WeightedPeer;
use tokio::sync::watch;

/// Weight of a manager that worked, and, negated, of one that failed. Lists sent by managers use
/// the same value.
pub const OBSERVED_WEIGHT: i64 = 10;
/// Maximum absolute weight, so that a long-lived manager does not become the only choice.
const WEIGHT_MAX: i64 = 1 << 8;
/// A manager that has failed has one lot in the draw, and the others so many for each unit of
/// weight, as in SwarmKit.
const LOTS_PER_WEIGHT: u64 = 1_000;
/// More than any raft group has; longer lists are truncated.
const REMOTES_MAX: usize = 64;

/// The address of a manager.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Remote {
    /// The manager's node ID. Empty for an address given by an operator.
    pub node_id: String,
    /// `host:port`.
    pub addr: String,
}

/// The known managers, each with a weight: half of it is the last observation, half the previous
/// weight.
#[derive(Debug)]
pub struct Remotes {
    known: Mutex<Known>,
    changed: watch::Sender<Vec<Remote>>,
}

#[derive(Debug)]
struct Known {
    weights: BTreeMap<Remote, i64>,
    rng: StdRng,
}

impl Remotes {
    /// Creates a list with equal weights. `seed` determines the random choices.
    pub fn new(remotes: impl IntoIterator<Item = Remote>, seed: u64) -> Remotes {
        let weights: BTreeMap<_, _> =
            remotes.into_iter().take(REMOTES_MAX).map(|r| (r, OBSERVED_WEIGHT)).collect();
        let changed = watch::Sender::new(weights.keys().cloned().collect());
        Remotes { known: Mutex::new(Known { weights, rng: StdRng::seed_from_u64(seed) }), changed }
    }

    /// Watches the list of managers, ordered by node id.
    pub fn watch(&self) -> watch::Receiver<Vec<Remote>> {
        self.changed.subscribe()
    }

    /// Replaces the list by one from a manager. Managers that stay keep half of their weight. An
    /// empty list is ignored.
    pub fn replace(&self, managers: &[WeightedPeer]) {
        let named: Vec<_> = managers
            .iter()
            .filter_map(|m| Some((m.peer.as_ref()?, m.weight)))
            .filter(|(peer, _)| !peer.addr.is_empty())
            .take(REMOTES_MAX)
            .map(|(p, weight)| {
                (Remote { node_id: p.node_id.clone(), addr: p.addr.clone() }, weight)
            })
            .collect();
        if named.is_empty() {
            return;
        }

        let mut known = self.known.lock();
        let old = std::mem::take(&mut known.weights);
        known.weights = named
            .into_iter()
            .map(|(remote, weight)| {
                let weight = smoothed(old.get(&remote).copied(), weight);
                (remote, weight)
            })
            .collect();

        let list: Vec<_> = known.weights.keys().cloned().collect();
        drop(known);
        self.changed.send_if_modified(|current| {
            let differs = *current != list;
            if differs {
                *current = list;
            }
            differs
        });
    }

    /// Records whether a manager worked. Unknown managers are ignored.
    pub fn observe(&self, remote: &Remote, served: bool) {
        if let Some(weight) = self.known.lock().weights.get_mut(remote) {
            let observed = if served { OBSERVED_WEIGHT } else { -OBSERVED_WEIGHT };
            *weight = smoothed(Some(*weight), observed);
        }
    }

    /// Chooses a random manager, preferring reliable ones. One that has only failed keeps a small
    /// chance.
    pub fn choose(&self) -> Option<Remote> {
        self.choose_except(&[])
    }

    /// Picks a manager like [`choose`](Self::choose), but none of those in `excluded`.
    pub fn choose_except(&self, excluded: &[Remote]) -> Option<Remote> {
        let mut known = self.known.lock();
        let Known { weights, rng } = &mut *known;
        let lots = |weight: &i64| LOTS_PER_WEIGHT * u64::try_from(*weight).unwrap_or(0) + 1;
        let candidates = || weights.iter().filter(|(remote, _)| !excluded.contains(remote));
        let total: u64 = candidates().map(|(_, weight)| lots(weight)).sum();
        if total == 0 {
            return None;
        }
        let mut drawn = rng.random_range(0..total);
        for (remote, weight) in candidates() {
            match drawn.checked_sub(lots(weight)) {
                Some(rest) => drawn = rest,
                None => return Some(remote.clone()),
            }
        }
        None
    }
}

fn smoothed(old: Option<i64>, observed: i64) -> i64 {
    let observed = observed.clamp(-WEIGHT_MAX, WEIGHT_MAX);
    old.map_or(observed, |old| (old + observed) / 2).clamp(-WEIGHT_MAX, WEIGHT_MAX)
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::Peer;

    use super::*;

    fn remote(id: &str) -> Remote {
        Remote { node_id: id.into(), addr: format!("{id}:2377") }
    }

    fn peers(ids: &[&str]) -> Vec<WeightedPeer> {
        ids.iter()
            .map(|id| WeightedPeer {
                peer: Some(Peer { node_id: (*id).into(), addr: format!("{id}:2377") }),
                weight: 10,
            })
            .collect()
    }

    fn chosen(remotes: &Remotes, id: &str) -> usize {
        (0..1_000).filter(|_| remotes.choose() == Some(remote(id))).count()
    }

    #[test]
    fn a_manager_that_fails_is_chosen_rarely_until_it_serves_again() {
        let remotes = Remotes::new(["a", "b"].map(remote), 1);
        assert!((400..600).contains(&chosen(&remotes, "a")));
        for _ in 0..5 {
            remotes.observe(&remote("a"), false);
        }
        assert!(chosen(&remotes, "a") < 3, "1 of 10,002");
        for _ in 0..5 {
            remotes.observe(&remote("a"), true);
        }
        assert!((400..600).contains(&chosen(&remotes, "a")));
    }

    #[test]
    fn the_list_of_a_manager_replaces_the_known_one() {
        let remotes = Remotes::new(["a", "b"].map(remote), 1);
        let mut list = remotes.watch();
        remotes.replace(&peers(&["b", "c"]));
        assert_eq!(*list.borrow_and_update(), ["b", "c"].map(remote));
        assert_eq!(chosen(&remotes, "a"), 0);
        remotes.replace(&peers(&["c", "b"]));
        assert!(!list.has_changed().unwrap(), "the same managers");
        remotes.replace(&[]);
        assert_eq!(*list.borrow(), ["b", "c"].map(remote), "nobody would be left to ask");
        remotes.observe(&remote("a"), true);
        assert_eq!(
            chosen(&remotes, "a"),
            0,
            "a manager that left does not come back by being used"
        );
    }

    #[test]
    fn nobody_known_means_nobody_chosen() {
        assert_eq!(Remotes::new([], 1).choose(), None);
    }
}
