//! A worker on a simulated machine: the product's agent with simulated tasks, in the place of a
//! Docker Engine.

use std::sync::{Arc, OnceLock};

use skep_agent::{
    description,
    fleet::{Fleet, FleetError, FleetOptions, Worker},
};
use skep_ca::JoinToken;
use skep_host::net::Listener;
use skep_objects::node::GOSSIP_PORT;
use skep_proto::swarmkit::{NodeCsiInfo, NodeDescription};

use super::{
    daemon::manager_addr, host::Host, load::Load, network::ip, overlays::Overlays, plugins::PLUGIN,
    proxies::ProxyNode, volumes::Disk,
};

/// The memory of each worker.
pub const MEMORY_BYTES: i64 = 4 << 30;

#[derive(Clone)]
pub struct WorkerProcess {
    fleet: Arc<OnceLock<Fleet>>,
    load: Option<Load>,
    pub disk: Option<Disk>,
    pub proxy: Option<ProxyNode>,
    pub overlays: Arc<Overlays>,
}

impl WorkerProcess {
    /// Creates a simulated worker. With a `load` it also reports usage, and with a `disk` its
    /// volume.
    pub fn new(load: Option<Load>, disk: Option<Disk>, proxy: Option<ProxyNode>) -> WorkerProcess {
        WorkerProcess { fleet: Arc::default(), load, disk, proxy, overlays: Arc::default() }
    }

    /// Joins the swarm of the first machine, before any fault.
    pub fn join(
        &self,
        host: &Host,
        token: JoinToken,
    ) -> impl Future<Output = anyhow::Result<()>> + use<> {
        self.run(host, Fleet::join(self.options(host, &host.name, token), 1))
    }

    /// Starts with the certificate, the managers and this host name of another worker.
    pub fn start_as_clone(
        &self,
        host: &Host,
        original: &Worker,
        hostname: &str,
        token: JoinToken,
    ) -> impl Future<Output = anyhow::Result<()>> + use<> {
        let managers = original.known_managers();
        let options = FleetOptions { managers, ..self.options(host, hostname, token) };
        let security = original.security().clone();
        self.run(host, async move { Fleet::clone_of(options, &security) })
    }

    fn run<F: Future<Output = Result<Fleet, FleetError>>>(
        &self,
        host: &Host,
        starting: F,
    ) -> impl Future<Output = anyhow::Result<()>> + use<F> {
        let (WorkerProcess { fleet, load, disk, proxy, .. }, gossip) =
            (self.clone(), (ip(host.id), GOSSIP_PORT).into());
        async move {
            let joined = starting.await?;
            if let Some((load, worker)) = load.zip(joined.workers().first()) {
                tokio::spawn(load.report(worker));
            }
            if let Some((disk, worker)) = disk.zip(joined.workers().first()) {
                tokio::spawn(disk.serve(worker));
            }
            if let Some((proxy, worker)) = proxy.zip(joined.workers().first()) {
                tokio::spawn(proxy.serve(worker));
            }
            let _ = fleet.set(joined);
            // The leader probes this port of a silent engine.
            let gossip = Listener::bind(gossip).await?;
            tokio::spawn(async move { while gossip.accept().await.is_ok() {} });
            Ok(())
        }
    }

    /// The worker, once it has joined.
    pub fn get(&self) -> Option<&Worker> {
        self.fleet.get()?.workers().first()
    }

    fn options(&self, host: &Host, hostname: &str, token: JoinToken) -> FleetOptions {
        FleetOptions {
            hostname: format!("{hostname}."),
            seed: rand::random(),
            clock: host.clock(),
            describe,
            witness: self.overlays.clone(),
            ..FleetOptions::new(vec![manager_addr(0)], token)
        }
    }
}

fn describe(_: usize, hostname: &str) -> NodeDescription {
    let hostname = hostname.split('.').next().unwrap_or(hostname);
    let mut description =
        description::with_engine_plugins(description::described(hostname, 4, MEMORY_BYTES));
    description.engine.get_or_insert_default().engine_version = "28.5.0".to_owned();
    let (plugin_name, node_id) = (PLUGIN.into(), hostname.into());
    description.csi_info.push(NodeCsiInfo { plugin_name, node_id, ..Default::default() });
    description
}
