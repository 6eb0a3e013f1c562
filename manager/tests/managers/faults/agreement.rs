//! The raft group as several managers report it.

use std::time::Duration;

use skep_proto::skep::{GetRaftStatusRequest, GetRaftStatusResponse};
use skep_testkit::{
    skepd_process::{SETTLE_LIMIT, Skepd, SkepdCluster},
    wait,
};
use tonic::Request;

/// A frozen manager does not answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);

/// The leader and its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// The leader's index in the cluster.
    pub leader: usize,
    pub term: u64,
}

impl Leadership {
    /// The indexes of the two followers in a cluster of three.
    pub fn followers(self) -> [usize; 2] {
        [(self.leader + 1) % 3, (self.leader + 2) % 3]
    }
}

/// The raft status of one manager.
pub async fn raft_status(manager: &Skepd) -> Result<GetRaftStatusResponse, String> {
    let mut request = Request::new(GetRaftStatusRequest {});
    request.set_timeout(ANSWER_LIMIT);
    let answer = manager.raft_client().get_raft_status(request).await;
    Ok(answer.map_err(|status| status.to_string())?.into_inner())
}

/// Waits until these managers report the same leader, which is one of them and the only one that
/// accepts writes.
pub async fn agreement(cluster: &SkepdCluster, places: &[usize]) -> Leadership {
    wait::until("the managers to agree on a leader", SETTLE_LIMIT, async || {
        let mut all = Vec::new();
        for &place in places {
            all.push((place, raft_status(&cluster.managers[place]).await?));
        }
        let leaders: Vec<_> = all.iter().filter(|(_, status)| status.serving_writes).collect();
        let agreed = match leaders[..] {
            [(place, leader)] => {
                let agrees = |status: &GetRaftStatusResponse| {
                    (status.term, status.leader_raft_id) == (leader.term, leader.raft_id)
                };
                let leadership = Leadership { leader: *place, term: leader.term };
                all.iter().all(|(_, status)| agrees(status)).then_some(leadership)
            }
            _ => None,
        };
        agreed.ok_or_else(|| format!("{all:?}"))
    })
    .await
    .unwrap()
}

/// Like [`agreement`], for all managers.
pub async fn full_agreement(cluster: &SkepdCluster) -> Leadership {
    let all: Vec<usize> = (0..cluster.managers.len()).collect();
    agreement(cluster, &all).await
}
