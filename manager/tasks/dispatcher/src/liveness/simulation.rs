//! Mass failures and leaders that stall, in virtual time: which nodes are declared down, and how
//! fast.
//!
//! `SKEP_SIM_NODES=100000 cargo test --release -p skep-dispatcher simulation` runs it with more
//! nodes, and for every share of silent nodes.

use std::ops::RangeInclusive;

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use skep_objects::cluster::DEFAULT_HEARTBEAT_PERIOD;

use super::*;
use crate::{
    listening_time::{ListeningTime, StallDetector, SweepTiming},
    timing::{
        GRACE_PERIODS, HEARTBEAT_JITTER, SWEEP_INTERVAL, UNKNOWN_GRACE_PERIODS, jittered,
        overdue_after, period_for,
    },
};

/// How long agents wait for an answer, and their longest backoff.
const AGENT_TIMEOUT: Duration = Duration::from_secs(5);
const AGENT_BACKOFF_MAX: Duration = Duration::from_secs(8);

const MINUTE: Duration = Duration::from_secs(60);

fn nodes() -> usize {
    let set = std::env::var("SKEP_SIM_NODES").ok();
    set.map_or(1_000, |text| text.parse().expect("SKEP_SIM_NODES is a number"))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Call {
    Heartbeat,
    Register,
}

struct Agent {
    node: NodeId,
    heartbeat: Arc<HeartbeatDeadline>,
    silent: bool,
}

/// A leader with its nodes.
struct World {
    rng: StdRng,
    now: Duration,
    listening_time: ListeningTime,
    stalls: StallDetector,
    liveness: Liveness,
    agents: Vec<Agent>,
    indexes: HashMap<NodeId, usize>,
    calls: BinaryHeap<Reverse<(Duration, usize, Call)>>,
    /// When nodes were declared down.
    lost: Vec<Duration>,
}

impl World {
    fn new(nodes: usize, seed: u64) -> World {
        let mut world = World {
            rng: StdRng::seed_from_u64(seed),
            now: Duration::ZERO,
            listening_time: ListeningTime::default(),
            stalls: StallDetector::default(),
            liveness: Liveness::default(),
            agents: Vec::new(),
            indexes: HashMap::new(),
            calls: BinaryHeap::new(),
            lost: Vec::new(),
        };
        for index in 0..nodes {
            let node = NodeId::random(&mut world.rng);
            let heartbeat = HeartbeatDeadline::until(MINUTE, MINUTE);
            world.agents.push(Agent { node, heartbeat, silent: false });
            world.indexes.insert(node, index);
            world.liveness.unknown(node, MINUTE);
            world.call_within(index, Call::Register, AGENT_BACKOFF_MAX);
        }
        world
    }

    fn call_within(&mut self, agent: usize, call: Call, limit: Duration) {
        let wait = limit.mul_f64(self.rng.random());
        self.calls.push(Reverse((self.now + wait, agent, call)));
    }

    /// Simulates the leader answering the calls that have arrived.
    fn answer(&mut self) {
        let configured = period_for(DEFAULT_HEARTBEAT_PERIOD, self.agents.len());
        while let Some(Reverse((at, index, call))) = self.calls.peek().copied()
            && at <= self.now
        {
            self.calls.pop();
            let Agent { node, heartbeat, silent } = &self.agents[index];
            if *silent {
                continue;
            }
            let (node, heartbeat) = (*node, heartbeat.clone());
            if at + AGENT_TIMEOUT < self.now {
                self.call_within(index, Call::Register, AGENT_BACKOFF_MAX);
                continue;
            }
            let heard = self.listening_time.now();
            let period = jittered(configured, HEARTBEAT_JITTER, &mut self.rng);
            heartbeat.extend(heard + overdue_after(period), heard + GRACE_PERIODS * period);
            if call == Call::Register {
                self.liveness.registering(node, heard, UNKNOWN_GRACE_PERIODS * configured);
                self.liveness.live(node, SessionId::random(&mut self.rng), heartbeat);
            }
            self.calls.push(Reverse((self.now + period, index, Call::Heartbeat)));
        }
    }

    /// Simulates one round of the leader, which takes `gap`.
    fn round(&mut self, gap: Duration) {
        self.now += gap;
        // The sweep may run before the calls that waited are read.
        match self.stalls.sweep(&self.listening_time, gap, gap) {
            SweepTiming::OnTime => self.sweep(),
            SweepTiming::Stalled => {}
            SweepTiming::LostSessions => {
                self.liveness.extend_deadlines(
                    self.listening_time.now() + reconnect_timeout(self.agents.len()),
                );
            }
        }
        self.answer();
    }

    fn sweep(&mut self) {
        let heard = self.listening_time.now();
        if !self.liveness.is_due(heard) {
            return;
        }
        for expired in self.liveness.sweep(heard, &LostNodeLimits::default()) {
            if let Expired::Down { node, .. } = expired {
                let agent = &self.agents[self.indexes[&node]];
                assert!(agent.silent, "a healthy node was declared down at {:?}", self.now);
                self.lost.push(self.now);
            }
        }
    }

    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.round(SWEEP_INTERVAL);
        }
    }

    /// Makes the first `count` nodes fall silent, or come back.
    fn set_silent(&mut self, count: usize, silent: bool) {
        for index in 0..count {
            self.agents[index].silent = silent;
            if !silent {
                self.call_within(index, Call::Register, AGENT_BACKOFF_MAX);
            }
        }
    }
}

#[test]
fn a_mass_failure_moves_tasks_no_faster_than_the_brake_allows() {
    check_mass_failures(63);
}

fn check_mass_failures(percent_step: usize) {
    let nodes = nodes();
    for percent in (1..=100).step_by(percent_step) {
        let mut world = World::new(nodes, percent);
        world.run(2 * MINUTE);
        assert!(world.lost.is_empty(), "all are up");
        let cut = (nodes * percent as usize).div_ceil(100);
        world.set_silent(cut, true);
        let (began, silence) = (world.now, 20 * MINUTE);
        world.run(silence);

        let limits = LostNodeLimits::default();
        let (at_once, per_minute) = (limits.at_once(nodes), limits.per_minute(nodes));
        let allowed = |after: Duration| match 2 * cut > nodes {
            _ if cut == nodes => 0,
            true => 1 + (per_minute as f64 / 10.0).max(1.0) as usize * minutes(after),
            false => at_once + per_minute * minutes(after),
        };
        for (count, at) in (1..).zip(&world.lost) {
            let after = *at - began;
            assert!(count <= allowed(after), "{percent} %: {count} were down after {after:?}");
        }
        let grace = (GRACE_PERIODS + 1) * period_for(DEFAULT_HEARTBEAT_PERIOD, nodes);
        if cut <= at_once {
            assert_eq!(world.lost.len(), cut, "{percent} %");
            assert!(*world.lost.last().unwrap() <= began + grace, "{percent} %");
        }
        if cut < nodes {
            assert!(!world.lost.is_empty(), "{percent} %: it does not repair itself");
        }

        let lost = world.lost.len();
        world.set_silent(cut, false);
        world.run(5 * MINUTE);
        assert_eq!(world.lost.len(), lost, "{percent} %: after the end of the failure");
        assert_eq!(world.liveness.held(), 0, "{percent} %");
    }
}

fn minutes(time: Duration) -> usize {
    time.as_secs().div_ceil(60) as usize
}

#[test]
fn a_leader_that_stalls_declares_no_healthy_node_down() {
    let stalls: [RangeInclusive<u64>; 4] =
        [300..=1_000, 1_000..=5_000, 5_000..=30_000, 60_000..=600_000];
    for (seed, stall_ms) in (0..).zip(stalls) {
        let mut world = World::new(nodes(), seed);
        world.run(MINUTE);
        for _ in 0..40 {
            let stall = Duration::from_millis(world.rng.random_range(stall_ms.clone()));
            world.round(stall);
            let pause = Duration::from_millis(world.rng.random_range(0..20_000));
            world.run(pause);
        }
        assert!(world.lost.is_empty(), "stalls of {stall_ms:?} ms");
        world.set_silent(3, true);
        world.run(10 * MINUTE);
        assert_eq!(world.lost.len(), 3, "it still finds the dead ones");
    }
}

#[test]
fn nodes_that_wait_for_overloaded_managers_are_not_lost() {
    let mut world = World::new(nodes(), 1);
    world.run(2 * MINUTE);
    // All lose their sessions, and get through again within minutes.
    world.calls.clear();
    for index in 0..nodes() {
        world.call_within(index, Call::Register, 3 * MINUTE);
    }
    world.run(10 * MINUTE);
    assert_eq!((world.lost.len(), world.liveness.held()), (0, 0));
}

#[test]
fn nodes_that_come_and_go_do_not_hide_a_failure_for_ever() {
    let mut world = World::new(1_000, 1);
    world.run(2 * MINUTE);
    world.set_silent(40, true);
    for (minutes, lost) in [(9, 0), (2, 40)] {
        for _ in 0..6 * minutes {
            (100..150).for_each(|index| world.call_within(index, Call::Register, Duration::ZERO));
            world.run(MINUTE / 6);
        }
        assert_eq!(world.lost.len(), lost);
    }
}

mod slow {
    use super::*;

    #[test]
    fn a_mass_failure_moves_tasks_no_faster_than_the_brake_allows() {
        check_mass_failures(if nodes() > 1_000 { 1 } else { 9 });
    }
}
