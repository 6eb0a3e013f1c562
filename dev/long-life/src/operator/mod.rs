//! Performs the rounds: an operation, a fault, and the [`checks`]. It repairs nothing.

mod blog_outage;
mod checks;
mod containers;
mod operations;

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::ensure;

use self::checks::{Census, Freshness};
use crate::{
    blog::BlogRevision,
    machine::Machine,
    observer::Observer,
    plan::{Fault, FaultKind, Operation, Plan, Round},
    record::Fact,
    rules::{Names, OUTAGE_MAX},
    setup::Files,
    workload::{Revision, Service},
};

/// The last fault of a run is shortened, but not below this.
const FAULT_LENGTH_MIN: Duration = Duration::from_secs(10);
const REFILL_INTERVAL: Duration = Duration::from_secs(5);
/// Timeout for tasks to serve after an operation.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);
/// After a failed deployment, old tasks may still be stopping when the command returns.
const STOP_DELAY: Duration = Duration::from_secs(10);

pub struct Operator<'a, 'm> {
    machines: &'a mut [Machine<'m>],
    files: &'a Files,
    observer: &'a Observer,
    names: Names,
    heal_timeout: Duration,
    round: u64,
    judged_messages: usize,
    /// The tasks that were serving at the last count.
    census: Census,
}

impl<'a, 'm> Operator<'a, 'm> {
    pub fn new(
        machines: &'a mut [Machine<'m>],
        files: &'a Files,
        observer: &'a Observer,
        names: Names,
        heal_timeout: Duration,
    ) -> Self {
        let census = Census::full(machines.len());
        Operator {
            machines,
            files,
            observer,
            names,
            heal_timeout,
            round: 0,
            judged_messages: 0,
            census,
        }
    }

    pub fn run(&mut self, mut plan: Plan, duration: Duration) -> anyhow::Result<()> {
        let first = self.wait_for(&self.census, self.heal_timeout, Freshness::Recent);
        if first != self.census {
            self.save_state();
        }
        ensure!(first == self.census, "the workload has not started: {first}");
        let end = Instant::now() + duration;
        while let Some(round) = plan.next_round(Instant::now() >= end) {
            self.round += 1;
            self.observer.journal.count("rounds");
            self.observer.journal.note(format!("--- round {}", self.round));
            match round {
                Round::Operate(operation, None) => self.perform_alone(operation)?,
                Round::Operate(operation, Some(fault)) => self.perform(operation, &fault, end)?,
                Round::FaultOnly(fault) => {
                    self.inject(&fault, fault.length)?;
                    self.check_healing(fault.kind.name());
                }
                Round::BreakBlog => self.break_blog(),
                Round::Docker(commands) => self.give_docker_commands(&commands)?,
            }
            self.check_rows();
            self.check_starts();
            self.check_messages();
        }
        while self.check_messages() > 0 {
            sleep(checks::POLL_INTERVAL);
        }
        Ok(())
    }

    fn perform_alone(&mut self, operation: Operation) -> anyhow::Result<()> {
        let running = self.start(operation, &[])?;
        let has_succeeded = self.finish(running)?;
        let expected = self.expected_after(operation, has_succeeded);
        if operation.has_bad_revision() {
            // The site is down, for long enough that it must be reported.
            sleep(OUTAGE_MAX + STOP_DELAY);
            self.recount(&expected, Duration::ZERO);
        } else {
            self.recount(&expected, SETTLE_TIMEOUT);
        }
        Ok(())
    }

    fn perform(&mut self, operation: Operation, fault: &Fault, end: Instant) -> anyhow::Result<()> {
        let before = self.census.clone();
        let length = || {
            fault.length.min(end.saturating_duration_since(Instant::now()).max(FAULT_LENGTH_MIN))
        };
        let running = self.start(operation, &fault.machines)?;
        if let Some(delay) = fault.interrupts_after {
            sleep(delay);
            self.observer.journal.count("faults during an operation");
            self.inject(fault, length())?;
            self.finish(running)?;
        } else {
            let has_succeeded = self.finish(running)?;
            if operation.service().is_some() && !has_succeeded {
                sleep(STOP_DELAY);
            }
            let expected = self.expected_after(operation, has_succeeded);
            self.recount(&expected, SETTLE_TIMEOUT);
            // The last answer of a drained proxy is still recent.
            let limit = expected.tasks[&Service::Proxy];
            self.census.tasks.entry(Service::Proxy).and_modify(|count| *count = limit.min(*count));
            self.inject(fault, length())?;
        }
        self.check_healing(fault.kind.name());
        if let Operation::Drain(machine) = operation {
            self.activate(machine);
            self.recount(&before, SETTLE_TIMEOUT);
        }
        Ok(())
    }

    /// Returns the tasks that should be serving after an operation.
    fn expected_after(&self, operation: Operation, has_succeeded: bool) -> Census {
        let mut expected = self.census.clone();
        match operation {
            Operation::Deploy(Revision::Good, _) if has_succeeded => {
                let blog = expected.tasks[&Service::Blog];
                expected = Census::full(self.machines.len());
                expected.tasks.insert(Service::Blog, blog);
            }
            Operation::Up(BlogRevision::Good | BlogRevision::WrongPort) if has_succeeded => {
                expected.tasks.insert(Service::Blog, Service::Blog.replicas(self.machines.len()));
            }
            Operation::Drain(_) if has_succeeded => {
                expected.tasks.insert(Service::Proxy, self.machines.len() - 1);
            }
            _ => {}
        }
        expected
    }

    /// Counts what serves now, which is what must serve after the next fault.
    fn recount(&mut self, expected: &Census, timeout: Duration) {
        self.census = self.wait_for(expected, timeout, Freshness::Recent);
        self.observer.journal.note(format!("serving: {}", self.census));
    }

    fn inject(&mut self, fault: &Fault, length: Duration) -> anyhow::Result<()> {
        let (kind, journal) = (fault.kind, &self.observer.journal);
        let names = Vec::from_iter(fault.machines.iter().map(|at| self.machines[*at].name()));
        journal.note(format!("{}: {}, for {} s", kind.name(), names.join(" "), length.as_secs()));
        journal.count(format!("fault: {}", kind.name()));
        if length > OUTAGE_MAX {
            journal.count("faults over two minutes");
        }
        for &machine in &fault.machines {
            self.observer.set(Fact::Fault(machine, kind), true);
            self.machines[machine].begin(kind)?;
        }
        let ends_at = Instant::now() + length;
        while let Some(left) = ends_at.checked_duration_since(Instant::now()) {
            if kind == FaultKind::FullDisk {
                fault.machines.iter().try_for_each(|at| self.machines[*at].keep_disk_full())?;
            }
            sleep(left.min(REFILL_INTERVAL));
        }
        for &machine in &fault.machines {
            self.machines[machine].end(kind)?;
            self.observer.set(Fact::Recovering(machine), kind != FaultKind::ForwardingOff);
            self.observer.set(Fact::Fault(machine, kind), false);
        }
        journal.note("the fault has ended");
        Ok(())
    }
}
