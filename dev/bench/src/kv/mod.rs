//! `skep-bench kv`: compares the key/value store of `examples/kv` with etcd. Both run on loopback
//! with their logs on the same disk, and get the same load in turn, in several rounds.
//!
//! Every client has its own connection to the leader and one request in flight, as in etcd's own
//! benchmark. `kv` speaks HTTP/1.1. etcd is measured with gRPC, its usual and cheapest protocol,
//! and as `etcd-json` through its HTTP/1.1 gateway, with the same client as `kv`. The CPU time is
//! that of the members' processes, without the client.

mod clients;
mod clusters;
mod report;

use std::{
    path::PathBuf,
    process,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use clap::ValueEnum;
use serde::Serialize;

use crate::{
    process::{cpu_time, cpu_time_of_all},
    statistics::quantile,
};
use clients::{Client, Protocol};
use clusters::Cluster;

/// Duration of the load before the first round.
const WARM_UP: Duration = Duration::from_millis(500);
const WARM_UP_CLIENTS: usize = 16;
/// Number of keys per client, written in turn.
pub const KEYS_PER_CLIENT: u64 = 1000;

/// Type of the requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Operation {
    /// Writes
    Put,
    /// Reads that see every write before them
    Get,
}

/// Compare the example key/value store with etcd: requests per second, latency and CPU
#[derive(Debug, clap::Args)]
pub struct Kv {
    /// Path of kv [default: in the folder of this program]
    #[arg(long, value_name = "PROGRAM")]
    kv: Option<PathBuf>,
    /// Path of etcd
    #[arg(long, value_name = "PROGRAM", default_value = "etcd")]
    etcd: PathBuf,
    /// Number of members of each cluster
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    members: u16,
    /// Parent folder for the members' data, on the disk to measure [default: the temporary folder]
    #[arg(long, value_name = "FOLDER")]
    dir: Option<PathBuf>,
    /// Numbers of concurrent clients
    #[arg(long, value_delimiter = ',', default_values_t = [1, 64, 256])]
    clients: Vec<usize>,
    /// Types of requests
    #[arg(long, value_enum, value_delimiter = ',', default_values = ["put", "get"])]
    operation: Vec<Operation>,
    /// Duration of each measurement
    #[arg(long, value_name = "DURATION", default_value = "3s", value_parser = humantime::parse_duration)]
    window: Duration,
    /// Number of rounds; the report shows medians
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Size of the values
    #[arg(long, value_name = "BYTES", default_value_t = 64)]
    payload: usize,
    /// Do not measure etcd's HTTP gateway
    #[arg(long)]
    no_gateway: bool,
}

/// The result of one measurement.
#[derive(Clone, Debug, Serialize)]
pub struct Measured {
    target: &'static str,
    operation: Operation,
    clients: usize,
    requests: usize,
    per_second: f64,
    p50_ms: f64,
    p99_ms: f64,
    /// CPU time of all members per request.
    members_cpu_us: f64,
    /// CPU time of this program per request.
    driver_cpu_us: f64,
}

/// A cluster, and the protocol of its clients.
struct Target<'a> {
    name: &'static str,
    protocol: Protocol,
    cluster: &'a Cluster,
}

impl Kv {
    /// Measures and prints.
    pub async fn run(self) -> anyhow::Result<()> {
        anyhow::ensure!(
            self.clients.iter().all(|clients| *clients > 0) && !self.clients.is_empty(),
            "--clients: each number must be at least 1"
        );

        let beside = std::env::current_exe()?.with_file_name("kv");
        let program = self.kv.clone().unwrap_or(beside);
        anyhow::ensure!(
            program.is_file(),
            "{} not found: build it (cargo build --release -p skep-kv), or set --kv",
            program.display()
        );

        let folder = match &self.dir {
            Some(dir) => tempfile::tempdir_in(dir),
            None => tempfile::tempdir(),
        };
        let folder = folder.context("cannot create a folder for the members")?;
        let kv = Cluster::of_kv(&program, self.members, folder.path()).await?;
        let etcd = Cluster::of_etcd(&self.etcd, self.members, folder.path()).await?;
        let mut targets = vec![
            Target { name: "etcd", protocol: Protocol::Grpc, cluster: &etcd },
            Target { name: "kv", protocol: Protocol::Http, cluster: &kv },
        ];
        if !self.no_gateway {
            targets.push(Target { name: "etcd-json", protocol: Protocol::Gateway, cluster: &etcd });
        }

        let mut measured = Vec::new();
        for target in &targets {
            self.load(target, Operation::Put, WARM_UP_CLIENTS, WARM_UP).await?;
        }
        for round in 1..=self.rounds {
            for operation in &self.operation {
                for clients in &self.clients {
                    for target in &targets {
                        let result = self.load(target, *operation, *clients, self.window).await;
                        let result = result.with_context(|| {
                            format!("round {round}, {clients} clients, {}", target.name)
                        })?;
                        eprintln!(
                            "round {round}/{}: {:>9} {operation:?} {clients:>4} clients {:>9.0}/s",
                            self.rounds, target.name, result.per_second
                        );
                        measured.push(result);
                    }
                }
            }
        }

        println!("{}", report::table(&measured));
        Ok(())
    }

    async fn load(
        &self,
        target: &Target<'_>,
        operation: Operation,
        clients: usize,
        window: Duration,
    ) -> anyhow::Result<Measured> {
        let leader = target.cluster.leader().await?;
        let value: Arc<[u8]> = vec![b'x'; self.payload].into();
        let mut connected = Vec::new();
        for _ in 0..clients {
            connected.push(Client::connect(target.protocol, &leader).await?);
        }

        let pids = target.cluster.pids();
        let (members_before, own_before) = (cpu_time_of_all(&pids)?, cpu_time(process::id())?);
        let start = Instant::now();
        let tasks: Vec<_> = connected
            .into_iter()
            .enumerate()
            .map(|(number, client)| {
                let requests =
                    send_requests(client, operation, number, value.clone(), start + window);
                tokio::spawn(requests)
            })
            .collect();
        let mut took_ms = Vec::new();
        for task in tasks {
            took_ms.extend(task.await?.context("a request failed")?);
        }
        let elapsed = start.elapsed();
        let own = cpu_time(process::id())?.saturating_sub(own_before);
        let members = cpu_time_of_all(&pids)?.saturating_sub(members_before);

        took_ms.sort_by(f64::total_cmp);
        let each = |time: Duration| time.as_secs_f64() * 1e6 / took_ms.len() as f64;
        Ok(Measured {
            target: target.name,
            operation,
            clients,
            requests: took_ms.len(),
            per_second: took_ms.len() as f64 / elapsed.as_secs_f64(),
            p50_ms: quantile(&took_ms, 0.5).context("no request was answered")?,
            p99_ms: quantile(&took_ms, 0.99).context("no request was answered")?,
            members_cpu_us: each(members),
            driver_cpu_us: each(own),
        })
    }
}

/// Sends one request after the other until `deadline`. Returns their latencies in milliseconds.
async fn send_requests(
    mut client: Client,
    operation: Operation,
    number: usize,
    value: Arc<[u8]>,
    deadline: Instant,
) -> anyhow::Result<Vec<f64>> {
    let mut took = Vec::new();
    loop {
        let start = Instant::now();
        if start >= deadline {
            return Ok(took);
        }
        let key = format!("bench/{number}/{}", took.len() as u64 % KEYS_PER_CLIENT);
        match operation {
            Operation::Put => client.put(&key, &value).await?,
            Operation::Get => client.get(&key).await?,
        }
        took.push(start.elapsed().as_secs_f64() * 1e3);
    }
}
