//! The measurements of one cluster: each kind of request alone, and writes while clients ask.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use bytes::Bytes;
use serde::Serialize;
use tokio::task::JoinSet;

use super::requests::Requests;
use crate::{
    http::Client,
    manager::{Kind, Manager},
    process::{cpu_time_of_all, forget_peak, peak_resident_bytes},
    scale::{cluster::Cluster, load::Load},
    statistics::quantile,
};

/// Clients that ask for a large list at the same time: there are seldom more.
const LIST_CLIENTS: usize = 2;

/// The result of one measurement.
#[derive(Clone, Debug, Serialize)]
pub struct Measured {
    /// The target's name.
    pub target: String,
    /// The name of the load that was measured.
    pub load: &'static str,
    /// Clients that asked at the same time.
    pub clients: usize,
    /// The number of requests or writes that were measured.
    pub count: usize,
    /// How long the measurement took.
    pub seconds: f64,
    /// Median latency.
    pub p50_ms: f64,
    /// 99th percentile of the latency.
    pub p99_ms: f64,
    /// CPU time of all managers per request.
    pub manager_cpu_us: f64,
    /// Peak memory of the manager that was asked.
    pub peak_bytes: u64,
    /// Mean size of the answers.
    pub answer_bytes: usize,
    /// Whether the raft group kept its leader and, where it can be asked for, its term.
    pub is_quiet: bool,
}

impl Measured {
    /// Requests per second.
    pub fn per_second(&self) -> f64 {
        self.count as f64 / self.seconds
    }
}

/// Latency and size of each answer.
type Answers = Vec<(Duration, usize)>;

/// Starts the tasks of `load`, and measures each kind of request with this many clients.
pub async fn measure(
    cluster: &Cluster,
    load: &Load,
    clients: usize,
    window: Duration,
) -> anyhow::Result<Vec<Measured>> {
    let target = cluster.target();
    let manager = Manager::open(&target.sockets[0], 1).await?;
    let (_workers, services) = load.start(&mut manager.control()).await?;

    let socket = cluster.docker_socket();
    let ask = |requests, clients| ask(&socket, requests, &services, clients, window);
    let write = || write(&manager, window);
    let measuring = Measuring { cluster, manager: &manager };
    let mut measured = vec![
        measuring.run("progress", clients, ask(Requests::Progress, clients)).await?,
        measuring.run("tasks", LIST_CLIENTS, ask(Requests::Tasks, LIST_CLIENTS)).await?,
        measuring.run("services", LIST_CLIENTS, ask(Requests::Services, LIST_CLIENTS)).await?,
        measuring.run("writes", 0, write()).await?,
    ];
    let polled = async {
        let (written, asked) = tokio::join!(write(), ask(Requests::PacedProgress, clients));
        asked?;
        written
    };
    measured.push(measuring.run("writes, polled", clients, polled).await?);
    for result in &measured {
        eprintln!(
            "round {}: {:>8} {:<15} {:>8.0}/s",
            load.round,
            result.target,
            result.load,
            result.per_second()
        );
    }
    Ok(measured)
}

struct Measuring<'a> {
    cluster: &'a Cluster,
    manager: &'a Manager,
}

impl Measuring<'_> {
    async fn run(
        &self,
        load: &'static str,
        clients: usize,
        work: impl Future<Output = anyhow::Result<Answers>>,
    ) -> anyhow::Result<Measured> {
        let target = self.cluster.target();
        let asked = *target.pids.first().context("the managers' processes are not known")?;
        forget_peak(asked)?;
        let leader = self.manager.leadership().await?;
        let cpu = cpu_time_of_all(&target.pids)?;

        let start = Instant::now();
        let answers = work.await.with_context(|| format!("load {load:?}"))?;
        let seconds = start.elapsed().as_secs_f64();
        let cpu = cpu_time_of_all(&target.pids)?.saturating_sub(cpu);

        let mut latencies_ms: Vec<f64> =
            answers.iter().map(|(took, _)| took.as_secs_f64() * 1e3).collect();
        latencies_ms.sort_by(f64::total_cmp);
        let count = answers.len();
        Ok(Measured {
            target: target.name.clone(),
            load,
            clients,
            count,
            seconds,
            p50_ms: quantile(&latencies_ms, 0.5).context("nothing was answered")?,
            p99_ms: quantile(&latencies_ms, 0.99).context("nothing was answered")?,
            manager_cpu_us: cpu.as_secs_f64() * 1e6 / count as f64,
            peak_bytes: peak_resident_bytes(asked)?,
            answer_bytes: answers.iter().map(|(_, bytes)| bytes).sum::<usize>() / count,
            is_quiet: self.manager.leadership().await? == leader,
        })
    }
}

/// Clients that ask, each for a service of its own, until the window ends.
async fn ask(
    socket: &Path,
    requests: Requests,
    services: &[String],
    clients: usize,
    window: Duration,
) -> anyhow::Result<Answers> {
    let end = Instant::now() + window;
    let mut asking = JoinSet::new();
    for service in services.iter().cycle().take(clients) {
        let paths = requests.paths(service);
        let mut client = Client::open(socket).await?;
        asking.spawn(async move {
            let mut answers = Answers::new();
            while Instant::now() < end {
                for path in &paths {
                    let start = Instant::now();
                    let bytes = client.get(path).await?;
                    answers.push((start.elapsed(), bytes));
                }
                if !requests.pause().is_zero() {
                    tokio::time::sleep(requests.pause()).await;
                }
            }
            Ok::<_, anyhow::Error>(answers)
        });
    }

    let mut all = Answers::new();
    while let Some(answers) = asking.join_next().await {
        all.extend(answers??);
    }
    Ok(all)
}

/// A writer that creates one config after the other.
async fn write(manager: &Manager, window: Duration) -> anyhow::Result<Answers> {
    let mut client = manager.client(0);
    let run: u32 = rand::random();
    let end = Instant::now() + window;
    let mut answers = Answers::new();
    while Instant::now() < end {
        let start = Instant::now();
        let name = format!("bench-{run:08x}-{}", answers.len());
        client.create(Kind::Config, name, Bytes::from_static(b"payload")).await?;
        answers.push((start.elapsed(), 0));
    }
    Ok(answers)
}
