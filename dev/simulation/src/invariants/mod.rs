//! The invariants that must hold in every history. Each has its own file, and the message of a
//! violation begins with the invariant's name.
//!
//! They state the rules in their own words, and use none of the product's decisions.

mod access;
mod addresses;
mod autoscaling;
mod canaries;
pub mod change;
pub mod cleanup;
mod cluster_volumes;
pub mod convergence;
mod data_groups;
mod deployed_revisions;
mod durability;
pub mod healing;
mod https;
mod jobs;
mod leaving;
mod liveness;
mod node_addresses;
mod placement;
mod quorum_margin;
mod replicas;
mod revisions;
mod schedules;
mod secrets;
mod slots;
mod started_tasks;
mod sticky;
mod stops;
mod volumes;

use std::{collections::BTreeSet, sync::Arc};

use parking_lot::Mutex;
use skep_proto::swarmkit::Task;
use skep_store::View;

use self::change::Change;
use crate::{Violation, operator::ledger::Ledger, world::World};

#[derive(Default)]
pub struct Invariants {
    /// The last state that was checked, and the number of restores before it.
    checked: Option<(View, u32)>,
    restored_tasks: BTreeSet<String>,

    autoscaling: autoscaling::Autoscaling,
    data_groups: data_groups::DataGroups,
    https: https::Https,
    liveness: liveness::Liveness,
    quorum_margin: quorum_margin::QuorumMargin,
    deployed_revisions: deployed_revisions::Revisions,
    secrets: secrets::Secrets,
    slots: slots::Slots,
    leaving: leaving::Leaving,
    schedules: schedules::Schedules,
    sticky: sticky::Sticky,
    volumes: volumes::Volumes,
    ledger: Arc<Mutex<Ledger>>,
}

fn named(name: &str, result: Result<(), Violation>) -> Result<(), Violation> {
    result.map_err(|what| violation!("{name}: {what}"))
}

impl Invariants {
    pub fn new(ledger: Arc<Mutex<Ledger>>) -> Invariants {
        Invariants { ledger, ..Invariants::default() }
    }

    /// Checks the world after a step.
    pub fn check(&mut self, world: &World) -> Result<(), Violation> {
        self.liveness.observe(world);
        if let Some(new) = world.committed() {
            match self.checked.replace((new.clone(), world.restores())) {
                Some((_, restores)) if restores != world.restores() => {
                    self.restored_tasks.extend(new.all::<Task>().map(|task| task.id.clone()));
                    (self.leaving, self.schedules, self.sticky, self.data_groups) =
                        Default::default();
                    self.deployed_revisions = Default::default();
                }
                Some((old, _)) if old.version() != new.version() => {
                    self.check_change(world, &old, new)?;
                }
                _ => {}
            }
        }
        named("secrets", self.secrets.check(world))?;
        named("started_tasks", started_tasks::check(world, &self.restored_tasks))?;
        named("https", self.https.check(world))?;
        named("volumes", self.volumes.check(world, &self.ledger.lock()))?;
        named("cluster_volumes", cluster_volumes::check(world))?;
        named("quorum_margin", self.quorum_margin.check(world))
    }

    fn check_change(&mut self, world: &World, old: &View, new: &View) -> Result<(), Violation> {
        let change = &Change { world, old, new, restored: &self.restored_tasks };
        change.record();
        self.secrets.observe(change);
        self.https.observe(change);
        named("durability", durability::check_change(change))?;
        access::check(change)?;
        named("liveness", self.liveness.check(change))?;
        named("deployed revisions", self.deployed_revisions.check(change))?;
        named("slots", self.slots.check(change))?;
        named("stops", stops::check(change))?;
        named("addresses", addresses::check(change))?;
        named("node_addresses", node_addresses::check(change))?;
        named("placement", placement::check(change))?;
        named("sticky", self.sticky.check(change, &self.ledger.lock()))?;
        named("data_groups", self.data_groups.check(change, &self.ledger.lock()))?;
        named("leaving", self.leaving.check(change))?;
        named("autoscaling", self.autoscaling.check(change))?;
        named("canaries", canaries::check(change))?;
        named("revisions", revisions::check(change))?;
        named("schedules", self.schedules.check(change))?;
        named("jobs", jobs::check(change))
    }
}

/// Checks a swarm that has converged.
pub fn check_converged(world: &World, ledger: &Ledger) -> Result<(), Violation> {
    named("durability", durability::check(world, ledger))?;
    named("replicas", replicas::check(world))
}
