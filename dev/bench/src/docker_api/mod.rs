//! `skep-bench docker-api`: what Docker's clients ask while a service starts, and large lists, of
//! Skep's and of stock managers in turn. Each round uses new clusters with the same services, whose
//! tasks run on simulated workers.

mod measure;
mod report;
mod requests;

use std::{path::PathBuf, time::Duration};

use anyhow::Context as _;

use crate::{
    clusters::skepd_program,
    output::write_json,
    scale::{
        Kind,
        cluster::{Cluster, DISCOVERY},
        load::Load,
        raise_open_files,
    },
};
use report::Report;

/// Measure Docker's Engine API: requests per second, latency, CPU and memory of the managers.
#[derive(Debug, clap::Args)]
pub struct DockerApi {
    /// Managers to start and measure
    #[arg(long, default_value = "both")]
    target: Kind,
    /// Number of managers
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9))]
    managers: u8,
    /// Number of simulated workers
    #[arg(long, default_value_t = 10)]
    nodes: usize,
    /// Number of services, which share the tasks
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u16).range(1..))]
    services: u16,
    /// Total number of tasks
    #[arg(long, default_value_t = 10_000)]
    tasks: usize,
    /// Number of clients that ask at the same time
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..))]
    clients: u16,
    /// Duration of each measurement
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = humantime::parse_duration)]
    window: Duration,
    /// Number of rounds; the report shows medians
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Also measure clusters with this many users and an audit log, as targets "audited" (root
    /// asks) and "discovery"
    #[arg(long, value_name = "NUMBER")]
    users: Option<u16>,
    /// Path of skepd [default: in the folder of this program]
    #[arg(long, value_name = "PROGRAM")]
    skepd: Option<PathBuf>,
    /// Also write all results to this file as JSON
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
}

impl DockerApi {
    /// Measures and prints.
    pub async fn run(self) -> anyhow::Result<()> {
        anyhow::ensure!(
            self.nodes > 0 && self.tasks >= usize::from(self.services),
            "--nodes must be at least 1, and --tasks at least --services"
        );
        raise_open_files();

        let mut measured = Vec::new();
        for round in 1..=self.rounds {
            let with_users = ["audited", DISCOVERY].iter().filter(|_| self.users.is_some());
            for name in self.target.names().iter().chain(with_users) {
                let cluster = match *name {
                    "docker" => Cluster::docker(self.managers).await?,
                    _ => {
                        let program = skepd_program(self.skepd.as_deref())?;
                        let cluster = Cluster::skep(&program, usize::from(self.managers)).await?;
                        match self.users.filter(|_| *name != "skep") {
                            Some(users) => cluster.with_users(name, users).await?,
                            None => cluster,
                        }
                    }
                };

                let load = Load::plain(self.nodes, self.tasks, self.services.into(), round);
                let clients = usize::from(self.clients);
                let results = measure::measure(&cluster, &load, clients, self.window).await;
                cluster.stop().await?;
                measured.extend(results.with_context(|| format!("round {round}, target {name}"))?);
            }
        }

        let report = Report { measured };
        println!("{}", report.table());
        write_json(self.json.as_deref(), &report.json())
    }
}
