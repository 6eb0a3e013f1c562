//! Nomad servers, in a network namespace that has only loopback: they reach nothing else, and their
//! ports are free.

use std::{
    fs::{self, File},
    net::{Ipv4Addr, SocketAddr},
    os::fd::AsFd as _,
    path::{Path, PathBuf},
    process::Stdio,
    sync::Arc,
    time::Duration,
};

use anyhow::Context as _;
use hyper::Method;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use serde_json::{Value, json};
use skep_testkit::{log_tail::log_tail, wait};
use tempfile::TempDir;
use tokio::{
    io::AsyncReadExt as _,
    net::TcpSocket,
    process::{Child, Command},
    sync::oneshot,
};

use crate::http::Client;

/// Timeout for servers to agree on a leader.
const LEADER_LIMIT: Duration = Duration::from_secs(60);
/// The port of the first server's HTTP API. Each server has three ports.
const FIRST_PORT: u16 = 4646;

/// Running servers, without clients. Dropping it kills them.
pub struct Nomad {
    program: PathBuf,
    servers: Vec<Child>,
    /// The process that keeps the servers' namespace alive.
    sleeper: Child,
    namespace: Arc<File>,
    folder: TempDir,
}

/// The HTTP API of a server.
#[derive(Clone, Debug)]
pub struct Api {
    namespace: Arc<File>,
    port: u16,
}

impl Nomad {
    /// Starts the servers, and waits until they have a leader. Needs root.
    pub async fn start(program: &Path, count: usize) -> anyhow::Result<Nomad> {
        let mut sleeper = Command::new("unshare");
        sleeper.args(["--net", "sh", "-c", "ip link set lo up && echo && exec cat"]);
        let mut sleeper =
            sleeper.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
        let ready = sleeper.stdout.take().context("no output")?.read_u8().await;
        ready.context("cannot create a network namespace for Nomad; run this as root")?;
        let namespace =
            File::open(format!("/proc/{}/ns/net", sleeper.id().context("no process")?))?.into();
        let (program, folder) = (program.to_owned(), tempfile::tempdir()?);
        let mut nomad = Nomad { program, servers: Vec::new(), sleeper, namespace, folder };
        for place in 0..count {
            fs::write(nomad.file(place, "json"), nomad.configuration(place, count).to_string())?;
            nomad.servers.push(nomad.spawn(place)?);
        }
        nomad.leader().await?;
        Ok(nomad)
    }

    /// The APIs of all servers.
    pub fn apis(&self) -> Vec<Api> {
        let api = |place| Api { namespace: self.namespace.clone(), port: ports(place).http };
        (0..self.servers.len()).map(api).collect()
    }

    /// Returns the process IDs of the servers.
    pub fn pids(&self) -> Vec<u32> {
        self.servers.iter().filter_map(Child::id).collect()
    }

    /// Waits until all servers vote and name the same leader, and returns its place.
    pub async fn leader(&self) -> anyhow::Result<usize> {
        let apis = self.apis();
        let agreed = async || {
            let mut leaders = Vec::new();
            for api in &apis {
                leaders.push(api.leader().await?.context("no leader")?);
            }
            let raft = apis[0].get("/v1/operator/raft/configuration").await?;
            let servers = raft["Servers"].as_array().into_iter().flatten();
            let voters = servers.filter(|server| server["Voter"] == true).count();
            leaders.dedup();
            anyhow::ensure!(
                leaders.len() == 1 && voters == apis.len(),
                "{voters} voters, leaders {leaders:?}"
            );
            Ok(leaders[0])
        };
        let leader = wait::until("Nomad's leader", LEADER_LIMIT, agreed).await;
        leader.with_context(|| log_tail(&self.file(0, "log")))
    }

    /// Kills a server with SIGKILL.
    pub fn kill(&mut self, place: usize) -> anyhow::Result<()> {
        Ok(self.servers[place].start_kill()?)
    }

    /// Starts a killed server again.
    pub async fn restart(&mut self, place: usize) -> anyhow::Result<()> {
        self.servers[place].wait().await?;
        self.servers[place] = self.spawn(place)?;
        Ok(())
    }

    fn spawn(&self, place: usize) -> anyhow::Result<Child> {
        let log = File::options().create(true).append(true).open(self.file(place, "log"))?;
        let mut command = Command::new("nsenter");
        command
            .arg(format!("--target={}", self.sleeper.id().context("no process")?))
            .args(["--net", "--"]);
        command.arg(&self.program).args(["agent", "-config"]).arg(self.file(place, "json"));
        Ok(command
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .kill_on_drop(true)
            .spawn()?)
    }

    fn file(&self, place: usize, extension: &str) -> PathBuf {
        self.folder.path().join(format!("server-{place}.{extension}"))
    }

    fn configuration(&self, place: usize, count: usize) -> Value {
        let Ports { http, rpc, serf } = ports(place);
        let peers: Vec<_> =
            (0..count).map(|peer| format!("127.0.0.1:{}", ports(peer).serf)).collect();
        json!({
            "name": format!("server-{place}"),
            "data_dir": self.file(place, "data"),
            "log_level": "WARN",
            "bind_addr": "127.0.0.1",
            "advertise": { "http": "127.0.0.1", "rpc": "127.0.0.1", "serf": "127.0.0.1" },
            "ports": { "http": http, "rpc": rpc, "serf": serf },
            "disable_update_check": true,
            "consul": { "auto_advertise": false, "server_auto_join": false, "client_auto_join": false },
            // All writers have one address.
            "limits": { "http_max_conns_per_client": 0 },
            "server": {
                "enabled": true,
                "bootstrap_expect": count,
                "server_join": { "retry_join": peers, "retry_interval": "1s" },
            },
        })
    }
}

impl Api {
    /// Opens a connection.
    pub async fn connect(&self) -> anyhow::Result<Client> {
        let (namespace, (made, socket)) = (self.namespace.clone(), oneshot::channel());
        // A socket belongs to the namespace of the thread that makes it.
        std::thread::spawn(move || {
            let moved =
                move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network));
            drop(made.send(moved.map_err(Into::into).and_then(|()| TcpSocket::new_v4())));
        });
        let stream =
            socket.await??.connect(SocketAddr::from((Ipv4Addr::LOCALHOST, self.port))).await?;
        stream.set_nodelay(true)?;
        Client::over(stream).await
    }

    /// The place of the leader that this server knows.
    pub async fn leader(&self) -> anyhow::Result<Option<usize>> {
        let addr = self.get("/v1/status/leader").await?;
        let addr = addr.as_str().and_then(|addr| addr.parse::<SocketAddr>().ok());
        Ok(addr.map(|addr| usize::from(addr.port().saturating_sub(FIRST_PORT) / 3)))
    }

    async fn get(&self, path: &str) -> anyhow::Result<Value> {
        Ok(serde_json::from_slice(
            &self.connect().await?.call(Method::GET, path, String::new()).await?,
        )?)
    }
}

struct Ports {
    http: u16,
    rpc: u16,
    serf: u16,
}

fn ports(place: usize) -> Ports {
    let http = FIRST_PORT + 3 * place as u16;
    Ports { http, rpc: http + 1, serf: http + 2 }
}
