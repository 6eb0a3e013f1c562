//! Derives a simulation's parameters from its seed: group size, duration, faults, settings.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng as _};

use super::sabotage::Sabotage;
use crate::Timing;

/// The limits of a simulation. The seed chooses within them.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// Minimum members at the start. The seed adds up to two.
    pub nodes_min: usize,
    /// Places that can run a member: at least `nodes_min` plus two.
    pub places: usize,
    /// Duration of the faults in virtual milliseconds.
    pub chaos_ms: u64,
    /// Maximum time to heal afterwards. Twenty election timeouts allow for a few split votes, a
    /// snapshot and a join.
    pub heal_ms_max: u64,
    /// A bug to inject.
    pub sabotage: Option<Sabotage>,
    /// Whether to print the history to standard error.
    pub print: bool,
}

impl Default for Scenario {
    fn default() -> Self {
        Self {
            nodes_min: 3,
            places: 6,
            chaos_ms: 12_000,
            heal_ms_max: 30_000,
            sabotage: None,
            print: false,
        }
    }
}

/// The faults of a seed and their frequency. Every seed omits some, because faults mask each other
/// if all occur constantly.
#[derive(Clone, Debug, Default)]
pub(super) struct FaultMix {
    /// Lost messages, per thousand.
    pub loss: u32,
    /// Duplicated messages, per thousand.
    pub duplication: u32,
    /// Messages delayed by up to half a second, per thousand.
    pub delay: u32,
    pub partitions: bool,
    pub one_way: bool,
    pub crashes: bool,
    pub kills: bool,
    /// Members that die and do not come back while there are faults.
    pub deaths: bool,
    pub restart_all: bool,
    pub stalled_syncs: bool,
    pub failed_syncs: bool,
    pub full_disks: bool,
    pub lost_disks: bool,
    pub skewed_clocks: bool,
    pub jumping_clocks: bool,
    pub storms: bool,
    pub pauses: bool,
    pub slow_followers: bool,
    /// Links that fail and work again many times in a row.
    pub flapping_links: bool,
    /// Machines whose processes run only now and then.
    pub busy_machines: bool,
    pub joins: bool,
    pub leaves: bool,
    pub address_changes: bool,
    pub transfers: bool,
    /// Some members do not support the newest entry format until they are upgraded.
    pub old_members: bool,
    /// Some members send snapshots like etcd's raft.
    pub etcd_snapshots: bool,
    /// Mean time between faults in virtual milliseconds.
    pub interval_ms: u64,
}

impl FaultMix {
    pub(super) fn draw(rng: &mut StdRng) -> Self {
        if rng.random_range(0..8) == 0 {
            return Self::only_storms(rng);
        }

        let mut often = |max: u32| if rng.random_bool(0.5) { rng.random_range(0..max) } else { 0 };
        let (loss, duplication, delay) = (often(200), often(100), often(100));
        let mut on = || rng.random_bool(0.5);
        Self {
            loss,
            duplication,
            delay,
            partitions: on(),
            one_way: on(),
            crashes: on(),
            kills: on(),
            deaths: on(),
            restart_all: on(),
            stalled_syncs: on(),
            failed_syncs: on(),
            full_disks: on(),
            lost_disks: on(),
            skewed_clocks: on(),
            jumping_clocks: on(),
            storms: on(),
            pauses: on(),
            slow_followers: on(),
            joins: on(),
            leaves: on(),
            address_changes: on(),
            transfers: on(),
            old_members: on(),
            etcd_snapshots: on(),
            flapping_links: on(),
            busy_machines: on(),
            interval_ms: rng.random_range(100..1500),
        }
    }
}

impl FaultMix {
    /// Draws a mix of only contested elections with a crash during each, to test that votes are
    /// durable.
    fn only_storms(rng: &mut StdRng) -> Self {
        Self { storms: true, interval_ms: rng.random_range(700..2_000), ..Self::default() }
    }

    /// Returns whether this history has only contested elections.
    pub(super) fn is_storms(&self) -> bool {
        self.storms && !self.crashes && !self.partitions && !self.kills && !self.joins
    }
}

/// Draws the group's tick settings: usually Skep's, sometimes without pre-votes, as in a group with
/// a stock manager.
pub(super) fn timing(rng: &mut StdRng, mix: &FaultMix) -> Timing {
    // Pre-votes prevent most contested elections.
    let pre_vote = rng.random_bool(if mix.is_storms() { 0.2 } else { 0.8 });
    Timing { pre_vote, ..Timing::fast() }
}

/// One in this many histories has distant members.
const FAR_APART_ONE_IN: u32 = 5;
/// Latency between distant members. With other delays, a round trip stays below the election
/// timeout.
const FAR_WAY_MS: std::ops::Range<u64> = 20..450;

/// Draws the minimum latency of every message. Uses a separate random source, so that the draw does
/// not affect the rest of the history.
pub(super) fn way_ms(seed: u64) -> u64 {
    let mut rng = StdRng::seed_from_u64(!seed);
    if rng.random_range(0..FAR_APART_ONE_IN) == 0 { rng.random_range(FAR_WAY_MS) } else { 0 }
}
