//! A worker that runs and has a working network is never declared down, whatever happens to the
//! processes, disks and clocks of a minority of the managers, or to one link between managers. Its
//! tasks would be restarted for nothing.
//!
//! A worker tries the managers that it knows at random, with a growing delay. If most are gone,
//! that can take any time.

use std::{collections::BTreeMap, time::Duration};

use skep_proto::swarmkit::{Node, node_status::State};

use super::change::Change;
use crate::{
    Violation,
    world::{HostId, World},
};

/// How long after a fault a worker may be declared down: its TCP timeout, its backoff, and the
/// leader's grace.
const RECOVERY_TIME: Duration = Duration::from_secs(45);

#[derive(Default)]
pub struct Liveness {
    /// When each worker last had a fault of its own, the network had one, or too many managers were
    /// gone.
    last_fault: BTreeMap<HostId, Duration>,
    /// When each daemon last ran a manager.
    last_managed: BTreeMap<HostId, Duration>,
}

impl Liveness {
    pub fn observe(&mut self, world: &World) {
        let managers =
            world.daemons().filter(|machine| machine.is_running() && machine.manager().is_some());
        self.last_managed.extend(managers.map(|machine| (machine.host.id, world.now())));
        let present = self.last_managed.values().filter(|at| **at == world.now()).count();
        let outages = &world.network.lock().outages;
        let is_tolerated = match outages.cut.first() {
            None => 2 * present > self.last_managed.len(),
            Some(&(one, other)) => {
                let is_manager = |host| self.last_managed.contains_key(&host);
                outages.cut.iter().all(|link| [(one, other), (other, one)].contains(link))
                    && is_manager(one)
                    && is_manager(other)
                    && present == self.last_managed.len()
                    && present > 2
            }
        };
        let has_outages = !is_tolerated || !outages.refusing.is_empty();
        for machine in world.machines.iter().filter(|machine| has_outages || !machine.is_running())
        {
            self.last_fault.insert(machine.host.id, world.now());
        }
    }

    pub fn check(&self, change: &Change) -> Result<(), Violation> {
        let is_down =
            |node: &Node| node.status.as_ref().is_some_and(|status| status.state() == State::Down);
        for (machine, worker) in change.world.workers() {
            let [was, is] = [change.old, change.new].map(|tables| {
                tables.get_text::<Node>(worker.id()).is_some_and(|node| is_down(node))
            });
            let last_fault = self.last_fault.get(&machine.host.id);
            if is && !was && last_fault.is_none_or(|at| change.world.now() > *at + RECOVERY_TIME) {
                return Err(violation!("{} is declared down although it runs", machine.host.name));
            }
        }
        Ok(())
    }
}
