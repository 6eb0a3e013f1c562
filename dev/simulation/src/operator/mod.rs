//! A random operator. It forms the swarm, changes it at random times, and repairs what the manual
//! leaves to people.

pub mod calls;
pub mod cluster_volumes;
pub mod features;
pub mod https;
pub mod ledger;
mod members;
pub mod specs;
mod volumes;
pub mod workload;

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use rand::{
    SeedableRng as _,
    rngs::StdRng,
    seq::{IndexedRandom as _, IteratorRandom as _},
};
use skep_objects::service::update_phase::UpdatePhase;
use skep_proto::swarmkit::{Network, Node, NodeRole, Secret, Service, node_spec::Availability};
use skep_store::{By, Object, Tables};
use tokio::task::JoinHandle;

use self::{
    calls::{Call, Request},
    ledger::Ledger,
    members::Members,
};
use crate::{
    Plan, Violation,
    plan::{Scenario, interval},
    world::World,
};

/// Interval between two rounds of the work that does not depend on chance.
const ROUND_INTERVAL: Duration = Duration::from_millis(400);
const FIRST_SERVICES: [&str; 3] = ["first", "second", "third"];

#[derive(Clone, Copy, Debug)]
pub enum Operation {
    /// Create a config, to look for it later.
    Write,
    Create,
    Update,
    Scale,
    RollBack,
    Remove,
    Deploy,
    RollBackStack,
    Drain,
    SetAvailability,
    /// Move a worker into the zone that some services avoid, or out of it.
    Label,
    Rebalance,
    TransferLeadership,
    Promote,
    Demote,
    Reinstall,
    /// Take a backup the first time, and restore it the second time.
    Restore,
    /// Promote or abort a canary, return to a revision, release a sticky slot, or start a run.
    UseFeature,
    /// Move, export or pin the volume, or add or rename a service that uses it. Only histories
    /// about volumes do.
    UseVolume,
    /// Stop all services, prune the volume, and create the database again.
    PruneVolume,
    /// Let tasks start on a volume that lacks its data.
    AcceptVolume,
    /// Add a service with a cluster volume, or change the availability of one.
    UseClusterVolume,
    /// Enable the proxy, add a service with host names, change them, or renew a certificate.
    UseHttps,
}

impl Operation {
    pub const ALL: [Operation; 18] = {
        use Operation::*;
        [
            Write,
            Create,
            Update,
            Scale,
            RollBack,
            Remove,
            Deploy,
            RollBackStack,
            Drain,
            SetAvailability,
            Label,
            Rebalance,
            TransferLeadership,
            Promote,
            Demote,
            Reinstall,
            Restore,
            UseFeature,
        ]
    };
}

#[derive(Clone, Copy, PartialEq)]
enum Phase {
    Setup,
    Random { next: Duration },
    Repair,
    Cleanup,
}

pub struct Operator {
    operations: Vec<Operation>,
    mean_interval: Duration,
    scenario: Scenario,
    phase: Phase,
    members: Members,
    ledger: Arc<Mutex<Ledger>>,
    /// The calls of the last round, and those of random operations.
    round: Vec<JoinHandle<()>>,
    random_calls: Vec<JoinHandle<()>>,
    next_round: Duration,
    /// Whether the services are being stopped, to prune their volume.
    is_pruning: bool,
    /// Counts operations, to make names and images unique.
    number: u32,
    rng: StdRng,
}

impl Operator {
    pub fn new(plan: &Plan) -> Operator {
        Operator {
            operations: plan.operations.clone(),
            mean_interval: plan.operation_interval,
            scenario: plan.scenario,
            phase: Phase::Setup,
            members: Members::new(plan),
            ledger: Arc::default(),
            round: Vec::new(),
            random_calls: Vec::new(),
            next_round: Duration::ZERO,
            is_pruning: false,
            number: 0,
            rng: plan.rng("operator"),
        }
    }

    pub fn ledger(&self) -> Ledger {
        self.ledger.lock().clone()
    }

    pub fn shared_ledger(&self) -> Arc<Mutex<Ledger>> {
        self.ledger.clone()
    }

    /// Begins the random operations.
    pub fn start(&mut self, world: &World) {
        self.phase =
            Phase::Random { next: world.now() + interval(&mut self.rng, self.mean_interval) };
    }

    /// Ends the random operations. Activates all workers, removes lost ones, replaces images that
    /// fail, and ends what waits for the operator. Paused updates stay as they are.
    pub fn repair(&mut self) {
        self.phase = Phase::Repair;
    }

    pub fn remove_everything(&mut self) {
        self.phase = Phase::Cleanup;
    }

    /// An error while there is work left.
    pub fn has_finished(&self, world: &World) -> Result<(), Violation> {
        let is_calling =
            self.round.iter().chain(&self.random_calls).any(|call| !call.is_finished());
        match self.routine_calls(world, &mut StdRng::seed_from_u64(0)).first() {
            Some(call) => Err(violation!("the operator still tries to {call}")),
            None if is_calling => Err(violation!("the operator waits for an answer")),
            None => Ok(()),
        }
    }

    pub fn step(&mut self, world: &mut World) {
        if world.now() >= self.next_round {
            self.next_round = world.now() + ROUND_INTERVAL;
            self.members.enter_swarm(world, &mut self.rng);
            if self.round.iter().all(JoinHandle::is_finished) {
                self.number += 1;
                let mut rng = std::mem::replace(&mut self.rng, StdRng::seed_from_u64(0));
                let calls = self.routine_calls(world, &mut rng);
                self.rng = rng;
                self.round = calls.into_iter().filter_map(|call| self.send(call, world)).collect();
            }
        }
        if matches!(self.phase, Phase::Random { next } if next <= world.now()) {
            self.start(world);
            let call = self.operate(world).and_then(|call| self.send(call, world));
            self.random_calls.extend(call);
        }
    }

    /// Sends a call to a random manager.
    fn send(&mut self, call: Call, world: &World) -> Option<JoinHandle<()>> {
        let managers =
            world.daemons().filter(|machine| machine.is_running() && machine.manager().is_some());
        call.start(managers.choose(&mut self.rng)?, &self.ledger)
    }

    fn operate(&mut self, world: &mut World) -> Option<Call> {
        let Operator { members, rng, .. } = self;
        self.number += 1;
        if self.is_pruning {
            self.is_pruning = !volumes::prune(world);
            return (!self.is_pruning).then(|| volumes::create_database(rng));
        }
        match *self.operations.choose(rng)? {
            Operation::PruneVolume => {
                self.is_pruning = true;
                None
            }
            Operation::AcceptVolume => volumes::accept(world, world.committed()?),
            Operation::UseHttps => https::random_call(world, rng),
            Operation::Promote => members.set_role(NodeRole::Manager, world, rng),
            Operation::Demote => members.set_role(NodeRole::Worker, world, rng),
            Operation::Reinstall => members.reinstall(world, rng).and(None),
            Operation::Restore
                if world.committed().is_some_and(|tables| volumes::lacks_identity(tables)) =>
            {
                None
            }
            Operation::Restore => members.back_up_or_restore(world, &self.ledger, rng).and(None),
            operation => workload::call(operation, self.number, world.committed()?, rng),
        }
    }

    /// The calls that the current state asks for.
    fn routine_calls(&self, world: &World, rng: &mut StdRng) -> Vec<Call> {
        let Some(tables) = world.committed() else { return Vec::new() };
        let mut calls = self.members.remove_stale_nodes(world, tables, self.phase == Phase::Repair);
        match self.phase {
            Phase::Setup => calls.extend(setup(tables, self.scenario, rng)),
            Phase::Random { .. } if self.is_pruning => calls.extend(volumes::stop_services(tables)),
            Phase::Random { .. } => calls.extend(cluster_volumes::detach_from_lost(world, tables)),
            Phase::Repair => {
                calls.extend(repairs(world, tables, self.scenario, self.number));
                calls.extend(https::repairs(world, tables, rng));
            }
            Phase::Cleanup => {
                calls.extend(cluster_volumes::remove_unused(tables));
                calls.extend(tables.all::<Service>().map(|service| Call::remove_service(service)))
            }
        }
        calls
    }
}

fn setup(tables: &Tables, scenario: Scenario, rng: &mut StdRng) -> Vec<Call> {
    fn lacks<T: Object>(tables: &Tables, name: &str) -> bool {
        tables.find_one::<T>(By::Name(name.into())).is_none()
    }
    let secrets = specs::SECRETS.into_iter().filter(|name| lacks::<Secret>(tables, name));
    let mut calls: Vec<Call> =
        secrets.map(|name| Call::new("create a secret", Request::CreateSecret(name))).collect();
    if lacks::<Network>(tables, specs::NETWORK) {
        calls.push(Call::new("create a network", Request::CreateNetwork(specs::NETWORK)));
    }
    if scenario == Scenario::Autoscaling {
        let create = || {
            Call::new(
                "create the autoscaled service",
                Request::CreateService(Box::new(specs::autoscaled())),
            )
        };
        calls.extend(lacks::<Service>(tables, crate::world::load::SERVICE).then(create));
    } else if scenario == Scenario::Volumes {
        calls.extend(volumes::setup(tables, rng));
    } else if scenario == Scenario::Plugins {
        calls.extend(cluster_volumes::setup(tables));
    } else if scenario == Scenario::Faults && calls.is_empty() {
        let services = FIRST_SERVICES.into_iter().filter(|name| lacks::<Service>(tables, name));
        calls.extend(services.map(|name| workload::create(name, tables, rng)));
    }
    calls
}

/// Whether the service's update has failed, and the operator does nothing about it.
pub fn is_left_paused(service: &Service, scenario: Scenario) -> bool {
    scenario == Scenario::Faults && UpdatePhase::of(service).has_failed()
}

fn repairs(world: &World, tables: &Tables, scenario: Scenario, revision: u32) -> Vec<Call> {
    let workers = world.workers().filter_map(|(_, worker)| tables.get_text::<Node>(worker.id()));
    let is_active = |node: &Node| {
        node.spec.as_ref().is_some_and(|spec| spec.availability() == Availability::Active)
    };
    let activate = |node| {
        Call::update_node("activate", node, |spec| spec.set_availability(Availability::Active))
    };
    let mut calls: Vec<Call> =
        workers.map(Arc::as_ref).filter(|node| !is_active(node)).map(activate).collect();
    calls.extend(volumes::repair(tables).or_else(|| volumes::accept(world, tables)));
    calls.extend(cluster_volumes::repairs(tables));
    for service in tables.all::<Service>() {
        if is_left_paused(service, scenario) {
            calls.extend(features::release_from_lost_node(tables, service));
        } else if specs::is_failing(service.spec.as_ref().and_then(|spec| spec.task.as_deref())) {
            calls.push(Call::update_service("repair", service, |spec| {
                specs::repair(spec, revision)
            }));
        } else {
            calls.extend(features::repair(tables, service));
        }
    }
    calls
}
