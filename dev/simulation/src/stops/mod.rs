//! Histories in which the only task of a service is stopped again and again, while daemons restart.
//! Each manager has an [`engine`], on which the user also restarts and starts containers by hand.
//!
//! - `one_signal`: a container that only Skep stops gets one signal.
//! - `one_writer`: after a restart by hand, no task starts on that machine while the container
//!   runs.
//! - `strays`: a container whose task has ended is stopped.
//! - `convergence`: in the end, the service has its task.
//!
//! With partitions and stalls, a daemon can be away for longer than the leader waits. Those
//! histories have no commands by hand.

mod engine;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use rand::{RngExt as _, rngs::StdRng, seq::IteratorRandom as _};
use skep_proto::{
    ids::TaskId,
    swarmkit::{Service, TaskState},
};

use self::engine::Engine;
use crate::{
    Plan, Simulation, Violation, invariants,
    operator::{
        calls::{Call, Request},
        specs,
    },
    pairs,
    plan::{interval, pick},
    timeline,
};

const SCRIPT: &str = "stop=6s jitter=0.5";
const RESTART_DELAY: Duration = Duration::from_millis(100);
/// The mean time between two commands of the user.
const COMMAND_INTERVAL: Duration = Duration::from_secs(6);
/// The shortest time between two restarts of daemons. A swarm has recovered by then.
const RECOVERY_TIME: Duration = Duration::from_secs(20);
/// How long a stray may run. That covers a restart of its daemon, and an election.
const STRAY_TIMEOUT: Duration = Duration::from_secs(20);
const END_TIMEOUT: Duration = Duration::from_secs(300);

struct History<'s> {
    simulation: &'s mut Simulation,
    engines: Vec<Engine>,
    rng: StdRng,
    revision: u32,
    /// The running tasks whose containers the user has restarted.
    restarted: BTreeSet<TaskId>,
    /// When each stray was first seen.
    strays_since: BTreeMap<TaskId, Duration>,
    next_restart_at: Duration,
}

pub fn run(simulation: &mut Simulation, plan: &Plan) -> Result<(), Violation> {
    let workers = simulation.world.workers().enumerate();
    let engines = workers
        .map(|(daemon, (at, worker))| Engine::new(worker.node().clone(), daemon, at.host.id));
    let engines = Vec::from_iter(engines);
    for engine in &engines {
        pairs::pair(simulation, engine.daemon, engine.node.id())?;
    }
    let mut spec = specs::service("db", specs::replicated(1), SCRIPT);
    let restart = spec.task.as_deref_mut().and_then(|task| task.restart.as_mut());
    restart.expect("each service has a policy").delay = RESTART_DELAY.try_into().ok();
    let create = Call::new("create", Request::CreateService(Box::new(spec)));
    simulation.send(create)?.map_err(|status| violation!("setup: {status}"))?;

    timeline::record("phase", "stops and faults");
    simulation.faults.start(&simulation.world);
    let end = simulation.world.now() + plan.duration;
    let (restarted, strays_since, next_restart_at) = Default::default();
    let rng = plan.rng("stops");
    let mut history =
        History { simulation, engines, rng, revision: 0, restarted, strays_since, next_restart_at };
    while history.now() < end {
        history.command(plan.faults.is_empty())?;
        let pause = interval(&mut history.rng, COMMAND_INTERVAL);
        history.run_for(pause)?;
    }

    timeline::record("phase", "convergence");
    let Simulation { faults, world, .. } = &mut *history.simulation;
    faults.end(world);
    let end = history.now() + END_TIMEOUT;
    history.run_for(STRAY_TIMEOUT)?;
    while let Err(missing) = invariants::convergence::check(&history.simulation.world) {
        if history.now() > end {
            return Err(violation!("convergence: after {END_TIMEOUT:?}, {missing}"));
        }
        history.run_for(Duration::from_secs(1))?;
    }
    Ok(())
}

impl History<'_> {
    fn now(&self) -> Duration {
        self.simulation.world.now()
    }

    /// Gives one random command, and perhaps restarts a daemon soon after it.
    fn command(&mut self, has_no_other_faults: bool) -> Result<(), Violation> {
        match self.rng.random_range(0..4) {
            0 if has_no_other_faults => self.start_by_hand(|state| state == TaskState::Running),
            1 if has_no_other_faults => self.start_by_hand(|state| state > TaskState::Running),
            _ => self.update(),
        }

        if has_no_other_faults && self.now() >= self.next_restart_at && self.rng.random() {
            let delay = Duration::from_millis(pick(&mut self.rng, &[0, 60, 150, 1_000, 5_000]));
            self.run_for(delay)?;
            let host = self.rng.random_range(0..self.engines.len());
            timeline::record("fault", format_args!("daemon-{} restarts", host + 1));
            self.simulation.world.kill(host);
            self.simulation.world.start(host);
            self.next_restart_at = self.now() + RECOVERY_TIME;
        }
        Ok(())
    }

    /// Sends an update, without waiting for the answer.
    fn update(&mut self) {
        let Simulation { world, operator, .. } = &*self.simulation;
        let service = world.committed().and_then(|tables| tables.all::<Service>().next());
        let Some((service, leader)) = service.zip(world.leader()) else { return };
        self.revision += 1;
        let change = |spec: &mut _| specs::set_image(spec, self.revision, SCRIPT);
        let call = Call::update_service("update", service, change);
        timeline::record("operator", &call);
        call.start(leader, &operator.shared_ledger());
    }

    fn start_by_hand(&mut self, select: fn(TaskState) -> bool) {
        let tasks = self.engines.iter().flat_map(|engine| {
            engine.node.tasks().into_iter().map(move |(task, state)| (engine, task.id, state))
        });
        let chosen = tasks.filter(|(.., state)| select(*state)).choose(&mut self.rng);
        let Some((engine, id, state)) = chosen else { return };
        timeline::record("operator", format_args!("starts the container of task {id} by hand"));
        engine.start_by_hand(id);
        self.restarted.extend((state == TaskState::Running).then_some(id));
    }

    fn run_for(&mut self, duration: Duration) -> Result<(), Violation> {
        let end = self.now() + duration;
        while self.now() < end {
            self.engines.iter_mut().for_each(|engine| engine.step(&self.simulation.world));
            self.simulation.step()?;
            self.check()?;
        }
        Ok(())
    }

    fn check(&mut self) -> Result<(), Violation> {
        let (now, mut strays) = (self.now(), BTreeMap::new());
        for engine in &self.engines {
            let tasks = engine.node.tasks();
            let running = tasks.iter().filter(|(_, state)| *state == TaskState::Running);
            for id in running.map(|(task, _)| task.id) {
                if engine.node.signals(id) > 1 && !self.restarted.contains(&id) {
                    return Err(violation!("one_signal: task {id} has got a second signal"));
                }
            }

            let started = TaskState::Starting..=TaskState::Running;
            let other = tasks.iter().find(|(_, state)| started.contains(state));
            for id in engine.strays() {
                if let Some((other, _)) = other.filter(|_| self.restarted.contains(&id)) {
                    return Err(violation!("one_writer: task {} runs beside {id}", other.id));
                }
                let since = self.strays_since.get(&id).copied().unwrap_or(now);
                if now > since + STRAY_TIMEOUT {
                    return Err(violation!("strays: the container of task {id} still runs"));
                }
                strays.insert(id, since);
            }
        }

        // The user may start the same container later, beside the next task.
        for id in self.strays_since.keys().filter(|id| !strays.contains_key(id)) {
            self.restarted.remove(id);
        }
        self.strays_since = strays;
        Ok(())
    }
}
