//! Pairs of a manager's daemon and a worker, which stands for the engine on its machine.

use std::{future::pending, sync::Arc};

use futures::{FutureExt as _, future::BoxFuture};
use skep_agent::link::{self, LinkConfig, REPORT_INTERVAL};
use skep_ca::{PeerName, connect::Dial};
use skep_client::containers::FrameSender;
use skep_proto::skep::{
    NodeCommand, NodeReport, PairRequest, container_frame::Kind,
    node_links_client::NodeLinksClient, pairing_client::PairingClient,
};
use tokio::{sync::watch, task::JoinHandle, time::sleep};
use tonic::transport::Channel;

use crate::{
    Simulation, Violation,
    operator::calls::CALL_TIMEOUT,
    world::{HostId, Machine},
};

/// Makes a worker the engine of the manager on this host.
pub fn pair(simulation: &mut Simulation, host: HostId, worker_id: &str) -> Result<(), Violation> {
    let request = PairRequest { engine_node_id: worker_id.to_owned(), ..Default::default() };
    let manager = simulation.world.machines[host].manager().expect("the swarm is formed");
    let mut client = PairingClient::new(manager.local_service());
    let answer =
        simulation.ask(host, CALL_TIMEOUT, |_| async move { client.pair(request).await })?;
    let paired = answer.and_then(Result::ok);
    paired.map(drop).ok_or_else(|| violation!("setup: {worker_id} is not paired"))
}

/// Links a daemon or a worker to the managers, and repeats its report, until its process ends.
/// Returns `None` if it is in no swarm yet.
pub fn link(
    machine: &Machine,
    report: watch::Sender<NodeReport>,
    answer: link::Answer,
    seed: u64,
) -> Option<JoinHandle<()>> {
    let reports = report.subscribe();
    let links = match machine.worker() {
        Some(worker) => worker.link(reports, answer, seed).boxed(),
        None => {
            let node = machine.daemon()?.node()?;
            let dial = Arc::new(Dial::new(node.security().client_config(), PeerName::Manager));
            link::run(node.watch_known_managers(), LinkConfig { dial, reports, answer, seed })
                .boxed()
        }
    };
    let repeat = async move {
        loop {
            sleep(REPORT_INTERVAL).await;
            report.send_modify(|_| {});
        }
    };
    Some(machine.host.spawn(async { tokio::join!(links, repeat).0 }))
}

/// Answers a call with the result of `work`. As on a real node, that begins only if the manager
/// still waits.
pub fn answer(
    command: &NodeCommand,
    channel: Channel,
    work: impl Future<Output = Kind> + Send + 'static,
) -> BoxFuture<'static, ()> {
    let (output, frames) = FrameSender::new(Kind::AnswerTo(command.call_id));
    Box::pin(async move {
        let Ok(_input) = NodeLinksClient::new(channel).answer(frames).await else { return };
        output.send(work.await).await;
        pending().await
    })
}
