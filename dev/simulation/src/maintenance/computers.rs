//! A computer is the unit that reboots: a worker, and the manager's daemon that is paired with it,
//! if there is one. Each computer needs one reboot.

use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use futures::FutureExt as _;
use rand::{RngExt as _, rngs::StdRng};
use skep_agent::link::{self, LinkConfig, REPORT_INTERVAL};
use skep_ca::{PeerName, connect::Dial};
use skep_client::containers::FrameSender;
use skep_proto::skep::{
    ContainerAccess, MachineReport, NodeCommand, NodeReport, PairRequest, container_frame::Kind,
    node_links_client::NodeLinksClient, pairing_client::PairingClient,
};
use tokio::{sync::watch, task::JoinHandle, time::sleep};
use tonic::transport::Channel;

use crate::{
    Simulation, Violation,
    operator::calls::CALL_TIMEOUT,
    timeline,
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
    for (host, computer) in
        computers.iter().filter_map(|computer| Some((computer.daemon?, computer)))
    {
        let request =
            PairRequest { engine_node_id: computer.node_id.clone(), ..Default::default() };
        let manager = simulation.world.machines[host].manager().expect("the swarm is formed");
        let mut client = PairingClient::new(manager.local_service());
        let answer =
            simulation.ask(host, CALL_TIMEOUT, |_| async move { client.pair(request).await })?;
        answer
            .and_then(Result::ok)
            .ok_or_else(|| violation!("setup: {} is not paired", computer.name))?;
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

        let ((sender, reports), has_command) = (watch::channel(report), self.has_command.clone());
        let answer: link::Answer = Arc::new(move |command: NodeCommand, _, channel| {
            let is_reboot = command.machine.is_some_and(|command| command.run_id == run_id);
            has_command.fetch_or(is_reboot, Relaxed);
            confirm(command, channel).boxed()
        });
        let links = match (machine.worker(), machine.daemon().and_then(|process| process.node())) {
            (Some(worker), _) => worker.link(reports, answer, run_id).boxed(),
            (_, Some(node)) => {
                let dial = Arc::new(Dial::new(node.security().client_config(), PeerName::Manager));
                link::run(
                    node.watch_known_managers(),
                    LinkConfig { dial, reports, answer, seed: run_id },
                )
                .boxed()
            }
            _ => return,
        };

        let repeat = async move {
            loop {
                sleep(REPORT_INTERVAL).await;
                sender.send_modify(|_| {});
            }
        };
        self.reporting = Some(machine.host.spawn(async { tokio::join!(links, repeat).0 }));
    }
}

async fn confirm(command: NodeCommand, channel: Channel) {
    if command.machine.is_none() {
        return;
    }
    let (output, frames) = FrameSender::new(Kind::AnswerTo(command.call_id));
    let _input = NodeLinksClient::new(channel).answer(frames).await;
    output.send(Kind::End(true)).await;
    pending().await
}
