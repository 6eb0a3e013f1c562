//! No task runs without the data of its pinned volume, and that has no writers on two nodes.
//!
//! This looks at what the workers run, not at what the store says. In each step, each worker with a
//! running task writes to its disk, and must find the last write of the whole swarm there.

use skep_proto::swarmkit::TaskState;

use crate::{
    Violation,
    operator::ledger::Ledger,
    world::{Program, World},
};

#[derive(Default)]
pub struct Volumes {
    writes: u64,
}

impl Volumes {
    pub fn check(&mut self, world: &World, ledger: &Ledger) -> Result<(), Violation> {
        for (machine, worker) in world.workers().filter(|_| !ledger.has_unpinned) {
            let Program::Worker(process) = &machine.program else { continue };
            let Some(disk) = &process.disk else { continue };
            let running =
                worker.node().tasks().into_iter().find(|(_, state)| *state == TaskState::Running);
            let Some((task, _)) = running else { continue };
            let found = disk.write(self.writes + 1);
            if found != self.writes {
                return Err(violation!(
                    "{} runs on {} with write {found} of {}",
                    task.service_name,
                    machine.host.name,
                    self.writes
                ));
            }
            self.writes += 1;
        }
        Ok(())
    }
}
