//! Checks whether a candidate is reachable from here, and is no clone of a member. The result is
//! cached briefly: an election asks for it several times, and a vote should not wait for another
//! round trip.

use std::time::Duration;

use dashmap::DashMap;
use skep_raft::{Member, RaftId, Transport as _};
use tokio::time::Instant;
use tonic::Status;

use super::clones;
use crate::GrpcTransport;

/// How long a successful check is cached: about one election.
pub const SUCCESS_KEPT: Duration = Duration::from_secs(2);
/// How long a failed check is cached. Short, because the manager may just be starting.
pub const FAILURE_KEPT: Duration = Duration::from_millis(250);
/// Maximum cached addresses. Only members are checked.
const REMEMBERED_MAX: usize = 64;

/// The sender of a vote request.
pub(super) struct Candidate {
    pub member: Member,
    /// The address in its request. It differs from the member's if it has moved.
    pub addr: String,
}

pub(super) struct DialBack {
    transport: GrpcTransport,
    known: DashMap<(RaftId, String), (Instant, bool)>,
}

impl DialBack {
    pub fn new(transport: GrpcTransport) -> Self {
        Self { transport, known: DashMap::new() }
    }

    /// Returns whether the candidate's request may be processed. Uses the cache.
    pub async fn accepts(&self, candidate: &Candidate) -> bool {
        if let Some(known) = self.remembered(candidate) {
            return known;
        }
        let outcome = self.check(candidate).await;
        if let Err(reason) = &outcome {
            tracing::debug!(addr = candidate.addr, "vote request dropped: {}", reason.message());
        }
        if self.known.len() >= REMEMBERED_MAX {
            self.known.clear();
        }
        self.known.insert(key(candidate), (Instant::now(), outcome.is_ok()));
        outcome.is_ok()
    }

    /// Returns the cached result, if it is still valid.
    pub fn remembered(&self, candidate: &Candidate) -> Option<bool> {
        let (at, reached) = *self.known.get(&key(candidate))?;
        let kept = if reached { SUCCESS_KEPT } else { FAILURE_KEPT };
        (at.elapsed() < kept).then_some(reached)
    }

    async fn check(&self, Candidate { member, addr }: &Candidate) -> Result<(), Status> {
        self.transport.probe(addr).await.map_err(|error| Status::unavailable(error.to_string()))?;
        if *addr == member.addr {
            return Ok(());
        }
        // Raft would send all further messages for the member to the new address.
        clones::check_address(self.transport.pool(), &member.node_id, Some(member), addr).await
    }
}

fn key(candidate: &Candidate) -> (RaftId, String) {
    (candidate.member.raft_id, candidate.addr.clone())
}
