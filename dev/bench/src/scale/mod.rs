//! `skep-bench scale`: starts services with many tasks on simulated workers, with Skep and stock
//! managers in turn. Each measurement uses a new cluster, so that the peak memory is its own.

pub mod cluster;
mod dashboards;
pub mod faults;
mod idle;
pub mod listers;
pub mod load;
mod measure;
mod measured;
mod moves;
mod networks;
mod node_states;
mod plot;
mod record;
mod report;
mod usage;
mod worker_process;
mod workers;

use std::{path::PathBuf, time::Duration};

use anyhow::Context as _;
use clap::ValueEnum;

use crate::{
    clusters::{named_skepd_programs, skepd_programs},
    output::{write, write_json},
    target::Target,
};
use cluster::Cluster;
use faults::{Faults, Freeze};
use load::Load;
use measured::Measured;
use networks::Attachment;
use report::Report;
pub use workers::Workers;

/// Managers to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Kind {
    /// skepd processes on loopback
    Skep,
    /// Docker Engines in network namespaces (needs root)
    Docker,
    /// Both, one after the other in each round
    Both,
}

impl Kind {
    /// The names of the targets.
    pub fn names(self) -> &'static [&'static str] {
        match self {
            Kind::Skep => &["skep"],
            Kind::Docker => &["docker"],
            Kind::Both => &["skep", "docker"],
        }
    }
}

/// Measure how fast the tasks of services start on simulated workers.
#[derive(Debug, clap::Args)]
pub struct Scale {
    /// Managers to start and measure
    #[arg(long, default_value = "skep")]
    target: Kind,
    /// An otherwise idle running cluster to measure instead, such as
    /// skep=unix:///a.sock,pid=12,pid=34
    #[arg(long, value_name = "TARGET", conflicts_with = "target")]
    cluster: Vec<Target>,
    /// Number of managers
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9))]
    managers: u8,
    /// Numbers of simulated workers
    #[arg(long, value_delimiter = ',', default_value = "100")]
    nodes: Vec<usize>,
    /// Total numbers of tasks
    #[arg(long, value_delimiter = ',', default_value = "1000")]
    tasks: Vec<usize>,
    /// Services that share the tasks
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..))]
    services: u16,
    /// Networks of the services; none,overlay measures both
    #[arg(long, value_delimiter = ',', default_value = "none")]
    network: Vec<Attachment>,
    /// Number of networks for --network overlay; the services use them in turn
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    networks: u16,
    /// Script of the simulated tasks, as in the label skep.sim, such as start=1s
    #[arg(long, default_value = "")]
    script: String,
    /// Kill the leader with SIGKILL when half of the tasks run
    #[arg(long, conflicts_with = "cluster")]
    kill_leader: bool,
    /// Once all tasks run, freeze N of the workers for a time [default: 60 s]
    #[arg(long, value_name = "N[,SECONDS]")]
    freeze: Option<Freeze>,
    /// Clients that ask the leader for all tasks without a pause, until the end of the measurement
    #[arg(long, value_name = "N", default_value_t = 0, conflicts_with_all = ["kill_leader", "idle"])]
    listers: u8,
    /// Watch for lost workers and tasks that start twice for this long after all tasks run
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = humantime::parse_duration)]
    observe: Duration,
    /// Measure for this long what workers cost without any tasks
    #[arg(long, value_name = "SECONDS", conflicts_with_all = ["tasks", "kill_leader", "freeze", "plot"])]
    idle: Option<u64>,
    /// Also measure with this many browsers on a dashboard at the leader
    #[arg(long, value_name = "N", conflicts_with_all = ["target", "cluster", "kill_leader"], value_parser = clap::value_parser!(u8).range(1..=64))]
    dashboards: Option<u8>,
    /// Number of rounds; the report shows medians
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Timeout of a measurement; the report then counts the tasks that run
    #[arg(long, value_name = "DURATION", default_value = "15m", value_parser = humantime::parse_duration)]
    limit: Duration,
    /// Path of skepd; repeat it to compare programs in turn [default: in the folder of this
    /// program]
    #[arg(long, value_name = "PROGRAM")]
    skepd: Vec<PathBuf>,
    /// Also write all results to this file as JSON
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Also plot the running tasks over time into this SVG file
    #[arg(long, value_name = "FILE")]
    plot: Option<PathBuf>,
}

impl Scale {
    /// Measures and prints.
    pub async fn run(self) -> anyhow::Result<()> {
        anyhow::ensure!(
            self.nodes.iter().chain(&self.tasks).all(|n| *n > 0),
            "--nodes and --tasks: each number must be at least 1"
        );
        let freezing = self.freeze.map_or(0, |freeze| freeze.workers);
        anyhow::ensure!(
            self.nodes.iter().all(|nodes| *nodes > freezing),
            "--freeze: there must be more workers than those that freeze"
        );
        anyhow::ensure!(
            !self.kill_leader || (self.managers >= 3 && self.target == Kind::Skep),
            "--kill-leader needs at least 3 managers, and --target skep"
        );
        // Each worker needs a connection, at both ends.
        raise_open_files();
        match self.idle {
            Some(seconds) => self.measure_idle(Duration::from_secs(seconds)).await,
            None => self.measure_loads().await,
        }
    }

    async fn measure_loads(&self) -> anyhow::Result<()> {
        let mut measured = Vec::new();
        for load in self.loads() {
            for name in &self.names()? {
                let Load { round, nodes, tasks, networks, .. } = load;
                let result = self.measure(name, &load).await.with_context(|| {
                    format!(
                        "round {round}, {nodes} workers, {tasks} tasks, {networks} networks, target {name}"
                    )
                })?;
                eprintln!("round {round}/{}: {}", self.rounds, result.line());
                measured.push(result);
            }
        }

        let report = Report { measured };
        println!("{}", report.table());
        if let Some(faults) = report.faults() {
            println!("\n{faults}");
        }
        if let Some(cost) = dashboards::cost(&report.measured) {
            println!("\n{cost}");
        }
        write_json(self.json.as_deref(), &report.json())?;
        if let Some(path) = &self.plot {
            write(path, &plot::svg(&report.measured))?;
        }

        let failures: Vec<String> = report.measured.iter().filter_map(Measured::failure).collect();
        anyhow::ensure!(failures.is_empty(), "{}", failures.join("\n"));
        Ok(())
    }

    async fn measure_idle(&self, time: Duration) -> anyhow::Result<()> {
        let mut measured = Vec::new();
        for nodes in (0..self.rounds).flat_map(|_| &self.nodes) {
            for name in &self.names()? {
                let cluster = self.cluster(name).await?;
                let result = idle::measure(&cluster, *nodes, time).await;
                cluster.stop().await?;
                measured.push(result.with_context(|| format!("{nodes} workers, target {name}"))?);
            }
        }
        println!("{}", idle::table(&measured));
        write_json(self.json.as_deref(), &serde_json::json!({ "idle": measured }))?;
        let lost: usize = measured.iter().map(|idle| idle.lost_nodes).sum();
        anyhow::ensure!(lost == 0, "healthy workers were down or unknown {lost} times");
        Ok(())
    }

    /// All loads, in the order of their measurement.
    fn loads(&self) -> Vec<Load> {
        let mut loads = Vec::new();
        for round in 1..=self.rounds {
            for nodes in &self.nodes {
                for tasks in &self.tasks {
                    for network in &self.network {
                        loads.push(Load {
                            nodes: *nodes,
                            tasks: *tasks,
                            services: usize::from(self.services),
                            networks: match network {
                                Attachment::None => 0,
                                Attachment::Overlay => usize::from(self.networks),
                            },
                            script: self.script.clone(),
                            faults: Faults {
                                kill_leader: self.kill_leader,
                                freeze: self.freeze,
                                listers: self.listers.into(),
                            },
                            observe: self.observe,
                            limit: self.limit,
                            round,
                        });
                    }
                }
            }
        }
        loads
    }

    fn names(&self) -> anyhow::Result<Vec<String>> {
        if !self.cluster.is_empty() {
            return Ok(self.cluster.iter().map(|target| target.name.clone()).collect());
        }
        let mut names = Vec::new();
        if self.target != Kind::Docker {
            names.extend(named_skepd_programs(&self.skepd)?.into_iter().map(|(name, _)| name));
        }
        names.extend((self.target != Kind::Skep).then(|| "docker".to_owned()));
        names.extend(self.dashboards.map(|_| dashboards::TARGET.to_owned()));
        Ok(names)
    }

    async fn measure(&self, name: &str, load: &Load) -> anyhow::Result<Measured> {
        let mut cluster = self.cluster(name).await?;
        let result = measure::measure(&mut cluster, load).await;
        cluster.stop().await?;
        result
    }

    async fn cluster(&self, name: &str) -> anyhow::Result<Cluster> {
        let given = self.cluster.iter().find(|target| target.name == name);
        match given {
            Some(target) => Ok(Cluster::given(target.clone())),
            None if name == "docker" => Cluster::docker(self.managers).await,
            None => {
                let programs = skepd_programs(&self.skepd)?;
                let program = programs
                    .iter()
                    .find(|program| program.as_os_str() == name)
                    .unwrap_or(&programs[0]);
                let cluster = Cluster::skep(program, usize::from(self.managers)).await?.named(name);
                match self.dashboards {
                    Some(count) if name == dashboards::TARGET => cluster.with_dashboards(count),
                    _ => Ok(cluster),
                }
            }
        }
    }
}

/// Raises the limit of open files to the maximum, also for child processes.
pub fn raise_open_files() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    // If this fails, opening too many connections reports a clear error.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
}
