//! `orderer` processes on their own loopback address, in a temporary folder.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    net::{Ipv4Addr, TcpStream},
    path::PathBuf,
    process::{Child, Command, ExitStatus, Output, Stdio},
    time::{Duration, Instant},
};

use rand::RngExt as _;
use skep_orderer::wire::{StatusRequest, StatusResponse, orderer_client::OrdererClient};
use tempfile::TempDir;
use tonic::transport::{Channel, Endpoint};

/// The program.
pub const ORDERER: &str = env!("CARGO_BIN_EXE_orderer");
/// Timeout for anything that happens by itself, on a busy machine.
pub const LIMIT: Duration = Duration::from_secs(60);

/// An unused loopback address: on Linux, all of 127.0.0.0/8 is loopback.
pub fn own_address() -> Ipv4Addr {
    loop {
        let mut rng = rand::rng();
        let ip =
            Ipv4Addr::new(127, rng.random_range(1..=254), rng.random(), rng.random_range(1..=254));
        // A probe that listens could stay open in a process that another test is starting.
        if TcpStream::connect((ip, 7051)).is_err() {
            return ip;
        }
    }
}

/// Waits for a condition. The error of `probe` describes the current state.
pub async fn until<T>(what: &str, mut probe: impl AsyncFnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + LIMIT;
    loop {
        match probe().await {
            Ok(value) => return value,
            Err(last) => assert!(Instant::now() < deadline, "{what}: not in time; last: {last}"),
        }
        tokio::time::sleep(Duration::from_millis(25)).await;
    }
}

/// A client for an orderer.
pub fn client(addr: &str) -> OrdererClient<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{addr}")).expect("an address");
    let endpoint =
        endpoint.connect_timeout(Duration::from_secs(2)).timeout(Duration::from_secs(30));
    OrdererClient::new(endpoint.connect_lazy())
}

/// The processes, by id.
pub struct Cluster {
    pub ip: Ipv4Addr,
    pub folder: TempDir,
    /// Number of orderers that create the chain.
    founders: u16,
    proxied: bool,
    options: Vec<String>,
    running: BTreeMap<u16, Child>,
}

impl Cluster {
    /// A cluster of `founders` orderers that are not started yet. With `proxied`, they connect to
    /// each other through proxies.
    pub fn of(founders: u16, proxied: bool, options: &[&str]) -> Cluster {
        Cluster {
            ip: own_address(),
            folder: tempfile::tempdir().expect("a folder"),
            founders,
            proxied,
            options: options.iter().map(|option| (*option).to_owned()).collect(),
            running: BTreeMap::new(),
        }
    }

    /// An orderer's advertised address.
    pub fn dialled(&self, id: u16) -> String {
        format!("{}:{}", self.ip, 7050 + id)
    }

    /// Its listen address behind its proxy.
    pub fn behind(&self, id: u16) -> String {
        format!("{}:{}", self.ip, 7550 + id)
    }

    /// The address for clients.
    pub fn clients(&self, id: u16) -> String {
        format!("{}:{}", self.ip, 8050 + id)
    }

    pub fn dir(&self, id: u16) -> PathBuf {
        self.folder.path().join(format!("orderer-{id}"))
    }

    pub fn peers(&self) -> String {
        let peers = (1..=self.founders).map(|id| format!("{id}={}", self.dialled(id)));
        peers.collect::<Vec<_>>().join(",")
    }

    fn log_path(&self, id: u16) -> PathBuf {
        self.folder.path().join(format!("log-{id}"))
    }

    pub fn log(&self, id: u16) -> String {
        fs::read_to_string(self.log_path(id)).unwrap_or_default()
    }

    fn run(&mut self, id: u16, bootstrap: &[&str]) {
        let mut command = Command::new(ORDERER);
        command.env_clear().args(["--id", &id.to_string(), "--clients", &self.clients(id)]);
        command.arg("--dir").arg(self.dir(id)).args(bootstrap).args(&self.options);
        if self.proxied {
            command.args(["--listen", &self.behind(id)]);
        }
        let log = File::options().create(true).append(true).open(self.log_path(id)).expect("a log");
        let child = command.stderr(log).stdout(Stdio::null()).stdin(Stdio::null()).spawn();
        let before = self.running.insert(id, child.expect("it starts"));
        assert!(before.is_none(), "orderer {id} runs already");
    }

    /// Starts or restarts an orderer.
    pub fn start(&mut self, id: u16) {
        if id <= self.founders {
            self.run(id, &["--peers", &self.peers()]);
        } else {
            let others: Vec<_> = (1..=self.founders).map(|other| self.dialled(other)).collect();
            let addr = self.dialled(id);
            self.run(id, &["--join", &others.join(","), "--addr", &addr]);
        }
    }

    pub fn up(&self) -> Vec<u16> {
        self.running.keys().copied().collect()
    }

    pub fn pids(&self) -> Vec<(u32, u16)> {
        self.running.iter().map(|(id, child)| (child.id(), *id)).collect()
    }

    /// Kills an orderer with SIGKILL.
    pub fn kill(&mut self, id: u16) {
        let mut child = self.running.remove(&id).expect("it runs");
        child.kill().expect("it can be killed");
        child.wait().expect("it ends");
    }

    /// Waits until an orderer exits by itself.
    pub async fn ended(&mut self, id: u16) -> ExitStatus {
        let mut child = self.running.remove(&id).expect("it runs");
        until(&format!("the end of {id}"), async || {
            child.try_wait().ok().flatten().ok_or_else(|| "it runs".to_owned())
        })
        .await
    }

    /// Deletes the folder of a stopped orderer.
    pub fn wipe(&mut self, id: u16) {
        assert!(!self.running.contains_key(&id));
        fs::remove_dir_all(self.dir(id)).expect("there was a folder");
    }

    pub async fn status(&self, id: u16) -> Result<StatusResponse, String> {
        let status = client(&self.clients(id)).status(StatusRequest {}).await;
        status.map(tonic::Response::into_inner).map_err(|status| status.message().to_owned())
    }

    /// Waits until all running orderers agree on a leader and have this many members. Returns the
    /// leader.
    pub async fn settled(&self, members: usize) -> u16 {
        until("one leader", async || {
            let mut leaders = Vec::new();
            for id in self.up() {
                let status = self.status(id).await?;
                if status.members.len() != members || status.consenters.len() != members {
                    return Err(format!("{id} sees {:?}, {:?}", status.members, status.consenters));
                }
                leaders.push((status.term, status.leader));
            }
            leaders.dedup();
            match leaders.as_slice() {
                [(_, leader)] => leader.parse().map_err(|_| "no leader".to_owned()),
                _ => Err(format!("{leaders:?}")),
            }
        })
        .await
    }

    /// Runs a command of the program against these orderers.
    pub fn tool(&self, at: &[u16], arguments: &[&str]) -> Output {
        let at: Vec<_> = at.iter().map(|id| self.clients(*id)).collect();
        let mut command = Command::new(ORDERER);
        command.env_clear().env("ORDERER_AT", at.join(",")).args(arguments);
        command.output().expect("it runs")
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for child in self.running.values_mut() {
            // The process may have exited already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
