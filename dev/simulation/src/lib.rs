//! The whole control plane in one thread and in virtual time.
//!
//! The daemons and the agents are the product's, with TLS, HTTP/2 and their state folders. `world`
//! gives them machines, a network and clocks. The `operator` uses the swarm while `faults` break
//! the world, and the `invariants` check each step. Then the faults end, the swarm must converge,
//! and removing all services must leave nothing behind. `rollouts` has the histories in which
//! one service gets one command after the other, `users` those of a deployer, `clones` those with
//! a cloned machine, `maintenance` those with new images and reboots, and `stops` those in which
//! daemons stop containers. [`backups`] and [`revisions`] have smaller worlds of their own, with
//! `one_leader`.

// First, so that its macro applies to all other modules.
#[macro_use]
mod violation;

pub mod backups;
mod client;
mod clones;
mod faults;
mod invariants;
mod maintenance;
mod one_leader;
mod operator;
mod pairs;
mod plan;
mod power_cuts;
pub mod revisions;
mod rollouts;
mod stops;
pub mod timeline;
mod users;
mod world;

use std::time::Duration;

pub use plan::Plan;
use skep_proto::swarmkit::{Service, Task, TaskState};

use self::{
    faults::Faults,
    invariants::{Invariants, change::state},
    operator::{Operator, is_left_paused},
    plan::Scenario,
    power_cuts::LONG_OUTAGE,
    world::World,
};
pub use crate::violation::Violation;

/// Timeout for forming the swarm, without faults.
const SETUP_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for convergence after the last fault. It covers a TCP timeout, a slow election, the
/// longest backoff of agents, a restore, and a rolling update.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(300);
/// Timeout for the removal of all tasks.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval between two checks of a condition that is waited for.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

struct Simulation {
    world: World,
    faults: Faults,
    operator: Operator,
    invariants: Invariants,
}

/// Runs one history in the current folder. The error names the first violated invariant.
pub fn run(plan: Plan) -> Result<(), Violation> {
    timeline::record("plan", format_args!("{plan:?}"));
    let operator = Operator::new(&plan);
    let invariants = Invariants::new(operator.shared_ledger());
    let mut simulation =
        Simulation { world: World::new(&plan), faults: Faults::new(&plan), operator, invariants };
    let result = simulation.run_phases(&plan);
    if let Err(violation) = &result {
        timeline::record("violation", violation);
    }
    timeline::stop();
    simulation.world.shut_down();
    result
}

impl Simulation {
    fn run_phases(&mut self, plan: &Plan) -> Result<(), Violation> {
        self.run_until("setup", SETUP_TIMEOUT, |simulation| {
            simulation.operator.has_finished(&simulation.world)?;
            invariants::convergence::check(&simulation.world)
        })?;

        match plan.scenario {
            Scenario::Rollouts => rollouts::run(self, plan.rng("rollouts"))?,
            Scenario::Maintenance => maintenance::run(self, plan)?,
            // This history ends while its faults are active. The other histories check the
            // recovery.
            Scenario::Users => return users::run(self, plan.rng("users")),
            Scenario::Clones => return clones::run(self, plan),
            Scenario::Stops => return stops::run(self, plan),
            Scenario::Faults | Scenario::Autoscaling | Scenario::Volumes | Scenario::Plugins => {
                self.run_with_faults(plan)?
            }
            Scenario::Https => {
                self.create_acme_account()?;
                self.run_with_faults(plan)?
            }
        }

        timeline::record("phase", "cleanup");
        self.operator.remove_everything();
        self.run_until("cleanup", CLEANUP_TIMEOUT, |simulation| {
            invariants::cleanup::check(&simulation.world)
        })
    }

    fn run_with_faults(&mut self, plan: &Plan) -> Result<(), Violation> {
        timeline::record("phase", "operations and faults");
        self.faults.start(&self.world);
        self.operator.start(&self.world);
        self.run_for(plan.duration)?;

        timeline::record("phase", "convergence");
        self.faults.end(&mut self.world);
        self.operator.repair();
        self.run_until("convergence", CONVERGENCE_TIMEOUT, |simulation| {
            simulation.operator.has_finished(&simulation.world)?;
            invariants::convergence::check(&simulation.world)
        })?;
        invariants::check_converged(&self.world, &self.operator.ledger())?;
        let tables = self.world.committed().ok_or_else(|| violation!("there is no swarm"))?;
        // A task that waits for room may take that of another one in a power cut.
        let has_room = tables.all::<Task>().all(|task| state(task) != TaskState::Pending);
        if has_room && tables.all::<Service>().any(|service| is_left_paused(service, plan.scenario))
        {
            self.check_healing(plan::pick(
                &mut plan.rng("healing"),
                &[Duration::ZERO, LONG_OUTAGE],
            ))?;
        }
        Ok(())
    }

    fn run_for(&mut self, duration: Duration) -> Result<(), Violation> {
        let end = self.world.now() + duration;
        while self.world.now() < end {
            self.step()?;
        }
        Ok(())
    }

    fn step(&mut self) -> Result<(), Violation> {
        self.faults.step(&mut self.world);
        self.operator.step(&mut self.world);
        self.world.step()?;
        self.invariants.check(&self.world)
    }

    /// Runs until a condition holds. Its error says what is missing.
    fn run_until(
        &mut self,
        name: &str,
        timeout: Duration,
        mut condition: impl FnMut(&Simulation) -> Result<(), Violation>,
    ) -> Result<(), Violation> {
        let deadline = self.world.now() + timeout;
        loop {
            self.run_for(CHECK_INTERVAL)?;
            match condition(self) {
                Err(missing) if self.world.now() >= deadline => {
                    return Err(violation!("{name}: after {timeout:?}, {missing}"));
                }
                Err(_) => {}
                Ok(()) => return Ok(()),
            }
        }
    }
}
