//! Tests of how long a group is without a leader, and that it holds no needless elections.

use rand::RngExt;

use super::event::SimEvent;
use super::faults::DelayedFault;
use super::kv::Kv;
use super::network::Network;
use super::scenario::{FaultMix, Scenario};
use super::world::World;
use crate::Timing;

const SEEDS: u64 = 5;
const FAULTS: usize = 10;
/// One election for each lost leader, and a few more for split votes.
const ELECTIONS_MAX: u64 = SEEDS * FAULTS as u64 + 5;

/// Forms a group of this size with Skep's timing, on a network without random faults.
fn group(seed: u64, size: usize) -> World<Kv> {
    let mut world = World::new(seed, Scenario::default(), Kv::new(false));
    (world.mix, world.timing) = (FaultMix::default(), Timing::fast());
    world.network = Network::new(0);
    world.form(size).unwrap();
    world.chaos = true;
    world
}

impl World<Kv> {
    fn leader(&self) -> Option<usize> {
        let leads = |place: &usize| {
            let member = self.places[*place].running();
            member.is_some_and(|member| member.core.epoch().is_some())
        };
        let term = |place: &usize| self.places[*place].running().map(|it| it.core.status().term);
        self.up().into_iter().filter(leads).max_by_key(term)
    }

    fn term(&self) -> u64 {
        let members = self.places.iter().filter_map(|place| place.running());
        members.map(|member| member.core.status().term).max().unwrap()
    }

    fn pass(&mut self, ms: u64) {
        let end_ms = self.queue.now_ms + ms;
        while self.queue.now_ms < end_ms {
            self.step().unwrap();
        }
    }

    /// Disconnects a place from all others for `ms` milliseconds.
    fn isolate(&mut self, place: usize, ms: u64) {
        let others = (0..self.places.len()).filter(|other| *other != place);
        let links = others.flat_map(|other| [(place, other), (other, place)]);
        self.network.cut(links.collect(), self.queue.now_ms + ms);
    }

    /// Runs until a member other than `old` leads, and returns the elapsed time in milliseconds.
    fn without_leader(&mut self, old: usize) -> u64 {
        let start_ms = self.queue.now_ms;
        while self.leader().is_none_or(|leader| leader == old) {
            self.step().unwrap();
        }
        self.queue.now_ms - start_ms
    }
}

/// Injects a fault into the leader repeatedly for each seed. Returns the median time without a
/// leader, and the number of elections.
fn measure(size: usize, fault: impl Fn(&mut World<Kv>, usize)) -> (u64, u64) {
    let (mut pauses, mut elections) = (Vec::new(), 0);
    for seed in 0..SEEDS {
        let mut world = group(seed, size);
        let term = world.term();
        for _ in 0..FAULTS {
            let leader = world.leader().unwrap();
            fault(&mut world, leader);
            pauses.push(world.without_leader(leader));
            world.until_healed("elect a leader").unwrap();
        }
        elections += world.term() - term;
    }
    pauses.sort_unstable();
    (pauses[pauses.len() / 2], elections)
}

#[test]
fn a_killed_leader_is_replaced_at_once() {
    for size in [3, 5] {
        let (median_ms, elections) = measure(size, |world, leader| {
            world.kill(leader);
            world.queue.after(1_500, SimEvent::Start { place: leader });
        });
        assert!(median_ms < 100, "{median_ms}");
        assert!(elections <= ELECTIONS_MAX, "{elections}");
    }
}

#[test]
fn a_leader_without_a_network_is_replaced_within_a_second() {
    for size in [3, 5] {
        let (median_ms, elections) = measure(size, |world, leader| world.isolate(leader, 3_000));
        assert!(median_ms < 800, "{median_ms}");
        assert!(elections <= ELECTIONS_MAX, "{elections}");
    }
}

#[test]
fn stalls_and_flapping_links_cost_no_election() {
    for seed in 0..SEEDS {
        let mut world = group(seed, 3);
        let (leader, term) = (world.leader().unwrap(), world.term());
        for _ in 0..FAULTS {
            let follower = (leader + world.rng.random_range(1..3)) % 3;
            let short = world.rng.random_range(50..400);
            match world.rng.random_range(0..5) {
                0 => world.places[follower].paused_until_ms = world.queue.now_ms + 10 * short,
                1 => world.isolate(follower, 10 * short),
                2 => world.isolate(leader, short),
                3 => world.repeat(DelayedFault::Flap { ends: (leader, follower), left: 5 }),
                _ => (0..3).for_each(|place| {
                    world.repeat(DelayedFault::Starve { place, left: 5 });
                }),
            }
            world.pass(4_000);
        }
        assert_eq!((world.leader(), world.term()), (Some(leader), term), "seed {seed}");
    }
}
