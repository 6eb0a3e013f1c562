//! The commands of the operations. One that fails is counted, and its result is left as it is.

use std::{fs, process::Child, time::SystemTime};

use super::Operator;
use crate::{
    machine::Machine,
    plan::Operation,
    record::Fact,
    workload::{self, Release, VOLUME},
};

const WAIT: &str = "--quiet --wait 3m";

/// An operation whose command runs.
pub struct Running {
    operation: Operation,
    command: Child,
    started_at: SystemTime,
}

impl<'m> Operator<'_, 'm> {
    /// Starts the command, if possible on a machine that is not among `targets` of a fault.
    pub(super) fn start(&self, operation: Operation, targets: &[usize]) -> anyhow::Result<Running> {
        let arguments = match operation {
            Operation::Deploy(release, order) => {
                let shop = workload::shop(self.round, release, order, &self.observer.url);
                fs::write(self.files.path("shop.yml"), shop.to_string())?;
                format!("stack deploy {WAIT} -c shop.yml shop")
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
        let (machine, name) = (self.manager(targets), operation.name());
        self.observer.journal.note(format!("{name}: skep {arguments}, on {}", machine.name()));
        self.observer.journal.count(format!("operation: {name}"));
        let started_at = SystemTime::now();
        Ok(Running { operation, command: machine.spawn_skep(&arguments)?, started_at })
    }

    /// Waits for the command, and returns whether it has succeeded.
    pub(super) fn finish(&self, running: Running) -> anyhow::Result<bool> {
        let Running { operation, command, started_at } = running;
        let output = command.wait_with_output()?;
        let has_succeeded = output.status.success();
        let errors = String::from_utf8_lossy(&output.stderr);
        self.observer.journal.note(format!("the command has ended, {}\n{errors}", output.status));
        let (fact, is_bad) = match operation {
            Operation::Deploy(release, _) => (Fact::DeploymentFailed, release != Release::Good),
            _ => (Fact::VolumeOperationFailed, false),
        };
        if !has_succeeded && !is_bad {
            self.observer.journal.count(format!("operation that failed: {}", operation.name()));
        }
        if is_bad || !has_succeeded {
            self.observer.record.lock().facts.set(fact, true, started_at);
        } else {
            self.observer.set(fact, false);
        }
        Ok(has_succeeded)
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
