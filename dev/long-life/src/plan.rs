//! Draws the rounds of a run from its seed. Pure, so the rounds do not depend on timing.

use std::{collections::VecDeque, time::Duration};

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

use crate::{
    blog::BlogRevision,
    workload::{Order, Revision, Service},
};

const SHORT_FAULT_SECONDS: std::ops::RangeInclusive<u64> = 10..=60;
/// Longer than the two minutes after which an outage must be reported.
const LONG_FAULT_SECONDS: std::ops::RangeInclusive<u64> = 140..=220;
const LONG_FAULT_SHARE: f64 = 0.15;
/// The time between the stop of an engine and its start.
const RESTART_DELAY: Duration = Duration::from_secs(1);
const DOCKER_COMMANDS: usize = 50;

/// One or more rounds that belong together.
#[derive(Clone, Copy, Debug, PartialEq, clap::ValueEnum)]
pub enum Scenario {
    /// A revision of the blog with a new secret, and then one that crashes
    Revisions,
    /// Two revisions of the blog, and a rollback
    Rollback,
    /// A name with a wrong port is left, and then the whole blog goes down
    HiddenOutage,
    /// Docker is pruned, and then restarted
    Prune,
    /// A backup to the repository
    Backup,
    /// IP forwarding is off for over two minutes
    Forwarding,
    /// Docker's commands restart, stop, start, kill, pause and remove containers of tasks, 50 times
    Containers,
}

/// A command of Docker for the container of a task.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Verb {
    Restart,
    Stop,
    /// For a container that has exited.
    Start,
    Kill,
    /// The container is resumed after a moment.
    Pause,
    Remove,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct DockerCommand {
    pub verb: Verb,
    /// The time since the previous command.
    pub delay: Duration,
    /// Chooses among the containers that exist then.
    pub target: u32,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Operation {
    /// Deploys the shop with `skep stack deploy`.
    Deploy(Revision, Order),
    /// Builds and deploys the blog with `skep up`.
    Up(BlogRevision),
    /// Returns the blog to its previous deployment.
    Rollback,
    Prune(usize),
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
    EngineRestart,
    ForwardingOff,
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
pub enum Round {
    Operate(Operation, Option<Fault>),
    /// A fault that is not shortened at the end of a run.
    FaultOnly(Fault),
    /// The blog's task is killed, and its successors exit, for over two minutes.
    BreakBlog,
    Docker(Vec<DockerCommand>),
}

pub struct Plan {
    rng: StdRng,
    machines: usize,
    /// The rest of the scenarios that have begun.
    queued: VecDeque<Round>,
}

impl Operation {
    pub fn name(self) -> String {
        match self {
            Operation::Deploy(revision, order) => {
                format!("deployment, {}, {}", revision.name(), order.name())
            }
            Operation::Up(revision) => format!("skep up with a build, {}", revision.name()),
            Operation::Rollback => "rollback".to_owned(),
            Operation::Prune(_) => "prune of Docker".to_owned(),
            Operation::Move(_) => "volume move".to_owned(),
            Operation::Drain(_) => "drain".to_owned(),
            Operation::Backup => "backup".to_owned(),
        }
    }

    /// Returns whether the operation keeps all tasks when nothing disturbs it. Only then can a loss
    /// be blamed on a fault that interrupts the operation.
    pub fn keeps_all_tasks(self) -> bool {
        matches!(
            self,
            Operation::Deploy(Revision::Good, _)
                | Operation::Up(BlogRevision::Good)
                | Operation::Move(_)
                | Operation::Backup
        )
    }

    /// The service that it updates.
    pub fn service(self) -> Option<Service> {
        match self {
            Operation::Deploy(..) => Some(Service::Web),
            Operation::Up(_) | Operation::Rollback => Some(Service::Blog),
            _ => None,
        }
    }

    pub fn has_bad_revision(self) -> bool {
        match self {
            Operation::Deploy(revision, _) => revision != Revision::Good,
            _ => self == Operation::Up(BlogRevision::Crashing),
        }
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
            FaultKind::EngineRestart => "restart of Docker",
            FaultKind::ForwardingOff => "forwarding off",
        }
    }
}

impl Plan {
    pub fn new(seed: u64, machines: usize, first: &[Scenario]) -> Plan {
        let mut plan = Plan { rng: StdRng::seed_from_u64(seed), machines, queued: VecDeque::new() };
        for &scenario in first {
            plan.queue_scenario(scenario);
        }
        plan
    }

    /// Returns the next round to run. When the time is over, only the scenarios that have begun are
    /// finished.
    pub fn next_round(&mut self, is_time_over: bool) -> Option<Round> {
        if self.queued.is_empty() && !is_time_over {
            self.queue_random();
        }
        self.queued.pop_front()
    }

    fn queue_random(&mut self) {
        let order = if self.rng.random() { Order::StartFirst } else { Order::StopFirst };
        let deploy = |revision| Operation::Deploy(revision, order);
        // A single machine has no target for a move or a drain.
        let operation = match self.rng.random_range(0..if self.machines == 1 { 30 } else { 40 }) {
            0..2 => return self.queue_scenario(Scenario::Containers),
            2..5 => deploy(Revision::Good),
            5..8 => deploy(Revision::Crashing),
            8..11 => deploy(Revision::MissingImage),
            11 => {
                // Without a task that serves, a fault would show nothing.
                self.queued.push_back(Round::Operate(deploy(Revision::NotListening), None));
                deploy(Revision::Good)
            }
            12..15 => Operation::Up(BlogRevision::Good),
            15..18 => Operation::Prune(self.machine()),
            18..22 => return self.queue_scenario(Scenario::Backup),
            22..26 => return self.queue_scenario(Scenario::Revisions),
            26 => return self.queue_scenario(Scenario::Rollback),
            27..29 => return self.queue_scenario(Scenario::HiddenOutage),
            29 => return self.queue_scenario(Scenario::Forwarding),
            30..36 => Operation::Move(self.rng.random_range(1..self.machines)),
            _ => Operation::Drain(self.machine()),
        };
        let round = self.with_fault(operation);
        self.queued.push_back(round);
    }

    fn queue_scenario(&mut self, scenario: Scenario) {
        let up = |revision| Round::Operate(Operation::Up(revision), None);
        let rounds = match scenario {
            Scenario::Revisions => {
                vec![up(BlogRevision::Good), self.with_fault(Operation::Up(BlogRevision::Crashing))]
            }
            Scenario::Rollback => {
                let rollback = self.with_fault(Operation::Rollback);
                vec![up(BlogRevision::Good), up(BlogRevision::Good), rollback]
            }
            Scenario::HiddenOutage => vec![up(BlogRevision::WrongPort), Round::BreakBlog],
            Scenario::Prune => {
                let machine = self.machine();
                let restart = Fault::new(FaultKind::EngineRestart, machine, RESTART_DELAY);
                vec![Round::Operate(Operation::Prune(machine), Some(restart))]
            }
            Scenario::Backup => vec![self.with_fault(Operation::Backup)],
            Scenario::Containers => {
                vec![Round::Docker((0..DOCKER_COMMANDS).map(|_| self.docker_command()).collect())]
            }
            Scenario::Forwarding => {
                let length = Duration::from_secs(*LONG_FAULT_SECONDS.start());
                vec![Round::FaultOnly(Fault::new(FaultKind::ForwardingOff, self.machine(), length))]
            }
        };
        self.queued.extend(rounds);
    }

    fn docker_command(&mut self) -> DockerCommand {
        use Verb::*;
        let verbs = [Restart, Stop, Start, Kill, Pause, Remove];
        DockerCommand {
            verb: verbs[self.rng.random_range(0..verbs.len())],
            delay: Duration::from_millis(self.rng.random_range(0..4000)),
            target: self.rng.random(),
        }
    }

    fn machine(&mut self) -> usize {
        self.rng.random_range(0..self.machines)
    }

    fn with_fault(&mut self, operation: Operation) -> Round {
        let one = vec![self.machine()];
        let rng = &mut self.rng;
        let (kind, machines) = match rng.random_range(0..15) {
            0 => (FaultKind::PowerCut, (0..self.machines).collect()),
            1..4 => (FaultKind::PowerCut, one),
            4..6 => (FaultKind::CutOff, one),
            6..8 => (FaultKind::Freeze, one),
            8..10 => (FaultKind::FrozenEngine, one),
            10..12 => (FaultKind::FullDisk, one),
            _ => (FaultKind::EngineRestart, one),
        };
        let length = match kind {
            FaultKind::EngineRestart => RESTART_DELAY,
            _ if rng.random_bool(LONG_FAULT_SHARE) => {
                Duration::from_secs(rng.random_range(LONG_FAULT_SECONDS))
            }
            _ => Duration::from_secs(rng.random_range(SHORT_FAULT_SECONDS)),
        };
        let interrupts_after = (operation.keeps_all_tasks() && rng.random())
            .then(|| Duration::from_millis(rng.random_range(500..8000)));
        Round::Operate(operation, Some(Fault { kind, machines, length, interrupts_after }))
    }
}

impl Fault {
    fn new(kind: FaultKind, machine: usize, length: Duration) -> Fault {
        Fault { kind, machines: vec![machine], length, interrupts_after: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The short run of the tests has this seed.
    #[test]
    fn a_scenario_is_finished_when_the_time_is_over() {
        let mut plan = Plan::new(3, 1, &[Scenario::Revisions]);
        let rounds = Vec::from_iter(std::iter::from_fn(|| plan.next_round(true)));
        let [Round::Operate(first, None), Round::Operate(second, Some(fault))] = &rounds[..] else {
            panic!("{rounds:?}");
        };
        assert_eq!(
            [*first, *second],
            [BlogRevision::Good, BlogRevision::Crashing].map(Operation::Up)
        );
        assert_eq!(fault.kind, FaultKind::PowerCut);
    }
}
