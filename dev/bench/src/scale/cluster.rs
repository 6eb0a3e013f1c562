//! A cluster for one measurement: started for it, or already running.

use std::path::{Path, PathBuf};

use skep_testkit::{
    dashboard_process::Dashboard, docker_hosts::DockerHosts, skepd_process::SkepdCluster,
};

use super::dashboards;
use crate::{
    clusters::{Via, start_docker, start_skep},
    target::Target,
};

/// The target whose clients of Docker's API have only the role `discovery`.
pub const DISCOVERY: &str = "discovery";

/// A cluster for one measurement. Dropping it stops what it started.
pub struct Cluster {
    target: Target,
    started: Started,
    dashboard: Option<Dashboard>,
}

enum Started {
    Skep(SkepdCluster),
    Docker(DockerHosts),
    Nothing,
}

impl Cluster {
    /// Starts `skepd` managers on loopback.
    pub async fn skep(program: &Path, managers: usize) -> anyhow::Result<Cluster> {
        let (cluster, target) = start_skep(program, managers, Via::Leader).await?;
        Ok(Cluster { target, dashboard: None, started: Started::Skep(cluster) })
    }

    /// Starts stock managers.
    pub async fn docker(managers: u8) -> anyhow::Result<Cluster> {
        let (hosts, target) = start_docker(managers, Via::Leader).await?;
        Ok(Cluster { target, dashboard: None, started: Started::Docker(hosts) })
    }

    /// Uses a running cluster.
    pub fn given(target: Target) -> Cluster {
        Cluster { target, dashboard: None, started: Started::Nothing }
    }

    /// Gives the target a name.
    pub fn named(mut self, name: &str) -> Cluster {
        self.target.name = name.to_owned();
        self
    }

    /// Opens dashboards at the leader.
    pub fn with_dashboards(mut self, count: u8) -> anyhow::Result<Cluster> {
        self.dashboard = Some(dashboards::open(&self.target.sockets[0], count)?);
        Ok(self)
    }

    /// Creates users, and gives the target this name.
    pub async fn with_users(self, name: &str, count: u16) -> anyhow::Result<Cluster> {
        crate::users::create(&self.target.sockets[0], count).await?;
        Ok(self.named(name))
    }

    /// Returns the control sockets and processes of the managers, the leader's first.
    pub fn target(&self) -> &Target {
        &self.target
    }

    /// The socket of Docker's API of the first manager.
    pub fn docker_socket(&self) -> PathBuf {
        match &self.started {
            Started::Docker(hosts) => hosts.hosts()[0].socket(),
            // Beside the control socket.
            _ if self.target.name == DISCOVERY => {
                self.target.sockets[0].with_file_name("docker-discovery.sock")
            }
            _ => self.target.sockets[0].with_file_name("docker.sock"),
        }
    }

    /// The control socket of a manager that is not killed: the last that is known, or else the
    /// leader's.
    pub fn watched_socket(&self) -> PathBuf {
        match &self.started {
            Started::Skep(cluster) => {
                let mut others = cluster.managers.iter().map(|manager| manager.control());
                others.rfind(|socket| !self.target.sockets.contains(socket))
            }
            Started::Docker(hosts) => hosts.hosts().last().map(|host| host.control_socket()),
            Started::Nothing => None,
        }
        .unwrap_or_else(|| self.target.sockets[0].clone())
    }

    /// Kills the leader with SIGKILL.
    pub async fn kill_leader(&mut self) -> anyhow::Result<()> {
        let watched = self.watched_socket();
        let Started::Skep(cluster) = &mut self.started else {
            anyhow::bail!("only the leader of managers that this program started can be killed")
        };
        let leader = cluster.leader().await?;
        anyhow::ensure!(
            cluster.managers[leader].control() != watched,
            "another manager leads since the start, the one that this program needs; try again"
        );
        let pid = cluster.managers[leader].pid();
        cluster.managers[leader].kill();
        self.target.pids.retain(|known| Some(*known) != pid);
        Ok(())
    }

    /// Stops what it started.
    pub async fn stop(self) -> anyhow::Result<()> {
        if let Started::Docker(hosts) = self.started {
            tokio::task::spawn_blocking(|| hosts.stop()).await??;
        }
        Ok(())
    }
}
