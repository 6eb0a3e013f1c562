//! A computer is the unit that reboots: a worker, and the manager's daemon that is paired with it,
//! if there is one. Each computer needs one reboot.

use std::{
    future::ready,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use futures::FutureExt as _;
use rand::{RngExt as _, rngs::StdRng};
use skep_agent::link;
use skep_proto::skep::{
    ContainerAccess, ContainerFailure, MachineReport, NodeCommand, NodeReport,
    container_frame::Kind,
};
use tokio::{sync::watch, task::JoinHandle};
use tonic::Code;

use crate::{
    Simulation, Violation, pairs, timeline,
    world::{HostId, World},
};

/// The duration of a reboot that takes longer than the leader waits for a machine.
const LONG_REBOOT: Duration = Duration::from_secs(660);

pub struct Computer {
    pub name: String,
    /// The node ID of the worker.
    pub node_id: String,
    pub worker: HostId,
    pub daemon: Option<HostId>,
    pub reboots: u64,
    /// The run ID in the computer's last report.
    pub run_id: u64,
    /// The end of its last reboot.
    pub off_until: Duration,
    reporting: Option<JoinHandle<()>>,
    has_command: Arc<AtomicBool>,
}

/// Gives each manager a worker as its engine.
pub fn pair(simulation: &mut Simulation, managers: usize) -> Result<Vec<Computer>, Violation> {
    let workers =
        simulation.world.workers().enumerate().map(|(index, (machine, worker))| Computer {
            name: machine.host.name.clone(),
            node_id: worker.id().to_owned(),
            worker: machine.host.id,
            daemon: (index < managers).then_some(index),
            reboots: 0,
            run_id: 0,
            off_until: Duration::ZERO,
            reporting: None,
            has_command: Arc::default(),
        });
    let computers = Vec::from_iter(workers);
    for computer in &computers {
        if let Some(host) = computer.daemon {
            pairs::pair(simulation, host, &computer.node_id)?;
        }
    }
    Ok(computers)
}

impl Computer {
    pub fn has_command(&self) -> bool {
        self.has_command.load(Relaxed)
    }

    pub fn reboot(&mut self, simulation: &mut Simulation, rng: &mut StdRng) {
        let usual = Duration::from_secs(rng.random_range(2..40));
        let time = if rng.random_bool(0.04) { LONG_REBOOT } else { usual };
        timeline::record("machine", format_args!("{} reboots, which takes {time:?}", self.name));
        self.reporting.take().inspect(|task| task.abort());
        self.has_command = Arc::default();
        (self.reboots, self.off_until) = (self.reboots + 1, simulation.world.now() + time);
        for host in self.daemon.into_iter().chain([self.worker]) {
            simulation.faults.power_off(&mut simulation.world, host, self.off_until);
        }
    }

    /// Links it to the managers, as a new run, if its daemon has started since the last call.
    pub fn keep_reporting(&mut self, world: &World) {
        let machine = &world.machines[self.daemon.unwrap_or(self.worker)];
        if !machine.is_started || self.reporting.as_ref().is_some_and(|task| !task.is_finished()) {
            return;
        }

        let run_id = world.now().as_millis() as u64;
        self.run_id = run_id;
        let report = NodeReport {
            access: ContainerAccess::All.into(),
            machine: Some(MachineReport {
                boot_id: self.reboots,
                run_id,
                has_systemd: true,
                needs_reboot: self.reboots == 0,
                ..Default::default()
            }),
            ..Default::default()
        };

        let has_command = self.has_command.clone();
        let answer: link::Answer = Arc::new(move |command: NodeCommand, _, channel| {
            let is_reboot = command.machine.is_some_and(|command| command.run_id == run_id);
            has_command.fetch_or(is_reboot, Relaxed);
            let result = match (command.machine, command.stop_seconds) {
                (Some(_), _) => Kind::End(true),
                // The engine stops all tasks here.
                (_, Some(_)) => Kind::Failure(ContainerFailure {
                    code: Code::FailedPrecondition.into(),
                    ..Default::default()
                }),
                _ => return async {}.boxed(),
            };
            pairs::answer(&command, channel, ready(result))
        });
        self.reporting = pairs::link(machine, watch::Sender::new(report), answer, run_id);
    }
}
