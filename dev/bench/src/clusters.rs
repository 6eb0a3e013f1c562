//! Starts clusters for a measurement: `skepd` processes on loopback, and stock Docker Engines.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::ValueEnum;
use skep_testkit::{
    docker_hosts::{DockerHosts, missing},
    skepd_process::SkepdCluster,
};

use crate::target::Target;

/// Managers that the writers use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Via {
    /// Only the leader
    Leader,
    /// All managers in turn; followers forward writes
    All,
}

/// The `skepd` program: the given one, or the one in the same folder as this program.
pub fn skepd_program(given: Option<&Path>) -> anyhow::Result<PathBuf> {
    let program = match given {
        Some(program) => program.to_owned(),
        None => std::env::current_exe()?.with_file_name("skepd"),
    };
    anyhow::ensure!(
        program.is_file(),
        "{} not found: build it (cargo build --release -p skepd), or set --skepd",
        program.display()
    );
    Ok(program)
}

/// Returns the paths of the given `skepd` programs, or that of the default program if none is
/// given.
pub fn skepd_programs(given: &[PathBuf]) -> anyhow::Result<Vec<PathBuf>> {
    match given {
        [] => Ok(vec![skepd_program(None)?]),
        _ => given.iter().map(|program| skepd_program(Some(program))).collect(),
    }
}

/// Like `skepd_programs`, but also returns each program's name for reports: "skep" if there is only
/// one, and otherwise its path.
pub fn named_skepd_programs(given: &[PathBuf]) -> anyhow::Result<Vec<(String, PathBuf)>> {
    let name = |program: &Path| {
        if given.len() > 1 { program.display().to_string() } else { "skep".into() }
    };
    Ok(skepd_programs(given)?.into_iter().map(|program| (name(&program), program)).collect())
}

/// Starts a Skep cluster.
pub async fn start_skep(
    program: &Path,
    count: usize,
    via: Via,
) -> anyhow::Result<(SkepdCluster, Target)> {
    let cluster =
        SkepdCluster::form(program, count).await.context("cannot form a cluster of skepd")?;
    let leader = cluster.leader().await?;
    let sockets = match via {
        Via::Leader => vec![cluster.managers[leader].control()],
        Via::All => cluster.managers.iter().map(|m| m.control()).collect(),
    };
    let pids = cluster.managers.iter().filter_map(|m| m.pid()).collect();
    Ok((cluster, Target { name: "skep".into(), sockets, pids }))
}

/// Starts a swarm of stock Docker Engines.
pub async fn start_docker(count: u8, via: Via) -> anyhow::Result<(DockerHosts, Target)> {
    if let Some(missing) = missing() {
        anyhow::bail!("{missing}");
    }
    let started = tokio::task::spawn_blocking(move || {
        let hosts = DockerHosts::start(count)?;
        hosts.form_swarm()?;
        Ok::<_, anyhow::Error>(hosts)
    });
    let hosts = started.await?.context("cannot form a stock swarm")?;
    // The first manager is the leader: no other one has had a reason to campaign.
    let sockets = match via {
        Via::Leader => hosts.hosts()[..1].iter().map(|h| h.control_socket()).collect(),
        Via::All => hosts.hosts().iter().map(|h| h.control_socket()).collect(),
    };
    let pids = hosts.hosts().iter().filter_map(|h| h.pid()).collect();
    Ok((hosts, Target { name: "docker".into(), sockets, pids }))
}
