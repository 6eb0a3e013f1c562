//! No assignment interrupts a task that has started, except to stop it. An engine would skip the
//! health check, or lose the task's ports.

use std::collections::BTreeSet;

use crate::{Violation, world::World};

/// A task in `restored` may have started in a history that a restore has dropped.
pub fn check(world: &World, restored: &BTreeSet<String>) -> Result<(), Violation> {
    for (machine, worker) in world.workers() {
        for (task, state) in worker.node().interrupted() {
            if !restored.contains(task.as_str()) {
                let host = &machine.host.name;
                return Err(violation!("task {task} on {host} was changed while it was {state:?}"));
            }
        }
    }
    Ok(())
}
