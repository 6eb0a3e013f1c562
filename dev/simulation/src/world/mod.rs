//! The machines of a swarm, and the time.
//!
//! Each machine has a paused tokio runtime. A step runs all of them to the same time, one after the
//! other, and then delivers what they have sent. So a kill drops exactly the tasks of one process,
//! and a stall just leaves a machine out.

pub mod acme;
pub mod daemon;
pub mod disk;
mod host;
pub mod load;
pub mod network;
pub mod overlays;
pub mod plugins;
pub mod proxies;
pub mod registry;
mod sockets;
pub mod volumes;
pub mod worker;

use std::{fs, io, sync::Arc, time::Duration};

use parking_lot::Mutex;
use rand::rngs::StdRng;
use skep_agent::fleet::Worker;
use skep_node::{daemon::State, node::Manager};
use skep_store::View;

pub use self::host::Host;
use self::{
    daemon::DaemonProcess, network::Network, sockets::SharedNetwork, worker::WorkerProcess,
};
use crate::{Plan, Violation, plan::Scenario, timeline};

/// The length of a step while packets are underway.
const BUSY_STEP: Duration = Duration::from_millis(1);
/// The length of other steps. What is sent during one arrives at its end, which is like a slower
/// link.
const IDLE_STEP: Duration = Duration::from_millis(20);

/// The index of a machine. The daemons come first.
pub type HostId = usize;

pub enum Program {
    /// `None` while it does not run.
    Daemon(Option<DaemonProcess>),
    Worker(WorkerProcess),
}

pub struct Machine {
    pub host: Host,
    pub program: Program,
    /// Whether the machine's program has been started, and not stopped since.
    pub is_started: bool,
    /// Whether the machine is gone, and will never run again.
    pub is_lost: bool,
    /// Whether the machine has a copy of another machine's disk. Only the histories about clones
    /// start and use such a machine.
    pub is_clone: bool,
}

impl Machine {
    pub fn daemon(&self) -> Option<&DaemonProcess> {
        match &self.program {
            Program::Daemon(process) => process.as_ref(),
            Program::Worker(_) => None,
        }
    }

    pub fn manager(&self) -> Option<Arc<Manager>> {
        self.daemon()?.manager()
    }

    pub fn worker(&self) -> Option<&Worker> {
        match &self.program {
            Program::Daemon(_) => None,
            Program::Worker(process) => process.get(),
        }
    }

    pub fn overlays(&self) -> Option<&overlays::Overlays> {
        match &self.program {
            Program::Daemon(_) => None,
            Program::Worker(process) => Some(&process.overlays),
        }
    }

    pub fn proxy(&self) -> Option<&proxies::ProxyNode> {
        match &self.program {
            Program::Daemon(_) => None,
            Program::Worker(process) => process.proxy.as_ref(),
        }
    }

    pub fn is_daemon(&self) -> bool {
        matches!(self.program, Program::Daemon(_))
    }

    /// Returns whether the machine's program is started and not stalled.
    pub fn is_running(&self) -> bool {
        self.is_started && !self.host.is_stalled
    }

    /// The addresses of the managers that its node knows, while it runs one.
    pub fn known_managers(&self) -> Option<Vec<String>> {
        if let Some(worker) = self.worker() {
            return Some(worker.known_managers());
        }
        let managers = self.daemon()?.node()?.known_managers();
        Some(managers.into_iter().map(|manager| manager.addr).collect())
    }

    /// The ID of its node, while it runs one.
    pub fn node_id(&self) -> Option<String> {
        match self.worker() {
            Some(worker) => Some(worker.id().to_owned()),
            None => Some(self.daemon()?.node()?.identity().node_id.to_string()),
        }
    }
}

pub struct World {
    pub machines: Vec<Machine>,
    pub network: SharedNetwork,
    pub plugin: plugins::UnreliablePlugin,
    pub registry: registry::Registry,
    /// The simulated ACME certificate authority. Only histories about HTTPS have one.
    pub ca: Option<Arc<acme::SimulatedCa>>,
    now: Duration,
    is_busy: bool,
    /// The newest state that any manager has applied.
    committed: Option<View>,
    restores: u32,
}

impl World {
    pub fn new(plan: &Plan) -> World {
        let network = Arc::new(Mutex::new(Network::new(plan.latency, plan.rng("network"))));
        let daemons = plan.managers + plan.spare_daemons;
        let load = (plan.scenario == Scenario::Autoscaling).then(load::Load::default);
        let ca = (plan.scenario == Scenario::Https)
            .then(|| acme::SimulatedCa::start(plan.workers, plan.duration));

        let machine = |id: HostId| {
            let (name, program) = if id < daemons {
                (format!("daemon-{}", id + 1), Program::Daemon(None))
            } else {
                let disk = (plan.scenario == Scenario::Volumes).then(volumes::Disk::default);
                let proxy = ca.as_ref().map(|ca| ca.nodes[id - daemons].clone());
                (
                    format!("worker-{}", id + 1),
                    Program::Worker(WorkerProcess::new(load.clone(), disk, proxy)),
                )
            };
            let rng = plan.rng(&name);
            Machine {
                host: Host::new(id, name, network.clone(), rng),
                program,
                is_started: false,
                is_lost: false,
                is_clone: false,
            }
        };
        let machines = (0..daemons + plan.workers).map(machine).collect();

        let mut world = World {
            plugin: plugins::UnreliablePlugin {
                storage: Default::default(),
                fails_until: plan.duration,
            },
            ca,
            registry: Default::default(),
            machines,
            network,
            now: Duration::ZERO,
            is_busy: false,
            committed: None,
            restores: 0,
        };

        (0..world.machines.len()).for_each(|host| world.start(host));
        world
    }

    pub fn now(&self) -> Duration {
        self.now
    }

    /// The newest state that any manager has applied.
    pub fn committed(&self) -> Option<&View> {
        self.committed.as_ref()
    }

    /// How often all managers were wiped. The state may go back each time.
    pub fn restores(&self) -> u32 {
        self.restores
    }

    pub fn daemons(&self) -> impl Iterator<Item = &Machine> {
        self.machines.iter().filter(|machine| machine.is_daemon() && !machine.is_clone)
    }

    /// The workers that have joined and are not lost.
    pub fn workers(&self) -> impl Iterator<Item = (&Machine, &Worker)> {
        let present = self.machines.iter().filter(|machine| !machine.is_lost && !machine.is_clone);
        present.filter_map(|machine| Some((machine, machine.worker()?)))
    }

    /// A machine whose manager acts as the leader.
    pub fn leader(&self) -> Option<&Machine> {
        self.daemons().find(|machine| machine.manager().is_some_and(|manager| manager.leads()))
    }

    pub fn step(&mut self) -> Result<(), Violation> {
        let end = self.now + if self.is_busy { BUSY_STEP } else { IDLE_STEP };
        for machine in &self.machines {
            machine.host.run(self.now, end);
        }
        self.now = end;
        timeline::set_now(end);
        self.is_busy = self.network.lock().deliver(end);

        if let Some(panic) = timeline::take_panic() {
            return Err(violation!("no_panic: {panic}"));
        }

        for machine in &self.machines {
            if let Some((proxy, worker)) = machine.proxy().zip(machine.worker()) {
                proxy.observe(worker);
            }
            match machine.daemon().map(|process| process.daemon.state()) {
                Some(State::Failed(error)) => {
                    return Err(violation!(
                        "no_failure: {} has stopped: {error}",
                        machine.host.name
                    ));
                }
                Some(State::Active(node)) => {
                    let view = node.manager().map(|manager| manager.view());
                    if view.as_ref().map(View::version) > self.committed.as_ref().map(View::version)
                    {
                        self.committed = view;
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Adds a machine with a copy of another one's disk, as that is now. It is powered off.
    pub fn add_clone(&mut self, original: HostId, rng: StdRng) -> io::Result<HostId> {
        let (id, original) = (self.machines.len(), &self.machines[original]);
        let name = format!("clone-{}", id + 1);
        let program = if original.is_daemon() {
            disk::copy_folder(original.host.name.as_ref(), name.as_ref())?;
            Program::Daemon(None)
        } else {
            Program::Worker(WorkerProcess::new(None, None, None))
        };
        let host = Host::new(id, name, self.network.clone(), rng);
        let machine = Machine { host, program, is_started: false, is_lost: false, is_clone: true };
        self.machines.push(machine);
        Ok(id)
    }

    /// Powers a machine on, and starts its program unless that runs.
    pub fn start(&mut self, host: HostId) {
        let machine = &mut self.machines[host];
        self.network.lock().power_on(host);
        machine.is_started = true;
        if !machine.host.has_process() {
            machine.host.start_process(self.now);
        }
        match &mut machine.program {
            Program::Daemon(process) => {
                let process = process.get_or_insert_with(|| DaemonProcess::start(&machine.host));
                process.daemon.config().engine.plugins.set(self.plugin.clone());
                process.daemon.config().engine.registries.set(self.registry.clone());
            }
            Program::Worker(process) => {
                machine.host.enter(|| process.get().into_iter().for_each(Worker::start))
            }
        }
    }

    /// `kill -9` of a daemon. A worker loses its agent, and keeps its tasks.
    pub fn kill(&mut self, host: HostId) {
        let machine = &mut self.machines[host];
        machine.is_started = false;
        match &mut machine.program {
            Program::Daemon(process) => {
                if let Some(process) = process.take() {
                    machine.host.enter(|| drop(process));
                }
                machine.host.kill_process();
                machine.host.disk.cancel_failure();
            }
            Program::Worker(process) => process.get().into_iter().for_each(Worker::disconnect),
        }
    }

    pub fn power_off(&mut self, host: HostId) {
        self.network.lock().power_off(host);
        self.kill(host);
        self.machines[host].worker().into_iter().for_each(Worker::crash);
    }

    /// Powers a daemon's machine off, and gives it an empty disk.
    pub fn reinstall(&mut self, host: HostId) {
        self.power_off(host);
        fs::remove_dir_all(&self.machines[host].host.name).ok();
    }

    /// Gives all daemons empty disks.
    pub fn reinstall_all(&mut self) {
        (0..self.daemons().count()).for_each(|host| self.reinstall(host));
        self.committed = None;
        self.restores += 1;
    }

    pub fn shut_down(&mut self) {
        (0..self.machines.len()).for_each(|host| self.kill(host));
    }
}
