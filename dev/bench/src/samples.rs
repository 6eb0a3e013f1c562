//! `skep-bench samples`: the CPU and the memory that usage reports cost each manager.

use std::{path::PathBuf, time::Duration};

use anyhow::{Context as _, ensure};
use skep_agent::fleet::{Fleet, FleetOptions};
use skep_proto::{
    skep::{GetUsageRequest, stats_client::StatsClient},
    swarmkit::{self, service_spec::Mode, task_spec::Runtime},
};
use skep_testkit::{
    skepd_process::{SETTLE_LIMIT, SkepdCluster},
    wait,
};
use tokio::{task::JoinSet, time::sleep};

use crate::{clusters::skepd_programs, process, statistics::Summary};

const TASKS_PER_SERVICE: u64 = 100;
const ROUNDS: usize = 3;
/// A multiple of the intervals of reports, history and autoscaler.
const ROUND_DURATION: Duration = Duration::from_secs(30);

/// Measure the cost of usage reports.
#[derive(Debug, clap::Args)]
pub struct Samples {
    /// The skepd to start [default: the one beside this program]
    #[arg(long, value_name = "PROGRAM")]
    skepd: Option<PathBuf>,
    /// Simulated nodes
    #[arg(long, default_value_t = 1_000)]
    workers: usize,
    /// Services, each with 100 tasks and autoscaled
    #[arg(long, default_value_t = 200)]
    services: u64,
}

impl Samples {
    /// Prints the share of a core for each manager, without reports and with them.
    pub async fn run(self) -> anyhow::Result<()> {
        let cluster = SkepdCluster::form(&skepd_programs(self.skepd.as_slice())?[0], 3).await?;
        let leader = &cluster.managers[cluster.leader().await?];
        let token = leader.keys().await?.worker_join_token.parse()?;
        let fleet =
            Fleet::join(FleetOptions::new(vec![leader.addr().to_string()], token), self.workers)
                .await?;
        fleet.wait_until_registered(SETTLE_LIMIT).await?;

        for number in 0..self.services {
            leader
                .control_client()
                .create_service(swarmkit::CreateServiceRequest { spec: Some(service(number)) })
                .await?;
        }
        let tasks = self.services * TASKS_PER_SERVICE;
        let all_run = async || {
            (fleet.count(swarmkit::TaskState::Running) as u64 == tasks)
                .then_some(())
                .ok_or("not yet")
        };
        wait::until("all tasks to run", SETTLE_LIMIT, all_run).await?;

        sleep(ROUND_DURATION / 3).await;
        measure("without reports", 1, &cluster).await?;

        // Start the workers' reports one by one, to spread them over the report interval.
        let mut reporting = JoinSet::new();
        for (seed, worker) in (0..).zip(fleet.workers()) {
            reporting.spawn(worker.report_usage(seed, |_| {
                [1_000_000_000, 1 << 28, 1 << 20, 1 << 20, 1 << 16, 1 << 16].into()
            }));
            sleep(skep_agent::link::REPORT_INTERVAL / u32::try_from(self.workers)?).await;
        }
        sleep(ROUND_DURATION / 3).await;
        measure("with reports", ROUNDS, &cluster).await?;

        for manager in &cluster.managers {
            let usage =
                StatsClient::new(manager.channel()).get_usage(GetUsageRequest::default()).await?;
            let sampled: u64 = usage.get_ref().rows.iter().map(|row| row.sampled_tasks).sum();
            ensure!(
                sampled == tasks,
                "{} has samples of {sampled} tasks, not of {tasks}",
                manager.name()
            );
        }
        Ok(())
    }
}

async fn measure(what: &str, rounds: usize, cluster: &SkepdCluster) -> anyhow::Result<()> {
    let pids: Vec<u32> = cluster.managers.iter().filter_map(|manager| manager.pid()).collect();
    let mut times = Vec::new();
    for round in 0..=rounds {
        sleep(if round > 0 { ROUND_DURATION } else { Duration::ZERO }).await;
        times.push(pids.iter().map(|pid| process::cpu_time(*pid)).collect::<Result<Vec<_>, _>>()?);
    }
    let leader = cluster.leader().await?;
    for (index, pid) in pids.iter().enumerate() {
        let shares = times
            .windows(2)
            .map(|pair| 100.0 * (pair[1][index] - pair[0][index]).div_duration_f64(ROUND_DURATION));
        let (role, mebibytes) = (
            if index == leader { "leader" } else { "follower" },
            process::resident_bytes(*pid)? >> 20,
        );
        println!(
            "{what}, {role}: {:.1} % of a core, {mebibytes} MiB",
            Summary::of(shares).context("no rounds")?
        );
    }
    Ok(())
}

/// Builds the spec of an autoscaled service whose tasks use exactly its CPU target.
fn service(number: u64) -> swarmkit::ServiceSpec {
    let labels = [("skep.autoscale.max", "200"), ("skep.autoscale.cpu", "1")]
        .map(|(key, value)| (key.to_owned(), value.to_owned()));
    let container = swarmkit::ContainerSpec { image: "app".into(), ..Default::default() };
    swarmkit::ServiceSpec {
        annotations: Some(swarmkit::Annotations {
            name: format!("service-{number}"),
            labels: labels.into(),
            ..Default::default()
        }),
        task: Some(
            swarmkit::TaskSpec {
                runtime: Some(Runtime::Container(container)),
                ..Default::default()
            }
            .into(),
        ),
        mode: Some(Mode::Replicated(swarmkit::ReplicatedService { replicas: TASKS_PER_SERVICE })),
        ..Default::default()
    }
}
