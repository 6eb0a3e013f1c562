//! Daemons in this process, with clocks that the test controls.

use std::{
    net::{Ipv4Addr, SocketAddr, TcpListener},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use rand::RngExt as _;
use skep_ca::{Clock, connect};
use skep_node::{
    config::Config,
    control_socket,
    daemon::{Daemon, DaemonError, InitOptions, JoinOptions, State},
    node::{NewClusterOptions, Node},
};
use skep_proto::{
    skep::{GetStatusRequest, GetStatusResponse, daemon_client::DaemonClient},
    swarmkit::{control_client::ControlClient, node_spec},
};
use skep_testkit::{skepd_process::SETTLE_LIMIT, wait::until, writers::create_config};
use tempfile::TempDir;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

/// A daemon, running or stopped. Stopping keeps its state.
pub struct Member {
    name: String,
    addr: SocketAddr,
    dir: TempDir,
    running: Option<Running>,
}

/// Stops when it is dropped.
struct Running {
    daemon: Daemon,
    tasks: JoinSet<()>,
    shutdown: CancellationToken,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.shutdown.cancel();
    }
}

impl Member {
    /// Starts a daemon that uses this clock and is not part of a swarm yet.
    pub async fn start(name: &str, clock: &Clock) -> Member {
        let mut rng = rand::rng();
        // An address of its own, so that the port stays free while the daemon is stopped.
        let ip =
            Ipv4Addr::new(127, rng.random_range(1..=254), rng.random(), rng.random_range(1..=254));
        let addr = TcpListener::bind((ip, 0)).unwrap().local_addr().unwrap();
        let dir = tempfile::tempdir().unwrap();
        let mut member = Member { name: name.to_owned(), addr, dir, running: None };
        member.restart(clock).await;
        member
    }

    /// Restarts a stopped daemon with its state, and waits until it is loaded.
    pub async fn restart(&mut self, clock: &Clock) {
        let config = Config {
            state_dir: self.dir.path().join("state"),
            listen: Some(self.addr),
            advertise: None,
            control: self.control_socket(),
            metrics: None,
            hostname: self.name.clone(),
            availability: node_spec::Availability::Active,
            unlock_key_file: None,
            force_new_cluster: false,
            engine: Default::default(),
            backups: Default::default(),
            reserves_disk_space: false,
            address: Default::default(),
        };
        let shutdown = CancellationToken::new();
        let (daemon, actor) = Daemon::start(config, clock.clone(), shutdown.clone()).unwrap();
        let mut tasks = JoinSet::new();
        tasks.spawn(actor);
        let socket = control_socket::bind(&self.control_socket()).unwrap();
        tasks.spawn(control_socket::serve(socket, daemon.clone(), shutdown.clone()));
        let is_up = |state: &State| !matches!(state, State::Pending);
        daemon.watch_state().wait_for(is_up).await.unwrap();
        self.running = Some(Running { daemon, tasks, shutdown });
    }

    /// Stops the daemon as SIGTERM does, and waits for its end.
    pub async fn stop(&mut self) {
        let Some(mut running) = self.running.take() else { return };
        running.shutdown.cancel();
        while running.tasks.join_next().await.is_some() {}
        // A process that another test is starting has a copy of the listener until its `exec`.
        until("the port to be free", SETTLE_LIMIT, async || TcpListener::bind(self.addr).map(drop))
            .await
            .unwrap();
    }

    /// Initializes a cluster with this certificate lifetime.
    pub async fn found(&self, node_cert_expiry: Duration) -> Arc<Node> {
        let cluster = NewClusterOptions { node_cert_expiry, ..Default::default() };
        let options = InitOptions { cluster, ..Default::default() };
        self.daemon().init(options).await.unwrap()
    }

    /// Joins the cluster of this manager.
    pub async fn join(&self, manager: &Node, token: &str) -> Result<Arc<Node>, DaemonError> {
        self.join_at(manager.advertised_addr(), token).await
    }

    /// Joins the cluster of the manager at this address.
    pub async fn join_at(&self, addr: String, token: &str) -> Result<Arc<Node>, DaemonError> {
        let options =
            JoinOptions { remotes: vec![addr], token: token.to_owned(), ..JoinOptions::default() };
        self.daemon().join(options).await
    }

    /// The daemon. Panics while it is stopped.
    pub fn daemon(&self) -> &Daemon {
        &self.running.as_ref().expect("the daemon runs").daemon
    }

    /// The daemon's node. Panics if there is none.
    pub fn node(&self) -> Arc<Node> {
        match self.daemon().state() {
            State::Active(node) => node,
            state => panic!("{} is {}", self.name, state.name()),
        }
    }

    /// The daemon's status.
    pub async fn status(&self) -> GetStatusResponse {
        let mut client = DaemonClient::new(self.channel());
        client.get_status(GetStatusRequest {}).await.unwrap().into_inner()
    }

    /// The Control service on the control socket.
    pub fn control_client(&self) -> ControlClient<Channel> {
        ControlClient::new(self.channel())
    }

    /// Creates a config, without a retry.
    pub async fn write(&self, name: &str) {
        create_config(&self.control_client(), name, "x").await.unwrap();
    }

    fn channel(&self) -> Channel {
        connect::unix(&self.control_socket())
    }

    fn control_socket(&self) -> PathBuf {
        self.dir.path().join("control.sock")
    }
}
