//! Draws the rounds of a run from its seed. Pure, so the rounds do not depend on timing.

use std::time::Duration;

use rand::{Rng as _, SeedableRng as _, rngs::StdRng};

use crate::workload::{Order, Release};

const SHORT_FAULT_SECONDS: std::ops::RangeInclusive<u64> = 10..=60;
/// Longer than the two minutes after which an outage must be reported.
const LONG_FAULT_SECONDS: std::ops::RangeInclusive<u64> = 140..=220;
const LONG_FAULT_SHARE: f64 = 0.15;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Operation {
    Deploy(Release, Order),
    /// Moves the database this many machines further.
    Move(usize),
    /// The machine stays drained until the end of the round.
    Drain(usize),
    Backup,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultKind {
    PowerCut,
    CutOff,
    Freeze,
    FrozenEngine,
    FullDisk,
}

#[derive(Debug, PartialEq)]
pub struct Fault {
    pub kind: FaultKind,
    pub machines: Vec<usize>,
    pub length: Duration,
    /// The fault begins this long after the start of the operation, instead of after its end.
    pub interrupts_after: Option<Duration>,
}

#[derive(Debug, PartialEq)]
pub struct Round {
    pub operation: Operation,
    pub fault: Option<Fault>,
}

pub struct Plan {
    rng: StdRng,
    machines: usize,
    is_site_down: bool,
}

impl Operation {
    pub fn name(self) -> String {
        match self {
            Operation::Deploy(release, order) => {
                format!("deployment, {}, {}", release.name(), order.name())
            }
            Operation::Move(_) => "volume move".to_owned(),
            Operation::Drain(_) => "drain".to_owned(),
            Operation::Backup => "backup".to_owned(),
        }
    }

    /// Only then can a loss be blamed on a fault that interrupts the operation.
    pub fn keeps_all_tasks(self) -> bool {
        matches!(self, Operation::Deploy(Release::Good, _) | Operation::Move(_) | Operation::Backup)
    }
}

impl FaultKind {
    pub fn name(self) -> &'static str {
        match self {
            FaultKind::PowerCut => "power cut",
            FaultKind::CutOff => "cut off",
            FaultKind::Freeze => "frozen machine",
            FaultKind::FrozenEngine => "frozen dockerd",
            FaultKind::FullDisk => "full disk",
        }
    }
}

impl Plan {
    pub fn new(seed: u64, machines: usize) -> Plan {
        Plan { rng: StdRng::seed_from_u64(seed), machines, is_site_down: false }
    }

    pub fn next_round(&mut self) -> Round {
        let operation = self.operation();
        self.is_site_down = matches!(operation, Operation::Deploy(Release::NotListening, _));
        // Without a task that serves, a fault would show nothing.
        let fault = (!self.is_site_down).then(|| self.fault(operation));
        Round { operation, fault }
    }

    fn operation(&mut self) -> Operation {
        let order = if self.rng.random() { Order::StartFirst } else { Order::StopFirst };
        if self.is_site_down {
            return Operation::Deploy(Release::Good, order);
        }
        // A single machine has no target for a move or a drain.
        match self.rng.random_range(0..if self.machines == 1 { 20 } else { 30 }) {
            0..7 => Operation::Deploy(Release::Good, order),
            7..11 => Operation::Deploy(Release::Crashing, order),
            11..15 => Operation::Deploy(Release::MissingImage, order),
            15 => Operation::Deploy(Release::NotListening, order),
            16..20 => Operation::Backup,
            20..26 => Operation::Move(self.rng.random_range(1..self.machines)),
            _ => Operation::Drain(self.rng.random_range(0..self.machines)),
        }
    }

    fn fault(&mut self, operation: Operation) -> Fault {
        let rng = &mut self.rng;
        let one = vec![rng.random_range(0..self.machines)];
        let (kind, machines) = match rng.random_range(0..12) {
            0 => (FaultKind::PowerCut, (0..self.machines).collect()),
            1..4 => (FaultKind::PowerCut, one),
            4..6 => (FaultKind::CutOff, one),
            6..8 => (FaultKind::Freeze, one),
            8..10 => (FaultKind::FrozenEngine, one),
            _ => (FaultKind::FullDisk, one),
        };
        let is_long = rng.random_bool(LONG_FAULT_SHARE);
        let seconds = if is_long { LONG_FAULT_SECONDS } else { SHORT_FAULT_SECONDS };
        let length = Duration::from_secs(rng.random_range(seconds));
        let interrupts_after = (operation.keeps_all_tasks() && rng.random())
            .then(|| Duration::from_millis(rng.random_range(500..8000)));
        Fault { kind, machines, length, interrupts_after }
    }
}
