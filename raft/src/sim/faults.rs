//! Fault injection.

use std::collections::BTreeSet;

use rand::RngExt;

use super::event::SimEvent;
use super::invariants::Violation;
use super::node::State;
use super::operator::Order;
use super::program::Program;
use super::world::World;
use crate::storage::sim_disk::Faults;

/// A delayed part of a fault.
#[derive(Clone, Copy, Debug)]
pub enum DelayedFault {
    /// The disk has free space again.
    Room(usize),
    /// Members campaign against each other for the vote of this one.
    Contest {
        /// The index of the voter's machine.
        voter: usize,
    },
    /// A voter loses power during an election, and restarts at once.
    Crash {
        /// The index of the voter's machine.
        voter: usize,
        /// The candidate that reached it first.
        first: usize,
    },
    /// The link between two places fails once more.
    Flap {
        /// The places at both ends of the link.
        ends: (usize, usize),
        /// The number of failures that follow.
        left: u32,
    },
    /// A process stops once more, because its machine is busy.
    Starve {
        /// The index of the busy machine.
        place: usize,
        /// The number of pauses that follow.
        left: u32,
    },
}

/// Maximum number of times in a row that a flapping link fails, or a busy machine pauses a process.
const REPEATS_MAX: u32 = 8;
/// Duration of each link failure and process pause. Shorter than an election timeout.
pub(super) const SHORT_MS: std::ops::Range<u64> = 50..600;

/// A type of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Partition,
    OneWay,
    Crash,
    Kill,
    Death,
    RestartAll,
    StalledSyncs,
    FailedSync,
    FullDisk,
    LostDisk,
    Skew,
    Jump,
    Storm,
    Pause,
    Slow,
    Flap,
    Busy,
    Join,
    Leave,
    Address,
    Transfer,
    Upgrade,
}

impl<P: Program> World<P> {
    /// Injects a fault of a type that this history allows.
    pub(super) fn fault(&mut self) -> Result<(), Violation> {
        let mix = &self.mix;
        let all = [
            (mix.partitions, Kind::Partition),
            (mix.one_way, Kind::OneWay),
            (mix.crashes, Kind::Crash),
            (mix.crashes, Kind::Crash),
            (mix.kills, Kind::Kill),
            (mix.deaths, Kind::Death),
            (mix.restart_all, Kind::RestartAll),
            (mix.stalled_syncs, Kind::StalledSyncs),
            (mix.failed_syncs, Kind::FailedSync),
            (mix.full_disks, Kind::FullDisk),
            (mix.lost_disks, Kind::LostDisk),
            (mix.skewed_clocks, Kind::Skew),
            (mix.jumping_clocks, Kind::Jump),
            (mix.storms, Kind::Storm),
            (mix.pauses, Kind::Pause),
            (mix.slow_followers, Kind::Slow),
            (mix.flapping_links, Kind::Flap),
            (mix.busy_machines, Kind::Busy),
            (mix.joins, Kind::Join),
            (mix.leaves, Kind::Leave),
            (mix.address_changes, Kind::Address),
            (mix.transfers, Kind::Transfer),
            (mix.old_members, Kind::Upgrade),
        ];
        let kinds: Vec<_> = all.iter().filter(|(on, _)| *on).map(|(_, kind)| *kind).collect();

        let interval = self.mix.interval_ms;
        let next = self.rng.random_range(interval / 4..interval * 2);
        self.queue.after(next, SimEvent::Fault);

        let up = self.up();
        if kinds.is_empty() || up.is_empty() {
            return Ok(());
        }
        let kind = kinds[self.rng.random_range(0..kinds.len())];
        let victim = up[self.rng.random_range(0..up.len())];
        let long = self.rng.random_range(200..3_000);
        let until_ms = self.queue.now_ms + long;
        self.note(format_args!("fault {kind:?} place {victim} for {long}"));

        match kind {
            Kind::Partition => self.partition(until_ms),
            Kind::OneWay => self.cut_one_way(until_ms),
            Kind::Crash => {
                self.crash(victim)?;
                // Some restart while earlier messages are still in flight.
                let pause = if self.rng.random_bool(0.3) { 5 } else { long };
                self.queue.after(pause, SimEvent::Start { place: victim });
            }
            Kind::Kill => {
                self.kill(victim);
                self.queue.after(long / 2, SimEvent::Start { place: victim });
            }
            Kind::Death => self.die(victim),
            Kind::RestartAll => {
                for place in up {
                    self.crash(place)?;
                    let pause = self.rng.random_range(10..1_500);
                    self.queue.after(pause, SimEvent::Start { place });
                }
            }
            Kind::StalledSyncs => self.places[victim].stalled_until_ms = until_ms,
            Kind::FailedSync => {
                let sync_fails_after = Some(self.rng.random_range(0..5));
                self.break_disk(victim, Faults { sync_fails_after, ..Faults::default() });
            }
            Kind::FullDisk => {
                let room = self.rng.random_range(0..40_000);
                let capacity_bytes = Some(self.places[victim].disk.used_bytes() + room);
                self.break_disk(victim, Faults { capacity_bytes, ..Faults::default() });
                self.queue.after(long, SimEvent::DelayedFault(DelayedFault::Room(victim)));
            }
            Kind::LostDisk => self.lose_disk(victim),
            Kind::Skew => self.places[victim].tick_ms = self.rng.random_range(55..180),
            Kind::Jump => self.jump(victim, 40)?,
            Kind::Storm => self.storm(victim),
            Kind::Pause => self.places[victim].paused_until_ms = until_ms,
            Kind::Slow => self.places[victim].slow_until_ms = until_ms,
            Kind::Flap => {
                let ends = (victim, up[self.rng.random_range(0..up.len())]);
                let left = self.rng.random_range(0..REPEATS_MAX);
                self.repeat(DelayedFault::Flap { ends, left });
            }
            Kind::Busy => {
                let left = self.rng.random_range(0..REPEATS_MAX);
                self.repeat(DelayedFault::Starve { place: victim, left });
            }
            Kind::Join => self.order(Order::Grow),
            Kind::Leave => self.order(Order::Shrink),
            Kind::Address => self.order(Order::Move(victim)),
            Kind::Transfer => self.order(Order::Transfer),
            Kind::Upgrade => {
                self.kill(victim);
                self.places[victim].newest_format = true;
                self.queue.after(long / 2, SimEvent::Start { place: victim });
            }
        }
        Ok(())
    }

    /// Advances a clock by at most this many ticks.
    fn jump(&mut self, place: usize, ticks_max: u32) -> Result<(), Violation> {
        for _ in 0..self.rng.random_range(1..ticks_max) {
            if let Some(running) = self.places[place].running_mut() {
                running.core.tick();
            }
            self.round(place)?;
        }
        Ok(())
    }

    /// Restarts all members, so that none knows a leader; then several campaign: see
    /// [`DelayedFault::Contest`].
    fn storm(&mut self, voter: usize) {
        for place in self.up() {
            self.kill(place);
            self.queue.after(1, SimEvent::Start { place });
        }
        self.queue.after(5, SimEvent::DelayedFault(DelayedFault::Contest { voter }));
    }

    /// Advances clocks so that members campaign at the same time, all but the first over slow
    /// connections. A voter loses power during the election, and sometimes the first candidate is
    /// cut off.
    fn contest(&mut self, voter: usize) -> Result<(), Violation> {
        let mut candidates: Vec<_> = self.up().into_iter().filter(|p| *p != voter).collect();
        if candidates.is_empty() {
            return Ok(());
        }
        let first = candidates.swap_remove(self.rng.random_range(0..candidates.len()));
        self.jump(first, 40)?;
        for place in candidates {
            if self.rng.random_bool(0.8) {
                self.jump(place, 40)?;
                self.places[place].slow_until_ms = self.queue.now_ms + 500;
            }
        }
        let after = self.rng.random_range(4..60);
        self.queue.after(after, SimEvent::DelayedFault(DelayedFault::Crash { voter, first }));
        Ok(())
    }

    /// Pauses a link or a process, and schedules the next pause.
    pub(super) fn repeat(&mut self, fault: DelayedFault) {
        let until_ms = self.queue.now_ms + self.rng.random_range(SHORT_MS);
        let next = match fault {
            DelayedFault::Flap { ends: (one, other), left } => {
                self.network.cut([(one, other), (other, one)].into(), until_ms);
                left.checked_sub(1).map(|left| DelayedFault::Flap { ends: (one, other), left })
            }
            DelayedFault::Starve { place, left } => {
                self.places[place].paused_until_ms = until_ms;
                left.checked_sub(1).map(|left| DelayedFault::Starve { place, left })
            }
            _ => None,
        };
        if let Some(next) = next {
            let pause = self.rng.random_range(SHORT_MS);
            let delay = until_ms - self.queue.now_ms + pause;
            self.queue.after(delay, SimEvent::DelayedFault(next));
        }
    }

    pub(super) fn sequel(&mut self, sequel: DelayedFault) -> Result<(), Violation> {
        match sequel {
            DelayedFault::Room(place) => {
                self.places[place].disk.set_faults(self.healthy_disk());
                Ok(())
            }
            DelayedFault::Contest { voter } if self.chaos => self.contest(voter),
            DelayedFault::Crash { voter, first }
                if self.chaos && self.places[voter].running().is_some() =>
            {
                self.crash(voter)?;
                if self.rng.random_bool(0.5) {
                    let others = (0..self.places.len()).filter(|place| *place != first);
                    self.network
                        .cut(others.map(|to| (first, to)).collect(), self.queue.now_ms + 1_500);
                }
                self.queue.after(2, SimEvent::Start { place: voter });
                Ok(())
            }
            DelayedFault::Flap { .. } | DelayedFault::Starve { .. } if self.chaos => {
                self.repeat(sequel);
                Ok(())
            }
            DelayedFault::Contest { .. }
            | DelayedFault::Crash { .. }
            | DelayedFault::Flap { .. }
            | DelayedFault::Starve { .. } => Ok(()),
        }
    }

    /// Returns the settings of a disk without injected faults. Only a sabotage can make it
    /// misbehave.
    pub(super) fn healthy_disk(&self) -> Faults {
        let syncs_lie = self.sabotage() == Some(super::Sabotage::SkipFsync);
        Faults { syncs_lie, ..Faults::default() }
    }

    fn break_disk(&mut self, place: usize, faults: Faults) {
        let syncs_lie = self.healthy_disk().syncs_lie;
        self.places[place].disk_fails = true;
        self.places[place].disk.set_faults(Faults { syncs_lie, ..faults });
    }

    fn partition(&mut self, until_ms: u64) {
        let side: Vec<bool> = self.places.iter().map(|_| self.rng.random_bool(0.5)).collect();
        let mut cut = BTreeSet::new();
        for from in 0..side.len() {
            for to in 0..side.len() {
                if side[from] != side[to] {
                    cut.insert((from, to));
                }
            }
        }
        self.network.cut(cut, until_ms);
    }

    fn cut_one_way(&mut self, until_ms: u64) {
        let mut cut = BTreeSet::new();
        for from in 0..self.places.len() {
            for to in 0..self.places.len() {
                if from != to && self.rng.random_bool(0.3) {
                    cut.insert((from, to));
                }
            }
        }
        self.network.cut(cut, until_ms);
    }

    /// Kills a member until all faults end, if the others remain a majority.
    fn die(&mut self, victim: usize) {
        let dead = self.places.iter().filter(|place| place.died_ms.is_some()).count();
        if 2 * (dead + 1) < self.members() {
            self.kill(victim);
            self.places[victim].died_ms = Some(self.queue.now_ms);
        }
    }

    /// Destroys a disk. One at a time: a group of three does not survive two.
    fn lose_disk(&mut self, victim: usize) {
        let Some(raft_id) = self.places[victim].raft_id else { return };
        if !self.may_lose_a_disk() {
            return;
        }
        self.end(victim);
        self.note(format_args!("the disk of place {victim} is gone"));
        if self.sabotage() == Some(super::Sabotage::ReuseId) {
            self.come_back_as(victim, raft_id);
            return;
        }
        self.places[victim].raft_id = None;
        self.places[victim].state = State::Empty;
        self.order(Order::Remove(raft_id));
    }
}
