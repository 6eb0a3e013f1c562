//! Combines the replicated state, the leader and the ledger's progress: all decisions of an
//! orderer.
//!
//! The caller passes in events from raft, submitters, the clock and the disk, then takes the
//! proposals and answers.

use std::time::Duration;

use bytes::Bytes;
use skep_raft::{Epoch, Membership, Ticket};

use super::{
    chain::{ChainError, Header, LedgerBlock, Tip},
    consenters::{Change, ChangeError, Configuration, Step},
    envelope::Submission,
    leader::{Counts, Leader, Outcome, Proposal, Refused},
    ledger_sync::{FetchError, LedgerSync, LedgerSyncError, Work},
    state::{Captured, SnapshotError, State, decode_proposal},
};

/// A committed entry or a snapshot is invalid, so this orderer must stop.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OrdererError {
    /// The entry does not continue the chain.
    #[error("the committed entry {index} is not the next block: {source}")]
    Chain {
        /// The raft log index of the entry with the invalid block.
        index: u64,
        /// Why the block does not continue the chain.
        source: ChainError,
    },
    /// The ledger belongs to another chain.
    #[error(transparent)]
    Ledger(#[from] LedgerSyncError),
    /// The snapshot is invalid.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
}

/// An orderer. `W` receives the answer to a submission.
#[derive(Debug)]
pub struct Orderer<W> {
    state: State,
    leader: Leader<W>,
    ledger_sync: LedgerSync,
    members: Membership,
    /// The first configuration, if this orderer creates the chain.
    genesis: Option<Configuration>,
}

impl<W> Orderer<W> {
    /// Starts with a ledger that ends at `ledger`. `proposer` identifies this orderer's entries;
    /// `genesis` is for the orderer that creates the chain.
    pub fn new(proposer: u64, ledger: Option<Tip>, genesis: Option<Configuration>) -> Self {
        Orderer {
            state: State::default(),
            leader: Leader::new(proposer, Tip::next_number(ledger)),
            ledger_sync: LedgerSync::new(ledger),
            members: Membership::default(),
            genesis,
        }
    }

    /// The replicated state.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// The end of the ledger.
    pub fn ledger(&self) -> Option<Tip> {
        self.ledger_sync.ledger()
    }

    /// Whether the ledger has all blocks that raft has delivered.
    pub fn is_complete(&self) -> bool {
        self.ledger_sync.is_complete()
    }

    /// Returns whether this orderer is the leader, and so accepts submissions now or soon.
    pub fn leads(&self) -> bool {
        self.leader.leads()
    }

    /// Number of proposals so far.
    pub fn counts(&self) -> Counts {
        self.leader.counts()
    }

    /// Applies a committed entry.
    ///
    /// # Errors
    /// If this orderer must stop.
    pub fn apply(
        &mut self,
        index: u64,
        term: u64,
        data: Bytes,
        ticket: Option<Ticket>,
    ) -> Result<(), OrdererError> {
        let chain = |source| OrdererError::Chain { index, source };
        let block = decode_proposal(data).map_err(chain)?;
        let number = block.header.number;
        let ledger_block = LedgerBlock { block, index, term };
        self.state.apply(&ledger_block).map_err(chain)?;
        self.ledger_sync.applied(ledger_block)?;
        self.leader.applied(number, ticket);
        self.hold();
        Ok(())
    }

    /// Raft refused a proposal.
    pub fn refused(&mut self, ticket: Ticket) {
        self.leader.refused(ticket);
    }

    /// Starts leading. Call this once the orderer is elected and has applied everything up to its
    /// election.
    pub fn leading(&mut self, epoch: Epoch) {
        self.leader.lead(epoch, self.state.tip());
        if self.state.tip().is_none()
            && let Some(genesis) = &self.genesis
        {
            let begun = self.leader.configure(genesis, None);
            debug_assert!(begun.is_ok(), "it leads");
        }
    }

    /// Stops leading. Call this when the orderer has lost the leadership.
    pub fn following(&mut self) {
        self.leader.follow();
    }

    /// Captures the replicated state.
    pub fn snapshot(&self) -> Captured {
        self.state.capture()
    }

    /// Restores the replicated state from a snapshot.
    ///
    /// # Errors
    /// If the snapshot is invalid, or the ledger belongs to another chain.
    pub fn restore(&mut self, data: Bytes) -> Result<Membership, OrdererError> {
        let (state, members) = State::restore(data)?;
        self.ledger_sync.restored(state.tip())?;
        self.leader.restored(Tip::next_number(state.tip()));
        self.state = state;
        Ok(members)
    }

    /// Updates raft's membership.
    pub fn members(&mut self, members: Membership) {
        self.members = members;
        self.hold();
    }

    /// Orders nothing while raft's membership differs from the configuration.
    fn hold(&mut self) {
        self.leader.hold(self.step().is_some());
    }

    /// The next step that makes raft's membership match the configuration. For the leader.
    pub fn step(&self) -> Option<Step> {
        self.state.configuration()?.steps(&self.members).into_iter().next()
    }

    /// Accepts an envelope, or returns it with a reason.
    ///
    /// # Errors
    /// See [`Leader::submit`].
    pub fn submit(
        &mut self,
        now: Duration,
        since: Option<Epoch>,
        submission: Submission,
        waiter: W,
    ) -> Result<Epoch, (Submission, W, Refused)> {
        self.leader.submit(now, &self.state, since, submission, waiter)
    }

    /// Orders a change of the orderers, if allowed now. The outer error means that this orderer is
    /// not the leader.
    ///
    /// # Errors
    /// The reason for the refusal.
    pub fn change(&mut self, change: &Change, waiter: W) -> Result<Result<(), ChangeError>, W> {
        if !self.leads() {
            return Err(waiter);
        }
        let next = match self.state.configuration() {
            _ if self.leader.changing() => Err(ChangeError::InProgress),
            None => Err(ChangeError::NoChain),
            Some(configuration) => configuration.changed(change, &self.members),
        };
        match next {
            Err(error) => Ok(Err(error)),
            Ok(next) => match self.leader.configure(&next, Some(waiter)) {
                Err(Some(waiter)) => Err(waiter),
                Err(None) | Ok(()) => Ok(Ok(())),
            },
        }
    }

    /// Reverts the part of the configuration that raft refuses. Does nothing on a follower.
    pub fn take_back(&mut self, step: &Step) {
        let configuration = self.state.configuration();
        let next = configuration.and_then(|now| now.without(step, &self.members));
        if let Some(next) = next.filter(|_| self.leads() && !self.leader.changing()) {
            let ordered = self.leader.configure(&next, None);
            debug_assert!(ordered.is_ok(), "it leads");
        }
    }

    /// Closes the open block if its time is over.
    pub fn tick(&mut self, now: Duration) {
        self.leader.tick(now, &self.state);
    }

    /// Returns the time at which [`tick`](Self::tick) must be called next.
    pub fn deadline(&self) -> Option<Duration> {
        self.leader.deadline()
    }

    /// The next action for the ledger.
    ///
    /// # Errors
    /// If the ledger cannot catch up with the chain.
    pub fn work(&mut self) -> Result<Option<Work>, LedgerSyncError> {
        self.ledger_sync.work()
    }

    /// The ledger is durable up to here.
    pub fn wrote(&mut self, now: Duration, ledger: Tip) {
        self.ledger_sync.wrote(ledger);
        self.leader.durable(ledger.header.number + 1);
        self.tick(now);
    }

    /// Takes headers from a peer.
    ///
    /// # Errors
    /// If they do not lead to the chain.
    pub fn headers(&mut self, headers: &[Header]) -> Result<(), FetchError> {
        self.ledger_sync.headers(headers)
    }

    /// Takes blocks from a peer.
    ///
    /// # Errors
    /// If a block does not match its header.
    pub fn fetched(&mut self, blocks: Vec<LedgerBlock>) -> Result<(), FetchError> {
        self.ledger_sync.fetched(blocks)
    }

    /// Returns the new proposals, in order.
    pub fn take_proposals(&mut self) -> Vec<Proposal> {
        self.leader.take_proposals()
    }

    /// Returns the new answers.
    pub fn take_answers(&mut self) -> Vec<(W, Outcome)> {
        self.leader.take_answers()
    }
}

#[cfg(test)]
mod tests;
