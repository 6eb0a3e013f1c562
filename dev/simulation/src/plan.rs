//! The plan of a history: the parameters that its seed determines before it begins.

use std::time::Duration;

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};

use crate::{faults::FaultKind, operator::Operation};

/// The seeds that are a multiple of this test the autoscaler.
const AUTOSCALED_EVERY: u64 = 50;
/// The other multiples of this have faults. The rest have rollouts, which take a seventh of the
/// time.
const FAULTS_EVERY: u64 = 4;
/// But the multiples of this among them have users.
const USERS_EVERY: u64 = 5;
/// And the multiples of this among the rest have volumes.
const VOLUMES_EVERY: u64 = 7;

/// And the multiples of this among the rest have cluster volumes.
const PLUGINS_EVERY: u64 = 11;
/// And the multiples of this among the rest have HTTPS.
const HTTPS_EVERY: u64 = 13;
/// And the multiples of this among the rest have updates of images, and reboots.
const MAINTENANCE_EVERY: u64 = 47;

/// The subject of a history.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Scenario {
    /// Random operations that overlap with each other and with faults.
    Faults,
    /// Workers report a noisy load, by which a service is autoscaled.
    Autoscaling,
    /// Commands for one service, whose results are checked one by one.
    Rollouts,
    /// A deployer tries everything, while its rights change.
    Users,
    /// A pinned volume moves between workers, amid updates, drains and faults.
    Volumes,
    /// Services compete for cluster volumes, whose plugin is slow and fails.
    Plugins,
    /// Services get, change and lose host names, which proxies serve.
    Https,
    /// Tags get new digests, and machines need reboots, in windows that are always open.
    Maintenance,
    /// A worker or a manager is cloned, and both machines run.
    Clones,
    /// Daemons stop the only task of a service, and containers that the user has started by hand.
    Stops,
}

/// The size of a swarm, and the operations and faults of one history. Each seed has a random subset
/// of them: with all of them in each history, rare combinations would hide behind frequent ones.
#[derive(Debug)]
pub struct Plan {
    pub(crate) seed: u64,
    /// Daemons that join as managers.
    pub(crate) managers: usize,
    /// Daemons that join as workers, and can be promoted.
    pub(crate) spare_daemons: usize,
    /// Workers that run tasks.
    pub(crate) workers: usize,
    /// How long operations and faults go on.
    pub(crate) duration: Duration,
    pub(crate) operations: Vec<Operation>,
    /// Mean time between two operations.
    pub(crate) operation_interval: Duration,
    pub(crate) faults: Vec<FaultKind>,
    /// Mean time between two faults.
    pub(crate) fault_interval: Duration,
    /// The longest one-way delay of a working link.
    pub(crate) latency: Duration,
    /// Raft entries between two snapshots.
    pub(crate) snapshot_interval: u64,
    pub(crate) scenario: Scenario,
}

impl Plan {
    /// The plan of a seed.
    pub fn new(seed: u64) -> Plan {
        let plan = Plan::with_faults(seed);
        if seed.is_multiple_of(AUTOSCALED_EVERY) {
            plan.autoscaled()
        } else if seed.is_multiple_of(FAULTS_EVERY) {
            plan
        } else if seed.is_multiple_of(USERS_EVERY) {
            Plan::with_users(seed)
        } else if seed.is_multiple_of(VOLUMES_EVERY) {
            Plan::with_volumes(seed)
        } else if seed.is_multiple_of(PLUGINS_EVERY) {
            Plan::with_plugins(seed)
        } else if seed.is_multiple_of(HTTPS_EVERY) {
            Plan::with_https(seed)
        } else if seed.is_multiple_of(MAINTENANCE_EVERY) {
            Plan::with_maintenance(seed)
        } else {
            plan.rollouts()
        }
    }

    /// A history with users, whatever the seed.
    pub fn with_users(seed: u64) -> Plan {
        Plan {
            scenario: Scenario::Users,
            managers: 3,
            spare_daemons: 0,
            workers: 1,
            operations: Vec::new(),
            faults: vec![FaultKind::Kill, FaultKind::Terminate, FaultKind::Partition],
            fault_interval: Duration::from_secs(10),
            latency: Duration::ZERO,
            ..Plan::with_faults(seed)
        }
    }

    /// A history with moves of a volume, whatever the seed.
    pub fn with_volumes(seed: u64) -> Plan {
        use Operation::*;
        let mut plan = Plan::with_storage(seed);
        plan.operations.extend([UseVolume; 8]);
        plan.operations.push(AcceptVolume);
        let others: [&[Operation]; 3] = [&[], &[PruneVolume], &[Restore; 3]];
        let others = pick(&mut plan.rng("volumes"), &others);
        plan.operations.extend(others);
        plan
    }

    /// Returns the base plan for the histories of local volumes, cluster volumes and HTTPS.
    fn with_storage(seed: u64) -> Plan {
        use Operation::*;
        let mut plan = Plan::with_faults(seed);
        plan.operations.retain(|one| {
            matches!(
                one,
                Update
                    | RollBack
                    | Remove
                    | Drain
                    | SetAvailability
                    | Rebalance
                    | TransferLeadership
            )
        });
        Plan {
            scenario: Scenario::Volumes,
            managers: plan.managers.min(3),
            spare_daemons: 0,
            workers: plan.workers.clamp(2, 3),
            duration: Duration::from_secs(30),
            operation_interval: Duration::from_secs(2),
            ..plan
        }
    }

    /// A history with cluster volumes and a secret driver, whatever the seed.
    pub fn with_plugins(seed: u64) -> Plan {
        use Operation::*;
        let mut plan = Plan::with_storage(seed);
        plan.operations.extend([UseClusterVolume; 4].into_iter().chain([Update, Drain]));
        Plan { scenario: Scenario::Plugins, operation_interval: Duration::from_secs(1), ..plan }
    }

    /// A history with proxies and a CA, whatever the seed.
    pub fn with_https(seed: u64) -> Plan {
        use Operation::*;
        let mut plan = Plan::with_storage(seed);
        plan.operations.extend([UseHttps; 8].into_iter().chain([Update, Scale, Label]));
        // A delay that began while the clock was ahead would outlast the history.
        plan.faults.retain(|kind| !matches!(kind, FaultKind::ClockJump));
        Plan { scenario: Scenario::Https, operation_interval: Duration::from_secs(1), ..plan }
    }

    /// A history with updates of images and reboots, whatever the seed.
    pub fn with_maintenance(seed: u64) -> Plan {
        use FaultKind::*;
        let plan = Plan::with_faults(seed);
        let rng = &mut plan.rng("maintenance plan");
        let managers = pick(rng, &[1, 3, 3, 3]);
        let faults: [&[FaultKind]; 3] = [&[], &[Kill, Terminate], &[Kill, Partition, Stall]];
        Plan {
            scenario: Scenario::Maintenance,
            managers,
            spare_daemons: 0,
            workers: managers + pick(rng, &[0, 1]),
            duration: Duration::from_secs(240),
            operations: Vec::new(),
            faults: pick(rng, &faults).into(),
            fault_interval: Duration::from_secs(pick(rng, &[25, 60])),
            ..plan
        }
    }

    /// A history in which a machine is cloned, whatever the seed.
    pub fn with_clones(seed: u64) -> Plan {
        use Operation::*;
        let plan = Plan::with_faults(seed);
        Plan {
            scenario: Scenario::Clones,
            managers: pick(&mut plan.rng("clones plan"), &[1, 3, 3, 3]),
            spare_daemons: 1,
            workers: 2,
            operations: vec![Write, TransferLeadership],
            operation_interval: Duration::from_millis(500),
            faults: Vec::new(),
            ..plan
        }
    }

    /// A history in which daemons stop containers, whatever the seed.
    pub fn with_stops(seed: u64) -> Plan {
        use FaultKind::*;
        let plan = Plan::with_faults(seed);
        let rng = &mut plan.rng("stops plan");
        let managers = pick(rng, &[1, 3]);
        let faults: [&[FaultKind]; 3] = [&[], &[], &[Kill, Terminate, Partition, Stall]];
        Plan {
            scenario: Scenario::Stops,
            managers,
            spare_daemons: 0,
            workers: managers,
            duration: Duration::from_secs(120),
            operations: Vec::new(),
            faults: pick(rng, &faults).into(),
            fault_interval: Duration::from_secs(10),
            ..plan
        }
    }

    fn with_faults(seed: u64) -> Plan {
        let rng = &mut StdRng::seed_from_u64(seed);
        Plan {
            seed,
            scenario: Scenario::Faults,
            managers: pick(rng, &[1, 3, 3, 3, 3, 4, 5]),
            spare_daemons: pick(rng, &[0, 0, 1]),
            workers: pick(rng, &[1, 2, 2, 3, 3, 4, 5]),
            duration: Duration::from_secs(pick(rng, &[20, 40, 60, 90])),
            operations: Operation::ALL.into_iter().filter(|_| rng.random_bool(0.6)).collect(),
            operation_interval: Duration::from_millis(pick(rng, &[500, 1_500, 3_000])),
            faults: FaultKind::ALL.into_iter().filter(|_| rng.random_bool(0.35)).collect(),
            fault_interval: Duration::from_secs(pick(rng, &[3, 8, 20])),
            latency: Duration::from_millis(pick(rng, &[0, 0, 3, 25])),
            snapshot_interval: pick(rng, &[20, 100, 10_000]),
        }
    }

    /// A small swarm. The history has its own commands, and kills the leader itself.
    fn rollouts(self) -> Plan {
        Plan {
            scenario: Scenario::Rollouts,
            managers: 1,
            spare_daemons: 0,
            workers: 3,
            operations: Vec::new(),
            faults: Vec::new(),
            ..self
        }
    }

    /// The autoscaler's windows are minutes long. So its histories are longer, and have little else
    /// than changes of leader.
    fn autoscaled(self) -> Plan {
        Plan {
            scenario: Scenario::Autoscaling,
            managers: 3,
            spare_daemons: 0,
            duration: Duration::from_secs(15 * 60),
            operations: vec![Operation::TransferLeadership],
            operation_interval: Duration::from_secs(240),
            faults: vec![
                FaultKind::Kill,
                FaultKind::Terminate,
                FaultKind::Partition,
                FaultKind::Stall,
            ],
            fault_interval: Duration::from_secs(150),
            ..self
        }
    }

    /// Returns this plan with 3 managers and 5 workers, the reference size for measuring speed.
    #[must_use]
    pub fn with_reference_size(self) -> Plan {
        Plan { managers: 3, spare_daemons: 0, workers: 5, ..self }
    }

    /// A generator for one part of the simulation, so that a change of one part leaves the choices
    /// of the others alone.
    pub(crate) fn rng(&self, part: &str) -> StdRng {
        let mix = |seed: u64, byte| seed.wrapping_mul(257).wrapping_add(u64::from(byte));
        StdRng::seed_from_u64(part.bytes().fold(self.seed, mix))
    }
}

/// Picks one of the choices at random. There must be at least one.
pub(crate) fn pick<T: Copy>(rng: &mut StdRng, choices: &[T]) -> T {
    *choices.choose(rng).expect("there are choices")
}

/// A time between random events with this mean. Short ones are the most likely, so events often
/// overlap.
pub(crate) fn interval(rng: &mut StdRng, mean: Duration) -> Duration {
    mean.mul_f64(3.0 * rng.random::<f64>().powi(2))
}
