//! How a manager gets into its raft group: it creates one, joins one, or continues with its log.

use skep_api::{ChannelPool, ManagerProcess};
use skep_proto::ids::NodeId;
use skep_raft::{Member, RaftId, Start, Timing};

use super::ManagerStart;
use crate::{
    leader::defaults::ClusterSeed,
    node::{
        NodeError,
        join_group::{self, JoinedGroup},
    },
};

/// What the raft node starts with.
pub struct GroupEntry {
    pub start: Start,
    pub timing: Timing,
    /// The first objects of a new cluster.
    pub seed: Option<ClusterSeed>,
    /// The addresses of the other members, from the response to the join.
    pub initial_members: Vec<String>,
}

impl GroupEntry {
    /// Joins the group first, if that is how the manager starts. When the future is dropped the
    /// leader may still admit it.
    pub async fn new(
        start: ManagerStart,
        pool: &ChannelPool,
        node_id: NodeId,
        advertise: &str,
        process: &ManagerProcess,
    ) -> Result<GroupEntry, NodeError> {
        let entry =
            |timing, start| GroupEntry { start, timing, seed: None, initial_members: Vec::new() };
        let addr = advertise.to_owned();
        Ok(match start {
            ManagerStart::Found(seed) => {
                let timing =
                    if seed.swarmkit_compatible { Timing::swarmkit() } else { Timing::fast() };
                let start = Start::Bootstrap { node_id: node_id.to_string(), addr };
                GroupEntry { seed: Some(*seed), ..entry(timing, start) }
            }
            ManagerStart::Join(remotes) => {
                join_group::check(pool, &remotes, node_id).await?;
                let joined = join_group::join(pool, &remotes, advertise).await?;
                GroupEntry::joined(joined, node_id, advertise)
            }
            ManagerStart::Rejoin(remotes) => {
                let joined =
                    join_group::join_as_another(pool, &remotes, advertise, process).await?;
                GroupEntry::joined(joined, node_id, advertise)
            }
            ManagerStart::Restart => entry(Timing::swarmkit(), Start::Restart),
            ManagerStart::ForceNewCluster => entry(Timing::fast(), Start::ForceNewCluster { addr }),
        })
    }

    fn joined(joined: JoinedGroup, node_id: NodeId, advertise: &str) -> GroupEntry {
        let others = joined.members.iter().filter(|member| member.raft_id != joined.raft_id);
        let initial_members = others.map(|member| member.addr.clone()).collect();
        let own = Member {
            raft_id: joined.raft_id,
            node_id: node_id.to_string(),
            addr: joined.own_addr(advertise),
        };
        let start = Start::Join { own, members: joined.members };
        GroupEntry { start, timing: Timing::swarmkit(), seed: None, initial_members }
    }

    /// Returns the raft ID that the leader assigned, if this manager has just joined.
    pub fn joined_as(&self) -> Option<RaftId> {
        match &self.start {
            Start::Join { own, .. } => Some(own.raft_id),
            _ => None,
        }
    }
}
