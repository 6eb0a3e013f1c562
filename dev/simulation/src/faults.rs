//! Random faults. Each begins at a random time, and lasts from milliseconds to a minute.

use std::time::Duration;

use rand::{RngExt as _, rngs::StdRng, seq::IndexedRandom as _};

use crate::{
    Plan,
    plan::{interval, pick},
    timeline,
    world::{HostId, World, disk::Survival, network::Outages},
};

/// Fault durations in milliseconds: around the timeouts of raft, of TCP and of heartbeats, and
/// beyond all of them.
const DURATIONS: [u64; 8] = [50, 400, 1_500, 4_000, 8_000, 14_000, 25_000, 50_000];
/// The share of a daemon's partitions that cut only its link to one other daemon. Workers must
/// survive those.
const MANAGER_LINK_SHARE: f64 = 0.4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// A process is killed, as by `kill -9`.
    Kill,
    /// SIGTERM to a daemon, as in an upgrade.
    Terminate,
    PowerFailure,
    /// A power failure during a write of the raft log.
    TornWrite,
    HungDisk,
    /// The process does not run, as when it swaps or its virtual machine is paused.
    Stall,
    /// The machine is cut off from some or all others.
    Partition,
    OneWayPartition,
    /// A partition that comes and goes.
    FlappingLink,
    RefusedConnections,
    ClockJump,
    /// A worker loses power for good.
    LostWorker,
}

impl FaultKind {
    pub const ALL: [FaultKind; 12] = {
        use FaultKind::*;
        [
            Kill,
            Terminate,
            PowerFailure,
            TornWrite,
            HungDisk,
            Stall,
            Partition,
            OneWayPartition,
            FlappingLink,
            RefusedConnections,
            ClockJump,
            LostWorker,
        ]
    };
}

#[derive(Debug)]
enum Effect {
    /// The program is started again at the end.
    Stopped,
    HungDisk,
    Stall,
    /// These links are cut. With a period, only in the first half of each.
    Cut {
        links: Vec<(HostId, HostId)>,
        period: Option<Duration>,
    },
    Refusing,
    ClockOffset {
        milliseconds: i64,
    },
}

struct Fault {
    kind: FaultKind,
    host: HostId,
    effect: Effect,
    until: Duration,
}

pub struct Faults {
    kinds: Vec<FaultKind>,
    mean_interval: Duration,
    /// When the next fault begins.
    next: Option<Duration>,
    active: Vec<Fault>,
    rng: StdRng,
}

impl Faults {
    pub fn new(plan: &Plan) -> Faults {
        let (kinds, rng) = (plan.faults.clone(), plan.rng("faults"));
        Faults { kinds, mean_interval: plan.fault_interval, next: None, active: Vec::new(), rng }
    }

    pub fn start(&mut self, world: &World) {
        self.next = Some(world.now() + interval(&mut self.rng, self.mean_interval));
    }

    /// Ends all faults, and begins no more.
    pub fn end(&mut self, world: &mut World) {
        self.next = None;
        self.active.iter_mut().for_each(|fault| fault.until = world.now());
    }

    /// Begins no more faults.
    pub fn pause(&mut self) {
        self.next = None;
    }

    pub fn stall(&mut self, host: HostId, until: Duration) {
        self.active.push(Fault { kind: FaultKind::Stall, host, effect: Effect::Stall, until });
    }

    /// Cuts a machine off from these others until this time.
    pub fn cut(&mut self, host: HostId, others: &[HostId], until: Duration) {
        let links = others.iter().flat_map(|&other| [(host, other), (other, host)]).collect();
        let effect = Effect::Cut { links, period: None };
        self.active.push(Fault { kind: FaultKind::Partition, host, effect, until });
    }

    /// Turns a machine off until this time.
    pub fn power_off(&mut self, world: &mut World, host: HostId, until: Duration) {
        world.power_off(host);
        self.active.push(Fault {
            kind: FaultKind::PowerFailure,
            host,
            effect: Effect::Stopped,
            until,
        });
    }

    pub fn step(&mut self, world: &mut World) {
        for host in 0..world.daemons().count() {
            let machine = &world.machines[host];
            if machine.host.disk.has_lost_power() {
                timeline::record(
                    "fault",
                    format_args!("{} loses power in a write", machine.host.name),
                );
                world.power_off(host);
            } else if machine.daemon().is_some_and(|process| process.has_exited()) {
                world.kill(host);
            }
        }
        if self.next.is_some_and(|next| next <= world.now()) {
            self.start(world);
            self.begin(world);
        }
        let now = world.now();
        for fault in self.active.extract_if(.., |fault| fault.until <= now) {
            let host = &world.machines[fault.host].host;
            timeline::record("fault", format_args!("{:?} of {} ends", fault.kind, host.name));
        }
        self.apply(world);
    }

    fn begin(&mut self, world: &mut World) {
        let Some(&kind) = self.kinds.choose(&mut self.rng) else { return };
        let Some(host) = self.target(kind, world) else { return };
        let duration = Duration::from_millis(pick(&mut self.rng, &DURATIONS));
        let duration = duration.mul_f64(self.rng.random_range(0.7..1.3));
        let effect = self.cause(kind, host, world);
        let name = &world.machines[host].host.name;
        timeline::record(
            "fault",
            format_args!("{kind:?} of {name} for {duration:.1?}: {effect:?}"),
        );
        self.active.push(Fault { kind, host, effect, until: world.now() + duration });
    }

    /// The leader is hit most often.
    fn target(&mut self, kind: FaultKind, world: &World) -> Option<HostId> {
        let daemons: Vec<HostId> = world.daemons().map(|machine| machine.host.id).collect();
        let workers: Vec<HostId> = world.workers().map(|(machine, _)| machine.host.id).collect();
        let needs_daemon =
            matches!(kind, FaultKind::Terminate | FaultKind::TornWrite | FaultKind::HungDisk);
        let candidates = match (world.leader(), self.rng.random_range(0..3)) {
            _ if kind == FaultKind::LostWorker => workers[1..].to_vec(),
            (Some(leader), 0) => vec![leader.host.id],
            (_, 1) if !needs_daemon => workers,
            _ => daemons,
        };
        candidates.choose(&mut self.rng).copied()
    }

    fn cause(&mut self, kind: FaultKind, host: HostId, world: &mut World) -> Effect {
        let rng = &mut self.rng;
        let share = pick(rng, &[0.4, 1.0]);
        let others =
            (0..world.machines.len()).filter(|other| *other != host && rng.random_bool(share));
        let mut outgoing: Vec<_> = others.map(|other| (host, other)).collect();
        if host < world.daemons().count() && rng.random_bool(MANAGER_LINK_SHARE) {
            let other = rng.random_range(0..world.daemons().count());
            outgoing = (other != host).then_some((host, other)).into_iter().collect();
        }
        let incoming: Vec<_> = outgoing.iter().map(|&(from, to)| (to, from)).collect();
        let both = [outgoing.clone(), incoming.clone()].concat();

        match kind {
            FaultKind::Kill => world.kill(host),
            FaultKind::Terminate => {
                world.machines[host].daemon().into_iter().for_each(|process| process.terminate())
            }
            FaultKind::PowerFailure => world.power_off(host),
            FaultKind::TornWrite => {
                let survival =
                    pick(rng, &[Survival::Nothing, Survival::Beginning, Survival::Everything]);
                world.machines[host].host.disk.fail_at_next_operation(survival);
            }
            FaultKind::LostWorker => {
                world.power_off(host);
                world.machines[host].is_lost = true;
            }
            FaultKind::HungDisk => return Effect::HungDisk,
            FaultKind::Stall => return Effect::Stall,
            FaultKind::Partition => return Effect::Cut { links: both, period: None },
            FaultKind::OneWayPartition => {
                return Effect::Cut {
                    links: if rng.random() { outgoing } else { incoming },
                    period: None,
                };
            }
            FaultKind::FlappingLink => {
                let period = Duration::from_millis(pick(rng, &[500, 2_500, 7_000]));
                return Effect::Cut { links: both, period: Some(period) };
            }
            FaultKind::RefusedConnections => return Effect::Refusing,
            FaultKind::ClockJump => {
                return Effect::ClockOffset {
                    milliseconds: pick(rng, &[-600_000, -8_000, 8_000, 600_000]),
                };
            }
        }
        Effect::Stopped
    }

    /// Gives the world the effects of the active faults, which may overlap, and starts programs as
    /// systemd would.
    fn apply(&self, world: &mut World) {
        let mut outages = Outages::default();
        for host in 0..world.machines.len() {
            let (mut is_stopped, mut is_hung, mut is_stalled, mut offset) =
                (false, false, false, 0);
            for fault in self.active.iter().filter(|fault| fault.host == host) {
                match &fault.effect {
                    Effect::Stopped => is_stopped = true,
                    Effect::HungDisk => is_hung = true,
                    Effect::Stall => is_stalled = true,
                    Effect::ClockOffset { milliseconds } => offset = *milliseconds,
                    Effect::Refusing => outages.refusing.extend([host]),
                    Effect::Cut { links, period } => {
                        let is_up =
                            |period: Duration| world.now().div_duration_f64(period).fract() >= 0.5;
                        outages.cut.extend(links.iter().filter(|_| !period.is_some_and(is_up)));
                    }
                }
            }

            let machine = &mut world.machines[host];
            machine.host.disk.set_hung(is_hung);
            machine.host.is_stalled = is_stalled;
            machine.host.set_clock_offset(offset);
            if !is_stopped && !machine.is_lost && !machine.is_clone {
                machine.host.disk.cancel_failure();
                if !machine.is_started {
                    world.start(host);
                }
            }
        }

        world.network.lock().outages = outages;
    }
}
