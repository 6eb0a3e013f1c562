//! While a task runs, the managers know the address that its engine has in each of its networks.
//! Otherwise they could give it to a container, which would not start.

use skep_objects::task::is_on_worker;
use skep_proto::swarmkit::{Node, Task};

use super::change::Change;
use crate::{Violation, world::overlays::AddressInUse};

pub fn check(change: &Change) -> Result<(), Violation> {
    // A restore brings back addresses that the engines no longer have.
    if change.world.restores() > 0 {
        return Ok(());
    }
    for (machine, worker) in change.world.workers() {
        let Some(node) = change.new.get_text::<Node>(worker.id()) else { continue };
        let Some(overlays) = machine.overlays() else { continue };
        for AddressInUse { task_id, network_id, address } in overlays.in_use(worker.node()) {
            let runs = change.new.get_text::<Task>(&task_id).is_some_and(|task| is_on_worker(task));
            let is_known = node.attachments.iter().any(|known| known.addresses.contains(&address));
            if runs && !is_known {
                return Err(violation!(
                    "{} uses {address} in network {network_id} for task {task_id}, but it was freed",
                    machine.host.name
                ));
            }
        }
    }
    Ok(())
}
