//! The commands of the operations. One that fails is counted, and its result is left as it is.

use std::{collections::BTreeSet, ffi::OsString, fs, process::Child, time::SystemTime};

use super::Operator;
use crate::{
    blog::{self, BlogRevision},
    machine::Machine,
    plan::Operation,
    record::{Dated, Fact, Version},
    setup::BLOG_UP,
    workload::{self, Service, VOLUME},
};

const WAIT: &str = "--quiet --wait 3m";

/// An operation whose command runs.
pub struct Running {
    operation: Operation,
    command: Child,
    started_at: SystemTime,
    /// The snapshots that the backup repository had before the operation.
    snapshots: BTreeSet<OsString>,
}

impl<'m> Operator<'_, 'm> {
    /// Starts the command, if possible on a machine that is not among `targets` of a fault.
    pub(super) fn start(&self, operation: Operation, targets: &[usize]) -> anyhow::Result<Running> {
        self.observer.journal.count(format!("operation: {}", operation.name()));
        let snapshots = self.files.snapshots();
        let started_at = SystemTime::now();
        Ok(Running { operation, command: self.spawn(operation, targets)?, started_at, snapshots })
    }

    fn spawn(&self, operation: Operation, targets: &[usize]) -> anyhow::Result<Child> {
        let name = operation.name();
        let arguments = match operation {
            Operation::Deploy(revision, order) => {
                let shop = workload::shop(self.round, revision, order, &self.observer.url);
                fs::write(self.files.path("shop.yml"), shop.to_string())?;
                format!("stack deploy {WAIT} -c shop.yml shop")
            }
            Operation::Up(revision) => {
                blog::write(&self.files.path("blog"), self.round, revision, &self.observer.url)?;
                if revision == BlogRevision::WrongPort {
                    self.observer.set(Fact::WrongPort, true);
                }
                format!("{BLOG_UP} {WAIT}")
            }
            Operation::Rollback => {
                self.allow_from_now(Service::Blog, Version::default());
                format!("stack rollback {WAIT} blog")
            }
            Operation::Prune(machine) => {
                let machine = &self.machines[machine];
                self.observer.journal.note(format!("{name}, on {}", machine.name()));
                self.observer.set(Fact::Pruning, true);
                return machine.spawn_prune();
            }
            Operation::Move(steps) => {
                let source = self.observer.record.lock().last_write.map_or(0, |(_, at)| at);
                let target = self.machines[(source + steps) % self.machines.len()].name();
                format!("volume move {WAIT} --replace --to {target} {VOLUME}")
            }
            Operation::Drain(machine) => {
                self.observer.set(Fact::Drained, true);
                format!("node drain {WAIT} --move-volumes {}", self.machines[machine].name())
            }
            Operation::Backup => format!("backup run {WAIT}"),
        };

        let machine = self.manager(targets);
        self.observer.journal.note(format!("{name}: skep {arguments}, on {}", machine.name()));
        machine.spawn_skep(&arguments)
    }

    /// Waits for the command, and returns whether it has succeeded.
    pub(super) fn finish(&self, running: Running) -> anyhow::Result<bool> {
        let Running { operation, command, started_at, snapshots } = running;
        let journal = &self.observer.journal;
        let output = command.wait_with_output()?;
        let has_succeeded = output.status.success();
        let errors = String::from_utf8_lossy(&output.stderr);
        journal.note(format!("the command has ended, {}\n{errors}", output.status));
        let is_bad = operation.has_bad_revision();
        if has_succeeded {
            self.note_success(operation, &snapshots);
        } else if !is_bad {
            journal.count(format!("operation that failed: {}", operation.name()));
        }
        let failure = match operation {
            Operation::Prune(_) => {
                self.observer.set(Fact::Pruning, false);
                return Ok(has_succeeded);
            }
            _ => operation.service().map_or(Fact::VolumeOperationFailed, Fact::DeploymentFailed),
        };
        if is_bad || !has_succeeded {
            self.observer.record.lock().facts.set(failure, true, started_at);
        } else {
            self.observer.set(failure, false);
        }
        Ok(has_succeeded)
    }

    fn note_success(&self, operation: Operation, earlier_snapshots: &BTreeSet<OsString>) {
        let revision = self.round;
        match operation {
            Operation::Deploy(..) => {
                self.allow_from_now(Service::Web, Version { revision, secret: None });
            }
            Operation::Up(kind @ (BlogRevision::Good | BlogRevision::WrongPort)) => {
                self.allow_from_now(Service::Blog, Version { revision, secret: Some(revision) });
                self.observer.set(Fact::WrongPort, kind == BlogRevision::WrongPort);
            }
            Operation::Backup if self.files.snapshots().is_subset(earlier_snapshots) => {
                let text = format!("round {revision}: the backup has left no new snapshot");
                self.observer.journal.violation(1, text);
            }
            _ => {}
        }
    }

    /// Sets the oldest version with which a task of the service may start.
    fn allow_from_now(&self, service: Service, version: Version) {
        let limit = Dated { service, version, at: SystemTime::now() };
        self.observer.record.lock().oldest_allowed.push(limit);
    }

    pub(super) fn activate(&self, machine: usize) {
        let arguments = format!("node activate {}", self.machines[machine].name());
        self.observer.journal.note(format!("skep {arguments}"));
        match self.manager(&[]).skep(&arguments) {
            Ok(_) => self.observer.set(Fact::Drained, false),
            Err(error) => self.observer.journal.note(error),
        }
    }

    /// A machine whose manager answers, if there is one; if possible none of `avoided`.
    pub(super) fn manager(&self, avoided: &[usize]) -> &Machine<'m> {
        let mut order = Vec::from_iter(0..self.machines.len());
        order.sort_by_key(|machine| avoided.contains(machine));
        let mut machines = order.iter().map(|machine| &self.machines[*machine]);
        machines.find(|machine| machine.manager_answers()).unwrap_or(&self.machines[0])
    }
}
