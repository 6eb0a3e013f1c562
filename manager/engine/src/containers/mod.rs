//! The side of a daemon that has an engine: it samples the engine's tasks, and answers the calls of
//! managers.

mod answer;
mod broken;
mod exposed_ports;
mod forward;
mod listeners;
mod request;
mod sample;
mod sampler;

use std::{
    future::pending,
    path::Path,
    sync::{Arc, Weak},
};

use futures::{FutureExt as _, future::BoxFuture};
use skep_agent::{
    ConnectError, Dial,
    link::{self, LinkConfig},
};
use skep_api::BULK_ALPN;
use skep_ca::{PeerName, connect};
use skep_docker_client::Engine;
use skep_engine_volumes::Volumes;
use skep_node::{
    address::AddressState,
    config::Config,
    daemon::{Daemon, State},
    node::{Node, NodeFiles},
};
use skep_proto::skep::{
    ContainerAccess, LocalPorts, NodeCommand, NodeReport, OverlayPlan, OverlayReport,
    ReservedSubnets,
};
use skep_routes::reservations;
use skep_work::Pace;
use tokio::sync::watch;
use tonic::transport::Channel;

use self::answer::Answerer;
use crate::{
    foreign_writers,
    images::Images,
    local_engine::{EngineConfig, unit},
    local_ports,
    machine::Machine,
    overlays,
    proxy::Proxy,
    published_ports,
    registry::{self, Connections},
    strays::Strays,
};

pub use self::request::checked_id;

/// Links the daemon's node to its managers whenever it is in a swarm. Returns when the daemon has
/// ended; safe to drop.
pub async fn run(
    daemon: &Daemon,
    config: &EngineConfig,
    machine: &Arc<Machine>,
    strays: &Arc<Strays>,
    pace: &Pace,
) {
    let proxy = Arc::new(Proxy::new(Engine::new(&config.socket), &daemon.config().state_dir));
    tokio::select! {
        () = proxy.run() => {}
        () = follow(daemon, config, machine, strays, &proxy, pace) => {}
    }
}

async fn follow(
    daemon: &Daemon,
    config: &EngineConfig,
    machine: &Arc<Machine>,
    strays: &Arc<Strays>,
    proxy: &Arc<Proxy>,
    pace: &Pace,
) {
    let (mut states, state_dir) = (daemon.watch_state(), &daemon.config().state_dir);
    reservations::restore(state_dir).await;

    loop {
        let serving = match &*states.borrow_and_update() {
            State::Active(node) => {
                pace.activate();
                let (machine, strays, proxy) = (machine.clone(), strays.clone(), proxy.clone());
                serve(node, config, daemon.config(), machine, strays, proxy, pace.clone()).boxed()
            }
            State::Inactive { .. } => {
                let closed = local_ports::close_all(state_dir);
                closed.then(|()| reservations::release_all(state_dir)).then(|()| pending()).boxed()
            }
            _ => pending().boxed(),
        };
        tokio::select! {
            () = serving => {}
            changed = states.changed() => if changed.is_err() {
                return;
            }
        }
    }
}

fn serve(
    node: &Arc<Node>,
    config: &EngineConfig,
    daemon: &Config,
    machine: Arc<Machine>,
    strays: Arc<Strays>,
    proxy: Arc<Proxy>,
    pace: Pace,
) -> impl Future<Output = ()> + use<> {
    let state_dir: &Path = &daemon.state_dir;
    let (engine, access) = (Engine::new(&config.socket), config.access);
    let images = Arc::new(Images::new(engine.clone(), NodeFiles::new(state_dir).task_images()));
    let can_probe = access != ContainerAccess::None;
    let (report, reports) = watch::channel(NodeReport {
        access: access.into(),
        overlays: can_probe.then(OverlayReport::default),
        local_ports: Some(LocalPorts::default()),
        ..Default::default()
    });
    let lost_address = report_lost_address(daemon.address.watch(), report.clone());
    let (plan, plans) = watch::channel(OverlayPlan::default());
    let probes = overlays::run(engine.clone(), plans, report.clone());
    let encryption = crate::encryption::run(engine.clone(), Arc::downgrade(node), report.clone());
    let (ports, wanted_ports) = watch::channel(LocalPorts::default());
    let forwarding =
        local_ports::run(engine.clone(), state_dir.to_owned(), wanted_ports, report.clone());
    let (subnets, wanted_subnets) = watch::channel(ReservedSubnets::default());
    let reserving = reservations::run(state_dir.to_owned(), wanted_subnets, report.clone());
    let volumes = Arc::new(Volumes::new(
        engine.clone(),
        |socket| Box::pin(unit::is_stopped(socket)),
        state_dir.to_owned(),
        report.clone(),
    ));
    let site_checks = {
        let (proxy, report) = (proxy.clone(), report.clone());
        async move { proxy.check_sites(report).await }
    };
    let answerer = Answerer {
        machine: machine.clone(),
        proxy,
        stops: strays.stops.clone(),
        volumes: volumes.clone(),
        engine: skep_engine_api::server::engine::PairedEngine::new(engine.socket()),
        images: images.clone(),
        access,
    };
    let dial = Arc::new(LinkDial { node: Arc::downgrade(node), is_bulk: true });
    let registry = registry::run(Connections::new(Arc::downgrade(node), dial), report.clone());
    let bulk = LinkDial { node: Arc::downgrade(node), is_bulk: true };
    let requested = pace.clone();
    let answer = move |mut command: NodeCommand, addr: &str, channel: Channel| {
        // The next reports must show what a command has changed in a volume.
        if command.wants_samples || command.volume.is_some() {
            requested.activate();
        }
        if command.wants_samples {
            return async {}.boxed();
        }
        if let Some(next) = command.local_ports.take() {
            ports.send_replace(next);
            return async {}.boxed();
        }
        if let Some(next) = command.reserved_subnets.take() {
            subnets.send_replace(next);
            return async {}.boxed();
        }
        if let Some(next) = command.overlays.take() {
            if can_probe {
                plan.send_replace(next);
            }
            return async {}.boxed();
        }
        let is_bulk = command.call.as_ref().is_some_and(|call| call.operation().is_bulk())
            || command.volume.as_ref().is_some_and(|volume| volume.is_bulk());
        let (answerer, own_connection) = (answerer.clone(), is_bulk.then(|| bulk.dial(addr)));
        async move {
            let channel = match own_connection {
                Some(connecting) => connecting.await.unwrap_or(channel),
                None => channel,
            };
            answerer.answer(command, channel).await;
        }
        .boxed()
    };
    let dial = Arc::new(LinkDial { node: Arc::downgrade(node), is_bulk: false });
    let links = link::run(
        node.watch_known_managers(),
        LinkConfig { dial, reports, answer: Arc::new(answer), seed: rand::random() },
    );
    async move {
        tokio::join!(
            links,
            lost_address,
            probes,
            encryption,
            forwarding,
            reserving,
            site_checks,
            published_ports::run(report.clone()),
            strays.report(report.clone()),
            foreign_writers::run(&strays.stops, strays.watch(), report.clone()),
            registry,
            sampler::run(engine, &machine, report, &pace),
            images.observe(&pace),
            volumes.observe(&pace)
        );
    }
}

/// Keeps the node's report up to date about a lost address. The managers cannot reach a machine
/// that has lost its address, but the machine can still reach them.
async fn report_lost_address(
    mut address: watch::Receiver<AddressState>,
    report: watch::Sender<NodeReport>,
) {
    address.mark_changed();
    while address.changed().await.is_ok() {
        let lost = address.borrow_and_update().lost.clone();
        report.send_if_modified(|report| {
            std::mem::replace(&mut report.lost_address, lost.clone()) != lost
        });
    }
}

/// Connects to managers, and verifies that they are.
struct LinkDial {
    node: Weak<Node>,
    is_bulk: bool,
}

impl Dial for LinkDial {
    fn dial(&self, addr: &str) -> BoxFuture<'static, Result<Channel, ConnectError>> {
        let Some(node) = self.node.upgrade() else {
            return async { Err(ConnectError::NoManager) }.boxed();
        };
        let mut tls = node.security().client_config();
        if self.is_bulk {
            Arc::make_mut(&mut tls).alpn_protocols.push(BULK_ALPN.to_vec());
        }
        // Behind NAT, this machine may not reach its own advertised address.
        let own =
            node.manager().filter(|manager| manager.advertised_addr().as_deref() == Some(addr));
        connect::Dial::new(tls, PeerName::Manager)
            .dial(&own.map_or_else(|| addr.to_owned(), |manager| manager.local_addr().to_string()))
    }
}
