//! The fault that is applied to the leader in each round.

use std::{path::Path, time::Instant};

use anyhow::Context as _;
use skep_testkit::{
    network::{NetworkHost, Subnet},
    skepd_process::{SkepdCluster, SkepdOptions},
};

use crate::{
    manager::open_all,
    nomad::Nomad,
    objects::{HttpApi, Server},
};

/// How the leader fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The leader's process is killed with SIGKILL.
    Killed,
    /// The leader's process gets SIGTERM, and hands its leadership over.
    Stopped,
    /// Its network cable is unplugged: its packets are lost, and no connection is closed.
    Unplugged,
}

impl Fault {
    /// Describes the fault for the report.
    pub fn describe(self) -> &'static str {
        match self {
            Fault::Killed => "killed (SIGKILL)",
            Fault::Stopped => "stopped (SIGTERM)",
            Fault::Unplugged => "cut off from the network",
        }
    }
}

/// A cluster whose leader can fail.
pub enum Victims {
    Skep {
        cluster: SkepdCluster,
        /// The hosts of the managers, unless they run on loopback.
        hosts: Vec<NetworkHost>,
        /// Dropped last, because the managers run in it.
        _subnet: Option<Subnet>,
    },
    /// A cluster of Nomad servers. Its only fault is that the leader is killed.
    Nomad(Nomad),
}

impl Victims {
    /// Starts managers, in network namespaces if their cables will be unplugged.
    pub async fn start(program: &Path, count: usize, fault: Fault) -> anyhow::Result<Victims> {
        if fault != Fault::Unplugged {
            let cluster = SkepdCluster::form(program, count).await?;
            return Ok(Victims::Skep { cluster, hosts: Vec::new(), _subnet: None });
        }
        let mut subnet = Subnet::claim().context("cannot create network namespaces")?;
        let hosts = (0..count).map(|_| subnet.add_host()).collect::<Result<Vec<_>, _>>()?;
        let options = hosts.iter().enumerate().map(|(number, host)| {
            SkepdOptions::new(program, format!("manager-{}", number + 1)).on(host.clone())
        });
        let cluster = SkepdCluster::form_with(options).await?;
        Ok(Victims::Skep { cluster, hosts, _subnet: Some(subnet) })
    }

    /// Returns the servers that the writers send their writes to.
    pub async fn servers(&self) -> anyhow::Result<Vec<Server>> {
        Ok(match self {
            Victims::Skep { cluster, .. } => {
                let sockets: Vec<_> = cluster.managers.iter().map(|m| m.control()).collect();
                open_all(&sockets, 1).await?.into_iter().map(Server::Control).collect()
            }
            Victims::Nomad(nomad) => {
                nomad.apis().into_iter().map(|api| Server::Http(HttpApi::Nomad(api))).collect()
            }
        })
    }

    /// The place of the leader.
    pub async fn leader(&self) -> anyhow::Result<usize> {
        match self {
            Victims::Skep { cluster, .. } => Ok(cluster.leader().await?),
            Victims::Nomad(nomad) => nomad.leader().await,
        }
    }

    /// Returns whether the member with the index `place` reports that it is the leader.
    pub async fn leads(&self, place: usize) -> bool {
        match self {
            Victims::Skep { cluster, .. } => {
                cluster.managers[place].status().await.is_ok_and(|s| s.is_leader)
            }
            Victims::Nomad(nomad) => {
                nomad.apis()[place].leader().await.is_ok_and(|leader| leader == Some(place))
            }
        }
    }

    /// Lets the leader fail. Returns when it did.
    pub fn fail(&mut self, leader: usize, fault: Fault) -> anyhow::Result<Instant> {
        let began = Instant::now();
        match (self, fault) {
            (Victims::Nomad(nomad), _) => nomad.kill(leader)?,
            (Victims::Skep { cluster, .. }, Fault::Killed) => cluster.managers[leader].kill(),
            (Victims::Skep { cluster, .. }, Fault::Stopped) => cluster.managers[leader].terminate(),
            (Victims::Skep { hosts, .. }, Fault::Unplugged) => {
                hosts[leader].unplug()?;
                // The command takes longer than a write.
                return Ok(Instant::now());
            }
        }
        Ok(began)
    }

    /// Brings the old leader back as a follower of the new one.
    pub async fn repair(&mut self, old: usize, new: usize, fault: Fault) -> anyhow::Result<()> {
        let (cluster, hosts) = match self {
            Victims::Skep { cluster, hosts, .. } => (cluster, hosts),
            Victims::Nomad(nomad) => {
                nomad.restart(old).await?;
                return nomad.leader().await.map(drop);
            }
        };
        let (count, manager) = (cluster.managers.len(), &mut cluster.managers[old]);
        match fault {
            Fault::Killed => manager.restart().await?,
            Fault::Stopped => {
                let ended = manager.wait_for_end().await?;
                anyhow::ensure!(ended.success(), "the stopped leader exited with {ended}");
                manager.restart().await?;
            }
            Fault::Unplugged => hosts[old].plug_in()?,
        }
        cluster.managers[new].wait_until_ready(count, count).await?;
        Ok(())
    }
}
