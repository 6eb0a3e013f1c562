//! Measures what idle workers cost a manager: memory of a session, and CPU time of a heartbeat on
//! both sides.
//!
//! `cargo run --release -p skep-agent --example idle_workers -- --skepd target/release/skepd`
//!
//! For each program and number of workers it starts a manager, lets the workers join with their own
//! certificates and connections, waits until all is quiet, and then watches both processes. With
//! several programs (`--skepd A,B`) it measures them in turn.

#![allow(clippy::print_stdout, reason = "a measurement for people")]

use std::{
    fs,
    path::PathBuf,
    time::{Duration, Instant},
};

use clap::Parser;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use skep_agent::{
    AgentState,
    fleet::{Fleet, FleetOptions, Worker},
};
use skep_testkit::skepd_process::{Skepd, SkepdOptions};

/// The allocators return what joining needed within ten seconds.
const SETTLE: Duration = Duration::from_secs(15);
/// How long to watch the manager without workers.
const QUIET: Duration = Duration::from_secs(5);
const REGISTER_LIMIT: Duration = Duration::from_secs(120);
/// The unit of CPU time in `/proc`.
const TICK: Duration = Duration::from_millis(10);

/// Measures what idle workers cost a manager
#[derive(Parser)]
struct Options {
    /// Programs to measure in turn
    #[arg(long, value_delimiter = ',', required = true)]
    skepd: Vec<PathBuf>,
    /// Numbers of workers
    #[arg(long, value_delimiter = ',', default_value = "1000,5000")]
    workers: Vec<usize>,
    /// Repeat everything
    #[arg(long, default_value_t = 1)]
    rounds: u32,
    /// Heartbeat period in seconds; with more than 2,500 workers, managers ask for a longer one
    #[arg(long, default_value_t = 5.0)]
    period: f64,
    /// How long to watch idle workers, in seconds
    #[arg(long, default_value_t = 20)]
    seconds: u64,
}

#[derive(Clone, Copy)]
struct Usage {
    cpu: Duration,
    resident_kib: f64,
}

/// CPU time and resident memory of a process.
fn usage(pid: u32) -> anyhow::Result<Usage> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // After the name in parentheses, utime and stime are fields 14 and 15, and the resident pages
    // are field 24.
    let fields: Vec<&str> =
        stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let field = |number: usize| anyhow::Ok(fields[number - 3].parse::<u32>()?);
    let pages = field(24)?;
    let page_kib = rustix::param::page_size() as f64 / 1024.0;
    Ok(Usage { cpu: TICK * (field(14)? + field(15)?), resident_kib: f64::from(pages) * page_kib })
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let options = Options::parse();
    let files = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: files, maximum: files })?;
    println!("WORKERS  SESSION KiB  RECONNECT s  µs/RECONNECT  µs/HEARTBEAT  WORKER'S µs  PROGRAM");
    for _ in 0..options.rounds {
        for &workers in &options.workers {
            for skepd in &options.skepd {
                let measured = measure(skepd.clone(), workers, &options).await?;
                println!("{workers:>7}  {measured}  {}", skepd.display());
            }
        }
    }
    Ok(())
}

async fn measure(skepd: PathBuf, count: usize, options: &Options) -> anyhow::Result<String> {
    let window = Duration::from_secs(options.seconds);
    let mut manager = Skepd::start(SkepdOptions::new(skepd, "manager")).await?;
    let token = manager.init().await?.worker_join_token.parse()?;
    let fleet = Fleet::join(FleetOptions::new(vec![manager.addr().to_string()], token), count);
    let fleet = fleet.await?;
    fleet.wait_until_registered(REGISTER_LIMIT).await?;
    fleet.workers().iter().for_each(Worker::disconnect);

    // The manager starts again, with the nodes and without what it needed to let them join.
    manager.stop().await?;
    manager.restart().await?;
    let pid = manager.pid().unwrap_or_default();
    tokio::time::sleep(SETTLE).await;
    let settled = usage(pid)?;
    tokio::time::sleep(QUIET).await;
    let alone = usage(pid)?;
    let quiet_share = (alone.cpu - settled.cpu).as_secs_f64() / QUIET.as_secs_f64();

    let session = |worker: &Worker| worker.watch().borrow().session_id.clone();
    let earlier: Vec<_> = fleet.workers().iter().map(session).collect();
    let start = Instant::now();
    fleet.workers().iter().for_each(Worker::start);
    let returned = async {
        for (worker, earlier) in fleet.workers().iter().zip(&earlier) {
            let is_new =
                |state: &AgentState| state.session_id.is_some() && state.session_id != *earlier;
            worker.watch().wait_for(is_new).await?;
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(REGISTER_LIMIT, returned).await??;
    let reconnected = start.elapsed();
    let cpu_reconnected = usage(pid)?.cpu - alone.cpu;
    tokio::time::sleep(SETTLE).await;

    let (before, own_before) = (usage(pid)?, usage(std::process::id())?);
    tokio::time::sleep(window).await;
    let (after, own_after) = (usage(pid)?, usage(std::process::id())?);
    let heartbeats = count as f64 * window.as_secs_f64() / options.period;
    let micros = |cpu: Duration, number: f64| cpu.as_secs_f64() * 1e6 / number;
    Ok(format!(
        "{:>11.1}  {:>11.2}  {:>12.0}  {:>12.0}  {:>11.0}",
        (after.resident_kib - alone.resident_kib) / count as f64,
        reconnected.as_secs_f64(),
        micros(cpu_reconnected, count as f64),
        micros((after.cpu - before.cpu).saturating_sub(window.mul_f64(quiet_share)), heartbeats),
        micros(own_after.cpu - own_before.cpu, heartbeats),
    ))
}
