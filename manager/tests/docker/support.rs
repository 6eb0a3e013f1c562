//! Helpers for tests with real engines: three managers and some engines on one bridge.

use std::{
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use skep_ca::{PeerName, SecurityConfig, connect};
use skep_proto::{
    skep::GetKeysResponse,
    swarmkit::{
        Cluster, HeartbeatRequest, ListClustersRequest, Node, dispatcher_client::DispatcherClient,
        node_status,
    },
};
use skep_testkit::{
    docker_hosts::{DockerHost, DockerHosts, HostsError, skipped},
    replica,
    skepd_process::{SETTLE_LIMIT, Skepd, SkepdCluster, SkepdOptions},
};
use tokio::task::block_in_place;
use tonic::{Request, Status};

use super::permit::{self, Permit};

/// Timeout for engines to reach a state. That may take several containers in a row, and 20 s for
/// each on a busy machine.
pub const ENGINE_LIMIT: Duration = Duration::from_secs(150);
/// Timeout of a call.
const CALL_LIMIT: Duration = Duration::from_secs(60);
/// Timeout of a connection or an answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// Number of managers in each cluster.
pub const MANAGERS: usize = 3;

/// An engine without additional arguments.
pub const PLAIN: &[&str] = &[];

/// A cluster of three managers, with engines that have not joined.
pub struct Swarm {
    pub cluster: SkepdCluster,
    // Dropped after the managers, which run in its namespaces.
    pub engines: DockerHosts,
    _permit: Permit,
}

/// Starts it; `None` if engines cannot run here, unless all tests are required.
pub async fn swarm(engines: usize) -> Option<Swarm> {
    swarm_of(MANAGERS, &vec![PLAIN; engines]).await
}

/// Like [`swarm`], with arguments for each `dockerd`.
pub async fn swarm_with(engines: &[&[&str]]) -> Option<Swarm> {
    swarm_of(MANAGERS, engines).await
}

/// Like [`swarm`], with this many managers, and arguments for each `dockerd`.
pub async fn swarm_of(managers: usize, engines: &[&[&str]]) -> Option<Swarm> {
    if skipped() {
        return None;
    }
    let permit = permit::acquire().await;
    let mut engines = block_in_place(|| DockerHosts::start_with(engines)).unwrap();
    let options = (1..=managers).map(|n| {
        let host = engines.subnet().add_host().unwrap();
        SkepdOptions::new(env!("CARGO_BIN_EXE_skepd"), format!("manager-{n}")).on(host)
    });
    let cluster = SkepdCluster::form_with(options).await.unwrap();
    Some(Swarm { cluster, engines, _permit: permit })
}

/// Like [`swarm`], with a manager on the machine of each engine.
pub async fn swarm_beside(machines: u8) -> Option<Swarm> {
    if skipped() {
        return None;
    }
    let permit = permit::acquire().await;
    let engines = block_in_place(|| DockerHosts::start(machines)).unwrap();
    let options = engines.hosts().iter().zip(1..).map(|(engine, n)| {
        SkepdOptions::new(env!("CARGO_BIN_EXE_skepd"), format!("manager-{n}"))
            .on(engine.network().clone())
    });
    let cluster = SkepdCluster::form_with(options).await.unwrap();
    Some(Swarm { cluster, engines, _permit: permit })
}

/// Engines alone, which have not joined anything or are the managers of a stock swarm.
pub struct Engines {
    engines: DockerHosts,
    _permit: Permit,
}

impl std::ops::Deref for Engines {
    type Target = DockerHosts;

    fn deref(&self) -> &DockerHosts {
        &self.engines
    }
}

impl std::ops::DerefMut for Engines {
    fn deref_mut(&mut self) -> &mut DockerHosts {
        &mut self.engines
    }
}

/// Starts engines; `None` if engines cannot run here, unless all tests are required.
pub async fn engines(count: u8) -> Option<Engines> {
    engines_with(&vec![&[] as &[&str]; count.into()]).await
}

/// Like [`engines`], with further arguments for each.
pub async fn engines_with(arguments: &[&[&str]]) -> Option<Engines> {
    if skipped() {
        return None;
    }
    let permit = permit::acquire().await;
    let engines = block_in_place(|| DockerHosts::start_with(arguments)).unwrap();
    Some(Engines { engines, _permit: permit })
}

/// Like [`engines`], which then form a swarm.
pub async fn stock_swarm(managers: u8) -> Option<Engines> {
    let engines = engines(managers).await?;
    block_in_place(|| engines.form_swarm()).unwrap();
    Some(engines)
}

impl Swarm {
    pub fn engine(&self, place: usize) -> &DockerHost {
        &self.engines.hosts()[place]
    }

    /// The leader and another manager.
    pub async fn leader_and_follower(&self) -> (usize, usize) {
        let leader = self.cluster.leader().await.unwrap();
        (leader, (leader + 1) % MANAGERS)
    }

    /// Joins an engine as a worker through this manager, and waits until it is ready.
    pub async fn join(&self, engine: &DockerHost, manager: &Skepd) -> Node {
        let token = keys(manager).await.worker_join_token;
        join(engine, manager, &token).unwrap();
        wait_until_ready(manager, engine).await
    }
}

/// `docker swarm join`.
pub fn join(engine: &DockerHost, manager: &Skepd, token: &str) -> Result<String, HostsError> {
    docker(engine, &["swarm", "join", "--token", token, &manager.addr().to_string()])
}

/// Runs `docker`.
pub fn docker(engine: &DockerHost, arguments: &[&str]) -> Result<String, HostsError> {
    block_in_place(|| engine.docker(arguments))
}

/// The swarm information of an engine.
pub fn swarm_info(engine: &DockerHost) -> serde_json::Value {
    let text = docker(engine, &["info", "--format", "{{json .Swarm}}"]).unwrap();
    serde_json::from_str(&text).unwrap()
}

/// Waits for a line in the engine's log that contains all of these texts.
pub async fn wait_for_log(engine: &DockerHost, texts: &[&str]) -> String {
    skep_testkit::wait::until("a line of the engine's log", ENGINE_LIMIT, async || {
        let log = std::fs::read(engine.log_path()).map_err(|e| e.to_string())?;
        let log = String::from_utf8_lossy(&log);
        let line = log.lines().find(|line| texts.iter().all(|text| line.contains(text)));
        line.map(str::to_owned).ok_or_else(|| format!("no line with {texts:?}"))
    })
    .await
    .unwrap()
}

/// The response of a web server, with its header.
pub fn http_get(addr: SocketAddr) -> std::io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&addr, ANSWER_LIMIT)?;
    stream.set_read_timeout(Some(ANSWER_LIMIT))?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}

/// The node with the engine's host name.
pub async fn node_of(manager: &Skepd, engine: &DockerHost) -> Result<Node, String> {
    let nodes = manager.nodes().await.map_err(|status| status.to_string())?;
    let is_it = |node: &Node| {
        node.description.as_ref().is_some_and(|description| description.hostname == engine.name())
    };
    nodes.into_iter().find(is_it).ok_or_else(|| "it is not listed".to_owned())
}

/// The state of a node.
pub fn state(node: &Node) -> node_status::State {
    node.status.as_ref().map_or(node_status::State::Unknown, |status| status.state())
}

/// Waits until a manager lists the engine as ready.
pub async fn wait_until_ready(manager: &Skepd, engine: &DockerHost) -> Node {
    manager
        .wait_for("the engine to be ready", ENGINE_LIMIT, async |manager| {
            let node = node_of(manager, engine).await?;
            match state(&node) {
                node_status::State::Ready => Ok(node),
                _ => Err(format!("{:?}", node.status)),
            }
        })
        .await
        .unwrap()
}

/// The join tokens.
pub async fn keys(manager: &Skepd) -> GetKeysResponse {
    manager
        .wait_for("the join tokens", SETTLE_LIMIT, async |manager| manager.keys().await)
        .await
        .unwrap()
}

/// The cluster object as operators see it.
pub async fn cluster_object(manager: &Skepd) -> Result<Cluster, Status> {
    let mut request = Request::new(ListClustersRequest::default());
    request.set_timeout(CALL_LIMIT);
    let response = manager.control_client().list_clusters(request).await?;
    Ok(response.into_inner().clusters.remove(0))
}

/// The certificate and key in an engine's files.
pub fn identity_of(engine: &DockerHost) -> SecurityConfig {
    replica::identity(&engine.swarm_dir())
}

/// A heartbeat for a nonexistent session with this certificate. The error shows how the manager
/// treats the caller.
pub async fn heartbeat(identity: &SecurityConfig, manager: &Skepd) -> Status {
    let dial = connect::Dial::new(identity.client_config(), PeerName::Manager);
    let channel = dial.connect(&manager.addr().to_string()).await.unwrap();
    let mut request = Request::new(HeartbeatRequest { session_id: "none".to_owned() });
    request.set_timeout(CALL_LIMIT);
    DispatcherClient::new(channel).heartbeat(request).await.unwrap_err()
}
