//! `skep-bench train`: the load from which `cargo packages --pgo` takes its profile.
//!
//! It imitates the daily work of a swarm, and shares no load with the measurements. Each step does
//! a fixed amount of work, so that the profile depends little on the speed of the machine. Code
//! that no step reaches is optimized for size.

mod payloads;
mod services;

use std::{path::PathBuf, time::Duration};

use anyhow::{Context as _, ensure};
use skep_agent::fleet::{Fleet, FleetOptions};
use skep_testkit::skepd_process::{SETTLE_LIMIT, Skepd, SkepdCluster};
use tokio::{task::JoinSet, time::sleep};

use self::services::Services;
use crate::{clusters::skepd_program, users};

const MANAGERS: usize = 3;
const USERS: u16 = 5;
/// Long enough for heartbeats, usage reports and the periodic checks.
const IDLE_DURATION: Duration = Duration::from_secs(12);

/// Run a mixed load on three managers.
#[derive(Debug, clap::Args)]
pub struct Train {
    /// The skepd to start [default: the one beside this program]
    #[arg(long, value_name = "PROGRAM")]
    skepd: Option<PathBuf>,
    /// Simulated workers; the numbers of tasks and writes grow with it
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u16).range(1..))]
    workers: u16,
}

impl Train {
    /// Runs all steps. Every manager ends by SIGTERM, because a killed one writes no profile.
    pub async fn run(self) -> anyhow::Result<()> {
        let workers = usize::from(self.workers);
        let program = skepd_program(self.skepd.as_deref())?;
        let mut cluster = SkepdCluster::form(&program, MANAGERS).await?;
        let (_fleet, _reports) = start_workers(&cluster, workers).await?;

        let (leader, follower) = leader_and_follower(&cluster).await?;
        let services = Services::create(leader, workers).await.context("cannot create services")?;
        services.wait(follower).await?;
        for manager in [leader, follower] {
            payloads::rotate(manager, None, workers).await.context("cannot write as root")?;
            services.read(manager).await.context("cannot read the services")?;
        }

        restart_leader(&mut cluster).await?;
        let (leader, follower) = leader_and_follower(&cluster).await?;
        let services = services.release(follower).await.context("cannot update the services")?;
        services.wait(leader).await?;
        let token = users::create(&leader.control(), USERS).await?;
        payloads::rotate(leader, Some(token), workers).await.context("cannot write as a user")?;
        sleep(IDLE_DURATION).await;
        services.remove(leader).await.context("cannot remove the services")?;

        for manager in &mut cluster.managers {
            stop(manager).await?;
        }
        Ok(())
    }
}

/// Workers that report the usage of their tasks, until the result is dropped.
async fn start_workers(
    cluster: &SkepdCluster,
    count: usize,
) -> anyhow::Result<(Fleet, JoinSet<()>)> {
    let addrs = cluster.managers.iter().map(|manager| manager.addr().to_string()).collect();
    let token = cluster.managers[0].keys().await?.worker_join_token.parse()?;
    let fleet = Fleet::join(FleetOptions::new(addrs, token), count).await?;
    fleet.wait_until_registered(SETTLE_LIMIT).await?;
    let mut reports = JoinSet::new();
    for (seed, worker) in (0..).zip(fleet.workers()) {
        reports.spawn(worker.report_usage(seed, |_| [50_000_000, 1 << 26, 0, 0, 0, 0].into()));
    }
    Ok((fleet, reports))
}

async fn leader_and_follower(cluster: &SkepdCluster) -> anyhow::Result<(&Skepd, &Skepd)> {
    let leader = cluster.leader().await?;
    Ok((&cluster.managers[leader], &cluster.managers[(leader + 1) % MANAGERS]))
}

/// Causes an election, and lets the former leader load its log.
async fn restart_leader(cluster: &mut SkepdCluster) -> anyhow::Result<()> {
    let leader = cluster.leader().await?;
    let manager = &mut cluster.managers[leader];
    stop(manager).await?;
    manager.restart().await?;
    manager.wait_until_active().await?;
    Ok(())
}

async fn stop(manager: &mut Skepd) -> anyhow::Result<()> {
    let status = manager.stop().await?;
    ensure!(status.success(), "{} has failed ({status}):\n{}", manager.name(), manager.log());
    Ok(())
}
