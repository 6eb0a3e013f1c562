//! Three managers on separate hosts, with network partitions between them.

use skep_testkit::{
    network::{NetworkHost, Subnet},
    skepd_process::{SETTLE_LIMIT, SkepdCluster, SkepdOptions},
    writers::Writers,
};

use super::agreement::{Leadership, full_agreement, raft_status};
use crate::managers::support::skepd;

const MANAGERS: usize = 3;

pub struct SplitNetwork {
    pub cluster: SkepdCluster,
    pub hosts: Vec<NetworkHost>,
    // Dropped last, because the managers run in it.
    _subnet: Subnet,
}

impl SplitNetwork {
    pub async fn form() -> SplitNetwork {
        let mut subnet = Subnet::claim().unwrap();
        let hosts: Vec<_> = (0..MANAGERS).map(|_| subnet.add_host().unwrap()).collect();
        let options = |(place, host): (usize, &NetworkHost)| {
            SkepdOptions::new(skepd(), format!("manager-{}", place + 1)).on(host.clone())
        };
        let options: Vec<_> = hosts.iter().enumerate().map(options).collect();
        let cluster = SkepdCluster::form_with(options).await.unwrap();
        SplitNetwork { cluster, hosts, _subnet: subnet }
    }

    /// Starts a writer for each manager.
    pub fn write(&self, prefix: &str) -> Writers {
        let clients = self.cluster.managers.iter().map(|manager| manager.control_client());
        Writers::start(clients.collect(), prefix)
    }

    /// Stops the writers. All managers must have the acknowledged writes.
    pub async fn check(&self, writers: Writers) {
        let written = writers.stop().await;
        for manager in &self.cluster.managers {
            written.check(&manager.control_client()).await.unwrap();
        }
    }

    /// Cuts the connection between two managers.
    pub fn cut(&self, one: usize, other: usize) {
        self.cut_one_way(one, other);
        self.cut_one_way(other, one);
    }

    /// Drops everything from one manager to another.
    pub fn cut_one_way(&self, from: usize, to: usize) {
        self.hosts[to].drop_from(&self.hosts[from]).unwrap();
    }

    /// Ends all partitions, and waits until the managers agree on a leader.
    pub async fn heal(&self) -> Leadership {
        for host in &self.hosts {
            host.heal().unwrap();
        }
        full_agreement(&self.cluster).await
    }

    /// Waits until a manager knows a leader, or knows none.
    pub async fn wait_until_leader_known(&self, place: usize, known: bool) {
        let what = if known { "to know a leader" } else { "to know no leader" };
        let manager = &self.cluster.managers[place];
        manager
            .wait_for(what, SETTLE_LIMIT, async |manager| {
                let status = raft_status(manager).await?;
                if (status.leader_raft_id != 0) == known {
                    Ok(())
                } else {
                    Err(format!("{status:?}"))
                }
            })
            .await
            .unwrap();
    }
}
