//! Connects raft and the store: committed entries are applied to the store, and its transactions
//! are proposed to the log.
//!
//! It only translates calls. Changes of leadership are published for the control loops.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use skep_proto::swarmkit::{ClusterSnapshot, RaftMember, RaftMemberStatus};
use skep_raft::{
    ApplyError, Committed, Epoch, Member, Membership, NodeHandle, RaftId, Refusal, RestoreError,
    SnapshotContents, SnapshotWriter, StateMachine, Ticket,
};
use skep_store::{LogEntry, Proposer, Store, Tables};
use tokio::sync::watch;

use skep_control::raft_timing::is_fast;

/// The number of this manager's leadership, new each time it starts to lead; `None` while it does
/// not lead.
pub type Leadership = Option<u64>;

/// The store as raft's state machine.
pub struct Machine {
    store: Store,
    proposer: Arc<dyn Proposer>,
    leadership: watch::Sender<Leadership>,
    leaderships: u64,
}

/// Proposes the store's transactions. The raft node is set after it has started, which is before it
/// can lead.
#[derive(Default)]
pub struct RaftProposer {
    raft: OnceLock<NodeHandle>,
}

impl RaftProposer {
    /// Sets the raft node. Only the first call has an effect.
    pub fn connect(&self, raft: NodeHandle) {
        let _ = self.raft.set(raft);
    }
}

impl Proposer for RaftProposer {
    fn propose(&self, epoch: u64, ticket: u64, entry: Bytes) -> Result<(), skep_store::Refusal> {
        let raft = self.raft.get().ok_or(skep_store::Refusal::NotLeader)?;
        raft.propose(Epoch(epoch), Ticket(ticket), entry).map_err(refusal)
    }

    fn packs(&self, tables: &Tables) -> bool {
        // In a simulation, keys would make the size of packed entries differ from run to run.
        is_fast(tables) && skep_host::simulated::current().is_none()
    }
}

/// Converts raft's reason for refusing a proposal to the store's type.
pub fn refusal(why: Refusal) -> skep_store::Refusal {
    match why {
        Refusal::NotLeader => skep_store::Refusal::NotLeader,
        Refusal::StaleEpoch => skep_store::Refusal::StaleEpoch,
        Refusal::TooLarge { .. } => skep_store::Refusal::TooLarge,
        Refusal::Busy => skep_store::Refusal::Busy,
        Refusal::ShuttingDown => skep_store::Refusal::ShuttingDown,
    }
}

impl Machine {
    /// Creates a state machine over this store, which proposes through `proposer`. Also returns a
    /// receiver for changes of leadership.
    pub fn new(
        store: Store,
        proposer: Arc<dyn Proposer>,
    ) -> (Machine, watch::Receiver<Leadership>) {
        let (leadership, followed) = watch::channel(None);
        (Machine { store, proposer, leadership, leaderships: 0 }, followed)
    }
}

impl StateMachine for Machine {
    fn apply(&mut self, entries: Vec<Committed>) -> Result<(), ApplyError> {
        let entries = entries.into_iter().map(|entry| LogEntry {
            index: entry.index,
            ticket: entry.ticket.map(|ticket| ticket.0),
            data: entry.data,
        });
        self.store.apply_all(entries).map_err(ApplyError::new)
    }

    fn refused(&mut self, ticket: Ticket, why: Refusal) {
        self.store.refused(ticket.0, refusal(why));
    }

    fn leading(&mut self, epoch: Epoch, commit_index: u64) {
        self.store.lead(epoch.0, commit_index, self.proposer.clone());
        // A new epoch of the same leadership changes nothing for the control loops.
        if self.leadership.borrow().is_none() {
            self.leaderships += 1;
            self.leadership.send_replace(Some(self.leaderships));
        }
    }

    fn following(&mut self) {
        self.store.follow();
        self.leadership.send_if_modified(|leads| leads.take().is_some());
    }

    fn snapshot(&self) -> SnapshotWriter {
        let capture = self.store.snapshot();
        Box::new(move |membership| {
            let snapshot = capture.measure(&membership_to_wire(membership));
            Ok(SnapshotContents::new(snapshot.bytes(), move |out| snapshot.write_to(out)))
        })
    }

    fn restore(&mut self, index: u64, data: Bytes) -> Result<Membership, RestoreError> {
        let membership = self.store.restore(index, &data).map_err(RestoreError::new)?;
        Ok(from_wire(membership))
    }
}

/// The status of a learner in snapshots. SwarmKit's message has no field for it, and nobody reads
/// the status of a member there.
const LEARNER: &str = "learner";

/// Converts the membership to the form that snapshots store.
pub fn membership_to_wire(membership: &Membership) -> ClusterSnapshot {
    let member = |member: &Member| RaftMember {
        raft_id: member.raft_id.0,
        node_id: member.node_id.clone(),
        addr: member.addr.clone(),
        status: membership
            .is_learner(member.raft_id)
            .then(|| RaftMemberStatus { message: LEARNER.to_owned(), ..Default::default() }),
    };
    ClusterSnapshot {
        members: membership.members().map(member).collect(),
        removed: membership.removed().map(|raft_id| raft_id.0).collect(),
    }
}

fn from_wire(snapshot: ClusterSnapshot) -> Membership {
    let is_learner = |member: &&RaftMember| {
        member.status.as_ref().is_some_and(|status| status.message == LEARNER)
    };
    let learners: Vec<_> =
        snapshot.members.iter().filter(is_learner).map(|member| RaftId(member.raft_id)).collect();
    let member = |member: RaftMember| Member {
        raft_id: RaftId(member.raft_id),
        node_id: member.node_id,
        addr: member.addr,
    };
    Membership::new(
        snapshot.members.into_iter().map(member),
        snapshot.removed.into_iter().map(RaftId),
    )
    .with_learners(learners)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_membership_survives_its_wire_form() {
        let member = |id: u64| Member {
            raft_id: RaftId(id),
            node_id: format!("node{id}"),
            addr: format!("192.0.2.{id}:2377"),
        };
        let membership = Membership::new([member(1), member(2)], [RaftId(7), RaftId(9)])
            .with_learners([RaftId(2)]);
        assert_eq!(from_wire(membership_to_wire(&membership)), membership);
    }
}
