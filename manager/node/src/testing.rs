//! A daemon in this process that listens only on loopback, and an engine for it.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, TcpListener},
    path::Path,
    sync::Arc,
};

use async_trait::async_trait;
use skep_ca::Clock;
use skep_proto::skep::GetStatusResponse;
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::{
    config::{Address, Config},
    daemon::{Daemon, InitOptions, ListenAddr},
    engine::{EngineAddresses, EngineJoinOptions, LocalEngine},
    node::Node,
};

pub const LOCALHOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

pub fn config(folder: &Path) -> Config {
    Config {
        state_dir: folder.join("state"),
        listen: None,
        advertise: None,
        control: folder.join("control"),
        metrics: None,
        hostname: "machine".into(),
        availability: Default::default(),
        unlock_key_file: None,
        force_new_cluster: false,
        reserves_disk_space: false,
        engine: Default::default(),
        backups: Default::default(),
        address: Default::default(),
    }
}

pub fn address(ip: IpAddr) -> Address {
    Address { host: ip.to_string(), port: None }
}

/// Returns the options of a manager that listens on a free port of this address.
pub fn listening_on(ip: IpAddr) -> InitOptions {
    let port = TcpListener::bind((ip, 0)).unwrap().local_addr().unwrap().port();
    InitOptions { listen: ListenAddr { ip: Some(ip), port: Some(port) }, ..Default::default() }
}

pub struct Machine {
    pub daemon: Daemon,
    actor: JoinHandle<()>,
    shutdown: CancellationToken,
    _folder: TempDir,
}

impl Machine {
    /// Starts a daemon that is in no swarm. `change` may modify its configuration.
    pub async fn start(change: impl FnOnce(&mut Config)) -> Machine {
        let (folder, shutdown) = (tempfile::tempdir().unwrap(), CancellationToken::new());
        let mut config = config(folder.path());
        change(&mut config);
        let (daemon, actor) = Daemon::start(config, Clock::system(), shutdown.clone()).unwrap();
        let actor = tokio::spawn(actor);
        daemon.watch_state().changed().await.unwrap();
        Machine { daemon, actor, shutdown, _folder: folder }
    }

    /// Starts the only manager of a new swarm.
    pub async fn manager_at(ip: IpAddr) -> (Machine, Arc<Node>) {
        let machine = Machine::start(|config| config.listen = Some((ip, 0).into())).await;
        let node = machine.daemon.init(InitOptions::default()).await.unwrap();
        (machine, node)
    }

    pub async fn stop(self) {
        self.shutdown.cancel();
        self.actor.await.unwrap();
    }
}

/// An engine that follows at once, and resolves no names.
#[derive(Debug, Default)]
pub struct FakeEngine {
    pub default_advertise_addr: Option<String>,
}

#[async_trait]
impl LocalEngine for FakeEngine {
    async fn rules_out_init(&self) -> bool {
        false
    }

    async fn addresses(&self) -> Option<EngineAddresses> {
        None
    }

    async fn default_advertise_addr(&self) -> Option<String> {
        self.default_advertise_addr.clone()
    }

    async fn named_tasks(&self, _: &str) -> Option<BTreeSet<String>> {
        Some(BTreeSet::new())
    }

    async fn is_manager(&self) -> Option<bool> {
        Some(false)
    }

    fn set_options(&self, _: EngineJoinOptions) {}

    async fn follow(&self) {}

    async fn follow_addresses(&self) {}

    async fn begin_stop(&self) -> u64 {
        0
    }

    fn problem(&self) -> Option<String> {
        None
    }

    fn describe(&self, _: &mut GetStatusResponse) {}
}
