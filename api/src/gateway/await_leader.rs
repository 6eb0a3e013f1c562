//! Waits for a leader, up to the caller's deadline.

use std::time::Duration;

use skep_proto::reason::Reason;
use tokio::time::Instant;
use tonic::Status;

use crate::leader::{Leader, LeaderRoute};

/// The error if too few managers are online. Users and scripts match on it, so the text is
/// SwarmKit's.
pub const NO_LEADER: &str = "The swarm does not have a leader. It's possible that too few managers are online. \
     Make sure more than half of the managers are online.";

/// Seconds without a leader after which an election is unlikely to succeed: more than two of the
/// longest elections.
pub(super) const LOST_QUORUM_TICKS: u32 = 10;

/// How often the leader is checked when no change is notified; the same as SwarmKit's.
const POLL: Duration = Duration::from_secs(1);

/// Waits until there is a leader: [`Leader::Local`] or [`Leader::Remote`].
///
/// Fails with `UNAVAILABLE` and [`NO_LEADER`] if there has been none for too long, and with
/// `DEADLINE_EXCEEDED` at the deadline. Safe to drop.
pub(super) async fn await_leader(
    route: &dyn LeaderRoute,
    until: Instant,
) -> Result<Leader, Status> {
    // Subscribing takes locks and allocates, and mostly there is a leader.
    if let known @ (Leader::Local | Leader::Remote { .. }) = route.leader() {
        return Ok(known);
    }
    loop {
        // Subscribe before checking, so that no change is missed.
        let changed = route.changed();
        match route.leader() {
            Leader::Unknown { for_ticks } if for_ticks > LOST_QUORUM_TICKS => {
                return Err(Reason::NoLeader.attach(Status::unavailable(NO_LEADER)));
            }
            Leader::Unknown { .. } => {}
            known => return Ok(known),
        }
        if Instant::now() >= until {
            return Err(Status::deadline_exceeded(
                "no manager was elected leader before the deadline; try again",
            ));
        }
        let next = until.min(Instant::now() + POLL);
        let _ = tokio::time::timeout_at(next, changed).await;
    }
}
