//! Power cuts of a swarm that has come to rest, perhaps in a failed update.

use std::time::Duration;

use crate::{Simulation, Violation, invariants::healing::Serving, timeline, world::World};

/// Longer than a worker may be silent before it is marked as down.
pub const LONG_OUTAGE: Duration = Duration::from_secs(25);
/// Timeout for sessions and tasks to come back.
const HEALING_TIMEOUT: Duration = Duration::from_secs(120);

impl Simulation {
    /// Turns all workers off for this time, and waits until they have registered again.
    pub fn cut_power(&mut self, time: Duration) -> Result<(), Violation> {
        timeline::record("fault", format_args!("all workers lose power for {time:?}"));
        let hosts = Vec::from_iter(self.world.workers().map(|(machine, _)| machine.host.id));
        let sessions = |world: &World| {
            let workers = world.workers();
            Vec::from_iter(workers.flat_map(|(_, it)| it.watch().borrow().session_id.clone()))
        };
        let earlier = sessions(&self.world);
        hosts.iter().for_each(|host| self.world.power_off(*host));
        self.run_for(time)?;
        hosts.iter().for_each(|host| self.world.start(*host));

        // A worker shows its earlier session until a manager has answered. That can take seconds,
        // because the manager first makes sure that the worker is no clone.
        self.run_until("convergence", HEALING_TIMEOUT, |Simulation { world, .. }| {
            let are_new = sessions(world).iter().all(|session| !earlier.contains(session));
            are_new.then_some(()).ok_or_else(|| violation!("a worker has no new session"))
        })?;
        self.wait_for_sessions()
    }

    /// Cuts the power, and waits until as many tasks serve as before.
    pub fn check_healing(&mut self, outage: Duration) -> Result<(), Violation> {
        let before = Serving::of(&self.world);
        self.cut_power(outage)?;
        self.run_until("healing", HEALING_TIMEOUT, |simulation| {
            before.check_restored(&simulation.world)
        })
    }

    pub fn wait_for_sessions(&mut self) -> Result<(), Violation> {
        self.run_until("convergence", HEALING_TIMEOUT, |Simulation { world, .. }| {
            let is_ready = world.leader().is_some()
                && world.workers().all(|(_, worker)| worker.watch().borrow().session_id.is_some());
            is_ready.then_some(()).ok_or_else(|| violation!("a worker has no session"))
        })
    }
}
