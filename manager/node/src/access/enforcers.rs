//! Checks that every manager enforces the rights of users. A stock manager that leads would store
//! whatever it is sent.

use std::{collections::HashMap, time::Duration};

use futures::future::join_all;
use parking_lot::Mutex;
use skep_api::{has_feature, health};
use skep_raft_group::MemberState;
use tokio::time::{Instant, timeout};
use tonic::Status;

use super::Access;

/// How long a member's answer is cached. It is short, because a manager can be replaced by another
/// version under the same raft ID.
const ANSWER_LIFETIME: Duration = Duration::from_secs(2);

/// The longest that an unresponsive manager delays a write.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// The timeout for probing the leader. It is longer, because the write fails without the leader
/// anyway.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// The last answer of each member by its raft ID, and when it was last asked.
#[derive(Default)]
pub(super) struct Enforcers(Mutex<HashMap<u64, (Option<bool>, Instant)>>);

impl Access {
    /// Fails if a member does not enforce the rights of users. For a member that is down, its last
    /// answer is used. A member that has never answered blocks the write only if it leads.
    pub async fn check_enforcers(&self) -> Result<(), Status> {
        let own = self.group.own_raft_id();
        let mut others = self.group.members();
        others.retain(|member| member.raft_id != own);
        let answers = join_all(others.iter().map(|member| self.enforces(member))).await;
        others.iter().zip(answers).try_for_each(|(member, answer)| match answer {
            Some(false) => Err(Status::failed_precondition(format!(
                "the manager at {} is a stock manager, and cannot enforce the rights of users; until it is demoted, only administrators can make changes",
                member.addr
            ))),
            None if member.leader => Err(Status::unavailable("the leader does not answer; try again")),
            Some(true) | None => Ok(()),
        })
    }

    /// Fails if the leader is known to be a stock manager, which cannot change users.
    pub async fn check_leader_knows_users(&self) -> Result<(), Status> {
        let members = self.group.members();
        let own = members
            .iter()
            .find(|member| member.raft_id == self.group.own_raft_id() && !member.leader);
        let Some((own, leader)) = own.zip(members.iter().find(|member| member.leader)) else {
            return Ok(());
        };
        let answer =
            timeout(LEADER_TIMEOUT, has_feature(&self.pool, &leader.addr, health::USERS)).await;
        if !matches!(answer, Ok(Ok(false))) {
            return Ok(());
        }
        Err(Status::failed_precondition(format!(
            "the leader at {} is a stock manager, and cannot change users; make this manager \
             the leader with 'skep raft transfer {}', then repeat the command",
            leader.addr, own.node_id
        )))
    }

    async fn enforces(&self, member: &MemberState) -> Option<bool> {
        let known = self.enforcers.0.lock().get(&member.raft_id).copied();
        let last = known.and_then(|(answer, _)| answer);
        if known.is_some_and(|(_, asked_at)| asked_at.elapsed() < ANSWER_LIFETIME)
            && (last.is_some() || !member.leader)
        {
            return last;
        }
        let asked =
            timeout(PROBE_TIMEOUT, has_feature(&self.pool, &member.addr, health::USERS)).await;
        let answer = asked.ok().and_then(Result::ok).or(last);
        self.enforcers.0.lock().insert(member.raft_id, (answer, Instant::now()));
        answer
    }
}
