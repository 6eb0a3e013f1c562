//! Managers from before a restore. If some still run, there are two swarms with one ID, and only
//! the operator knows which one counts. So the leader of the restored swarm keeps looking for them,
//! both sides report each other, and neither changes the other.
//!
//! Their list is a label of the cluster object, so that it survives a change of the leader.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use skep_objects::cluster;
use skep_proto::{
    skep::{
        AnnounceRestoreRequest, AnnounceRestoreResponse, ManagerPeer,
        former_members_server::FormerMembers,
    },
    swarmkit::{Cluster, RaftMember},
};
use skep_raft::NodeHandle;
use skep_raft_group::{FormerManager, RaftGroup};
use skep_store::{Store, StoreError, UpdateError};
use skep_work::Activity;
use tonic::{Request, Response, Status};
use tracing::{debug, info, warn};

/// The label: `RAFT-ID@HOST:PORT`, separated by spaces.
pub const LABEL: &str = "skep.former-managers";

/// Delay between two rounds of the search. It never ends, because a lost manager may come back
/// after years.
const ROUND_DELAY: Duration = Duration::from_secs(3);

/// A member of the raft group from before a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormerMember {
    /// The raft ID.
    pub raft_id: u64,
    /// The member's address, as `host:port`.
    pub addr: String,
}

impl FormerMember {
    /// Converts a raft member from a snapshot.
    pub fn new(member: &RaftMember) -> FormerMember {
        FormerMember { raft_id: member.raft_id, addr: member.addr.clone() }
    }
}

/// Returns the former members whose address no current member has taken.
pub fn former_members(cluster: &Cluster) -> Vec<FormerMember> {
    let annotations = cluster.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
    let label = annotations.and_then(|annotations| annotations.labels.get(LABEL));
    let member = |word: &str| {
        let (raft_id, addr) = word.split_once('@')?;
        let raft_id = u64::from_str_radix(raft_id, 16).ok()?;
        Some(FormerMember { raft_id, addr: addr.to_owned() })
    };
    label.into_iter().flat_map(|label| label.split_whitespace()).filter_map(member).collect()
}

/// Stores the former members in the cluster object.
pub fn set_former_members(cluster: &mut Cluster, members: &[FormerMember]) {
    let annotations = cluster.spec.get_or_insert_default().annotations.get_or_insert_default();
    if members.is_empty() {
        annotations.labels.remove(LABEL);
        return;
    }
    let words = members.iter().map(|member| format!("{:x}@{}", member.raft_id, member.addr));
    let label = words.collect::<Vec<_>>().join(" ");
    annotations.labels.insert(LABEL.to_owned(), label);
}

/// Looks for former members, and reports after each round whether they have a leader. Runs on the
/// leader; never returns.
pub async fn watch(store: Store, group: Arc<dyn RaftGroup>, report: impl Fn(bool)) {
    loop {
        let members =
            cluster::get(&store.view()).map(|cluster| former_members(cluster)).unwrap_or_default();
        let found =
            join_all(members.iter().map(|member| group.announce_restore(&member.addr))).await;
        report(found.contains(&FormerManager::Separate { has_leader: true }));
        for (member, found) in members.iter().zip(found) {
            match found {
                FormerManager::Absent => {}
                FormerManager::Member => forget(&store, member).await,
                FormerManager::Separate { has_leader } => warn!(
                    failing = Activity::DuplicateSwarm.id(),
                    subject = member.addr,
                    has_leader,
                    "this swarm was restored from a backup, and a manager of the original one still runs"
                ),
            }
        }
        tokio::time::sleep(ROUND_DELAY).await;
    }
}

async fn forget(store: &Store, member: &FormerMember) {
    let forgotten = store.update(|tx| -> Result<(), StoreError> {
        let Some(found) = cluster::get(tx) else { return Ok(()) };
        let mut cluster = Cluster::clone(found);
        let mut members = former_members(&cluster);
        members.retain(|other| other != member);
        set_former_members(&mut cluster, &members);
        tx.update(cluster).map(drop)
    });
    let forgotten: Result<(), UpdateError<StoreError>> = forgotten.await;
    match forgotten {
        Ok(()) => info!(addr = %member.addr, "a member has the address of a former manager"),
        Err(error) => debug!(%error, "forgetting a former manager failed; retrying"),
    }
}

/// `skep.v1.FormerMembers`: reports that a restored copy of this swarm runs.
#[derive(Clone)]
pub struct FormerMembersService {
    raft: NodeHandle,
}

impl FormerMembersService {
    /// Creates the service of a running manager.
    pub fn for_manager(raft: NodeHandle) -> FormerMembersService {
        FormerMembersService { raft }
    }

    fn receive(&self, managers: &[ManagerPeer]) -> AnnounceRestoreResponse {
        let status = self.raft.status();
        let is_member =
            managers.iter().any(|manager| status.members.by_node(&manager.node_id).is_some());
        if !is_member {
            let subject = managers.first().map_or("", |manager| &manager.addr);
            warn!(
                failing = Activity::DuplicateSwarm.id(),
                subject, "a copy of this swarm was restored from a backup, and runs beside it"
            );
        }
        AnnounceRestoreResponse { is_member, has_leader: status.leader.is_some() }
    }
}

#[tonic::async_trait]
impl FormerMembers for FormerMembersService {
    async fn announce_restore(
        &self,
        request: Request<AnnounceRestoreRequest>,
    ) -> Result<Response<AnnounceRestoreResponse>, Status> {
        Ok(Response::new(self.receive(&request.get_ref().managers)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn former_members_are_kept_in_a_label() {
        let member = |raft_id, addr: &str| FormerMember { raft_id, addr: addr.to_owned() };
        let members = [member(0x1f, "192.0.2.1:2377"), member(7, "[2001:db8::1]:2377")];
        let mut cluster = Cluster::default();
        assert_eq!(former_members(&cluster), []);
        set_former_members(&mut cluster, &members);
        assert_eq!(former_members(&cluster), members);
        let labels = cluster.spec.as_mut().unwrap().annotations.as_mut().unwrap();
        labels.labels.insert(LABEL.into(), "x@y:1 nothing 7@[2001:db8::1]:2377".into());
        assert_eq!(former_members(&cluster), members[1..], "what makes no sense is left out");
        set_former_members(&mut cluster, &[]);
        assert!(cluster.spec.unwrap().annotations.unwrap().labels.is_empty());
    }
}
