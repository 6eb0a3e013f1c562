//! No task reads less from its pinned volume than was acknowledged, unless the operator has said
//! so. Two databases of the stack never run on the same files.
//!
//! This looks at what the workers run, not at what the store says. In each step, each worker with a
//! running task writes to its disk, and must find the last write of the whole swarm there.

use std::collections::BTreeSet;

use skep_placement::Question;
use skep_proto::{
    ids::TaskId,
    swarmkit::{Task, TaskState},
};

use crate::{
    Violation,
    operator::{ledger::Ledger, specs::STACK},
    world::{Program, World},
};

#[derive(Default)]
pub struct Volumes {
    writes: u64,
    /// How many of the losses that the operator has accepted have happened.
    losses: u32,
    /// Tasks whose writes do not count. They ran on a silent node when the operator gave up its
    /// data, or they have ended: a simulated worker repeats the state that a restored store has.
    ignored: BTreeSet<TaskId>,
    /// The tasks that ran in the last step.
    running: BTreeSet<TaskId>,
    /// Tasks that started while their node did not answer, as the manual says they do.
    unchecked: BTreeSet<TaskId>,
}

impl Volumes {
    pub fn check(&mut self, world: &World, ledger: &Ledger) -> Result<(), Violation> {
        let ran = std::mem::take(&mut self.running);
        for (machine, worker) in world.workers() {
            let Program::Worker(process) = &machine.program else { continue };
            let Some(disk) = &process.disk else { continue };
            let mut running = worker.node().tasks();
            running.retain(|(task, state)| {
                *state == TaskState::Running && !self.ignored.contains(&task.id)
            });
            self.running.extend(running.iter().map(|(task, _)| task.id));
            disk.set_in_use(!running.is_empty());

            let names = running.iter().map(|(task, _)| &task.service_name);
            let databases = BTreeSet::from_iter(names.filter(|name| name.starts_with(STACK)));
            if databases.len() > 1 {
                return Err(violation!("{databases:?} overwrite each other's data"));
            }

            let Some((task, _)) = running.first() else { continue };
            let found = disk.write(self.writes + 1);
            if found != self.writes && !ledger.has_unpinned {
                self.note_unchecked(world);
                if self.losses < ledger.accepted_losses {
                    self.losses += 1;
                } else if !running.iter().any(|(task, _)| self.unchecked.contains(&task.id)) {
                    return Err(violation!(
                        "{} runs on {} with write {found} of {}",
                        task.service_name,
                        machine.host.name,
                        self.writes
                    ));
                }
                let others = world.workers().filter(|(other, _)| other.host.id != machine.host.id);
                let tasks = others.flat_map(|(_, other)| other.node().tasks());
                self.ignored.extend(tasks.map(|(task, _)| task.id));
            }
            self.writes += 1;
        }

        self.ignored.extend(ran.difference(&self.running));
        Ok(())
    }

    fn note_unchecked(&mut self, world: &World) {
        let tasks = world.committed().into_iter().flat_map(|tables| tables.all::<Task>());
        let skipped = tasks.filter(|task| Question::Volumes.was_skipped(task));
        self.unchecked.extend(skipped.filter_map(|task| skep_objects::task::id(task)));
    }
}
