//! Histories in which the disk of a worker or a manager is copied at a random moment, and the clone
//! starts later, with another address. The original either keeps running, or is silent until the
//! clone has its identity, and then returns. `rules` has what must hold.

mod rules;

use std::time::Duration;

use rand::{RngExt as _, rngs::StdRng, seq::IteratorRandom as _};
use skep_node::daemon::{JoinOptions, State};
use skep_objects::cluster;
use skep_proto::swarmkit::{GlobalService, JoinTokens, service_spec::Mode};

use self::rules::{Incumbent, Pair};
use crate::{
    Plan, Simulation, Violation,
    operator::{
        calls::{Call, Request},
        specs,
    },
    plan::pick,
    timeline,
    world::{HostId, Program, World, daemon::manager_addr},
};

/// How long it may take until a clone is named, or has stopped its tasks. That covers an election,
/// a few heartbeats, and the longest backoff of agents.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(90);
/// How long it may take until a clone that is gone is no longer named.
const FORGET_TIMEOUT: Duration = Duration::from_secs(120);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A duration that stands for "forever": it is longer than any history.
const FOR_EVER: Duration = Duration::from_secs(3_600);

struct History<'a> {
    simulation: &'a mut Simulation,
    rng: StdRng,
    pair: Pair,
    /// Set while one of the two machines answers, and so must keep the identity.
    incumbent: Option<Incumbent>,
}

pub fn run(simulation: &mut Simulation, plan: &Plan) -> Result<(), Violation> {
    let mut rng = plan.rng("clones");
    let pair = copy_amid_operations(simulation, plan, &mut rng)?;
    let is_manager = simulation.world.machines[pair.original].manager().is_some();

    // Nobody is there to hear two copies of the only manager.
    let can_be_silent = plan.managers > 1 || !is_manager;
    let is_silent = can_be_silent && rng.random_bool(0.35);
    let mut history = History { simulation, rng, pair, incumbent: None };
    if is_silent { history.original_is_silent() } else { history.original_answers() }
}

/// Copies a random machine during writes and changes of leader, and gives each worker a task.
fn copy_amid_operations(
    simulation: &mut Simulation,
    plan: &Plan,
    rng: &mut StdRng,
) -> Result<Pair, Violation> {
    let spec = specs::service("everywhere", Mode::Global(GlobalService {}), "");
    let create = Call::new("create a global service", Request::CreateService(Box::new(spec)));
    simulation.send(create)?.map_err(|status| violation!("setup: {status}"))?;
    simulation.operator.start(&simulation.world);
    simulation.run_for(Duration::from_millis(rng.random_range(0..5_000)))?;

    let world = &mut simulation.world;
    let original = rng.random_range(0..world.machines.len());
    let node_id = world.machines[original].node_id().ok_or_else(|| violation!("setup: no node"))?;
    let clone = world.add_clone(original, plan.rng("clone"));
    let clone = clone.map_err(|error| violation!("setup: {error}"))?;
    timeline::record("clone", format_args!("{} is copied", world.machines[original].host.name));

    simulation.run_for(Duration::from_millis(rng.random_range(0..5_000)))?;
    simulation.operator.repair();
    simulation.run_for(Duration::from_secs(15))?;
    Ok(Pair { node_id, original, clone })
}

impl History<'_> {
    fn original_answers(&mut self) -> Result<(), Violation> {
        let Pair { original, clone, .. } = self.pair;
        self.incumbent = Some(Incumbent::new(self.world(), &self.pair, original)?);

        // Behind a firewall, the clone of a manager learns of the original only from the leader.
        let has_other_managers = self.managers().count() > 1;
        if has_other_managers && self.rng.random_bool(0.4) {
            let until = self.world().now() + FOR_EVER;
            self.simulation.faults.cut(clone, &[original], until);
        }
        self.start_clone()?;
        self.disturb()?;

        if self.world().machines[clone].is_daemon() && self.rng.random_bool(0.3) {
            // The operator is quicker than the verdict.
            self.reset_clone(true)?;
            return self.run_for(VERDICT_TIMEOUT / 3);
        }
        self.run_until("named", VERDICT_TIMEOUT, |world, pair| pair.check_named(world, clone))?;
        self.reboot_original()?;

        self.reset_clone(false)?;
        self.run_until("forgotten", FORGET_TIMEOUT, |world, pair| pair.check_forgotten(world))
    }

    fn original_is_silent(&mut self) -> Result<(), Violation> {
        let Pair { original, clone, .. } = self.pair;
        let pause = Duration::from_secs(pick(&mut self.rng, &[0, 5, 40]));
        let returns_at = self.world().now() + pause + VERDICT_TIMEOUT;

        // An original that is only cut off keeps running its tasks.
        if self.rng.random() {
            let others = Vec::from_iter((0..=clone).filter(|other| *other != original));
            self.simulation.faults.cut(original, &others, returns_at);
        } else {
            self.simulation.faults.power_off(&mut self.simulation.world, original, returns_at);
        }
        self.run_for(pause)?;
        self.start_clone()?;
        self.run_until("moves", VERDICT_TIMEOUT, |world, pair| pair.check_at(world, clone))?;

        self.run_for(returns_at.saturating_sub(self.world().now()))?;
        self.incumbent = Some(Incumbent::new(self.world(), &self.pair, clone)?);
        self.run_until("one_machine", VERDICT_TIMEOUT, |world, pair| {
            pair.check_named(world, original)?;
            rules::check_no_tasks(&world.machines[original])
        })?;
        self.run_for(VERDICT_TIMEOUT / 3)
    }

    fn start_clone(&mut self) -> Result<(), Violation> {
        timeline::record("clone", "the clone starts");
        let token = self.tokens()?.worker.parse().map_err(|_| violation!("setup: bad token"))?;
        let keeps_name = self.rng.random();
        let world = &mut self.simulation.world;
        world.start(self.pair.clone);

        let (original, clone) =
            (&world.machines[self.pair.original], &world.machines[self.pair.clone]);
        if let (Some(worker), Program::Worker(process)) = (original.worker(), &clone.program) {
            let hostname = if keeps_name { &original.host.name } else { &clone.host.name };
            clone.host.spawn(process.start_as_clone(&clone.host, worker, hostname, token));
        }
        Ok(())
    }

    /// Ends the leader and restarts the clone, each maybe, in the first seconds of the clone.
    fn disturb(&mut self) -> Result<(), Violation> {
        let Pair { original, clone, .. } = self.pair;
        let pause = Duration::from_millis(pick(&mut self.rng, &[20, 100, 2_000, 9_000]));
        self.run_for(pause)?;

        // Until a new leader hears it, nothing shows that a worker without an engine is there.
        let machine = &self.world().machines[original];
        let can_be_probed = !machine.is_daemon() || machine.manager().is_some();
        let leader = self.world().leader().map(|machine| machine.host.id);
        if let Some(leader) = leader.filter(|leader| *leader != original)
            && can_be_probed
            && self.managers().count() > 1
            && self.rng.random_bool(0.6)
        {
            timeline::record("fault", "the leader loses power");
            let until = self.world().now() + Duration::from_secs(10);
            self.simulation.faults.power_off(&mut self.simulation.world, leader, until);
        }

        if self.rng.random_bool(0.3) {
            timeline::record("clone", "the clone restarts");
            self.simulation.world.kill(clone);
            self.simulation.world.start(clone);
        }
        self.run_for(pause)
    }

    /// Powers the original off for a while. The clone is known, and must not take its place.
    fn reboot_original(&mut self) -> Result<(), Violation> {
        timeline::record("clone", "the original reboots");
        let Pair { original, clone, .. } = self.pair;
        // The others keep their quorum.
        self.run_for(Duration::from_secs(15))?;
        self.incumbent = None;
        let outage = Duration::from_secs(pick(&mut self.rng, &[3, 40]));
        let until = self.world().now() + outage;
        self.simulation.faults.power_off(&mut self.simulation.world, original, until);

        self.run_for(outage)?;
        self.pair
            .check_named(self.world(), clone)
            .map_err(|what| violation!("known_clone: {what}"))?;
        rules::check_no_tasks(&self.world().machines[clone])?;
        self.run_until("returns", VERDICT_TIMEOUT, |world, pair| pair.check_at(world, original))?;
        self.run_for(Duration::from_secs(15))?;
        self.incumbent = Some(Incumbent::new(self.world(), &self.pair, original)?);
        Ok(())
    }

    /// Makes a daemon's clone leave and join as a new node, and powers a worker's clone off.
    fn reset_clone(&mut self, force: bool) -> Result<(), Violation> {
        timeline::record("clone", "the clone leaves");
        let (clone, original) = (self.pair.clone, self.pair.original);
        let Some(daemon) = self.world().machines[clone].daemon().map(|it| it.daemon.clone()) else {
            self.simulation.world.power_off(clone);
            return Ok(());
        };

        let others = self.managers().filter(|manager| *manager != original);
        let manager = others.collect::<Vec<_>>().into_iter().choose(&mut self.rng);
        let remotes = vec![manager_addr(manager.unwrap_or(original))];
        let options = JoinOptions { remotes, token: self.tokens()?.worker, ..Default::default() };
        self.world().machines[clone].host.spawn(async move {
            if daemon.leave(force).await.is_ok() {
                // A join during an election fails.
                while daemon.join(options.clone()).await.is_err() {
                    tokio::time::sleep(CHECK_INTERVAL).await;
                }
            }
        });

        self.run_until("new_node", VERDICT_TIMEOUT, |world, pair| {
            let clone = &world.machines[clone];
            let state = clone.daemon().map(|process| process.daemon.state());
            match (state, clone.node_id()) {
                (Some(State::Active(_)), Some(id)) if id != pair.node_id => Ok(()),
                _ => Err(violation!("the clone has not joined as a new node")),
            }
        })
    }

    fn world(&self) -> &World {
        &self.simulation.world
    }

    fn managers(&self) -> impl Iterator<Item = HostId> {
        let managers = self.world().daemons().filter(|machine| machine.manager().is_some());
        managers.map(|machine| machine.host.id)
    }

    fn tokens(&self) -> Result<JoinTokens, Violation> {
        let cluster = self.world().committed().and_then(|view| cluster::get(view));
        let tokens = cluster.and_then(|cluster| cluster.root_ca.clone()?.join_tokens);
        tokens.ok_or_else(|| violation!("there is no swarm"))
    }

    /// Runs without the operator and the other invariants, which know one machine for each node.
    fn run_for(&mut self, duration: Duration) -> Result<(), Violation> {
        let Simulation { world, faults, .. } = &mut *self.simulation;
        let end = world.now() + duration;
        while world.now() < end {
            faults.step(world);
            world.step()?;
            if let Some(incumbent) = &self.incumbent {
                incumbent.check(world, &self.pair)?;
            }
        }
        Ok(())
    }

    fn run_until(
        &mut self,
        name: &str,
        timeout: Duration,
        condition: impl Fn(&World, &Pair) -> Result<(), Violation>,
    ) -> Result<(), Violation> {
        let deadline = self.world().now() + timeout;
        while let Err(missing) = condition(self.world(), &self.pair) {
            if self.world().now() >= deadline {
                return Err(violation!("{name}: after {timeout:?}, {missing}"));
            }
            self.run_for(CHECK_INTERVAL)?;
        }
        Ok(())
    }
}
