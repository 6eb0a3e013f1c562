//! Connects raft to the orderer: passes the calls of the raft node to it, and sends its proposals
//! and answers.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use skep_raft::{
    ApplyError, Committed, Epoch, Membership, Refusal, RestoreError, SnapshotError, SnapshotWriter,
    StateMachine, Ticket,
};

use crate::core::{
    chain::Tip,
    envelope::Submission,
    leader::{Outcome, Proposal, Refused},
    ledger_sync::{LedgerSyncError, Work},
    orderer::Orderer,
};

/// The services that an orderer needs from its environment, which is a process or a simulation.
/// Only [`await_ledger`](Self::await_ledger) blocks.
pub trait OrdererContext<W>: Send + Sync + 'static {
    /// Proposes an entry, as [`skep_raft::NodeHandle::propose`].
    ///
    /// # Errors
    /// As there.
    fn propose(&self, proposal: Proposal) -> Result<(), Refusal>;

    /// Answers a submitter.
    fn answer(&self, waiter: W, outcome: Outcome);

    /// Notifies the tasks: there may be work for the ledger, another deadline, or capacity for
    /// submitters.
    fn changed(&self);

    /// Waits until this block is durable in the ledger. Blocks the thread.
    ///
    /// # Errors
    /// It took too long.
    fn await_ledger(&self, number: u64) -> Result<(), SnapshotError>;
}

/// An orderer, shared by the raft node, submitters, the clock and the ledger. The lock is held only
/// briefly.
pub struct Shared<W, S> {
    orderer: Mutex<Orderer<W>>,
    /// Number of blocks included in the newest snapshot.
    snapshot: AtomicU64,
    /// The services that the orderer needs from its environment, a process or a simulation.
    pub context: S,
}

impl<W, S: OrdererContext<W>> Shared<W, S> {
    /// Combines an orderer with its environment.
    pub fn new(orderer: Orderer<W>, context: S) -> Arc<Self> {
        Arc::new(Shared { orderer: Mutex::new(orderer), snapshot: AtomicU64::new(0), context })
    }

    /// Reads from the orderer.
    pub fn read<R>(&self, read: impl FnOnce(&Orderer<W>) -> R) -> R {
        read(&self.orderer.lock())
    }

    /// The next action for the ledger.
    ///
    /// # Errors
    /// See [`Orderer::work`].
    pub fn work(&self) -> Result<Option<Work>, LedgerSyncError> {
        self.orderer.lock().work()
    }

    /// The last block in the newest snapshot.
    pub fn snapshot_block(&self) -> Option<u64> {
        self.snapshot.load(Ordering::Relaxed).checked_sub(1)
    }

    /// Submits an envelope. This only sends proposals, without answers or notifications.
    ///
    /// # Errors
    /// See [`Orderer::submit`].
    pub fn submit(
        &self,
        now: Duration,
        since: Option<Epoch>,
        submission: Submission,
        waiter: W,
    ) -> Result<Epoch, (Submission, W, Refused)> {
        let mut orderer = self.orderer.lock();
        let deadline = orderer.deadline();
        let outcome = orderer.submit(now, since, submission, waiter);
        let proposals = orderer.take_proposals();
        let changed = !proposals.is_empty() || orderer.deadline() != deadline;
        self.propose(&mut orderer, proposals);
        let answers = orderer.take_answers();
        drop(orderer);
        self.settle(answers, changed);
        outcome
    }

    /// Called with the lock held, because proposals must reach raft in order.
    fn propose(&self, orderer: &mut Orderer<W>, proposals: Vec<Proposal>) {
        for proposal in proposals {
            let ticket = proposal.ticket;
            if self.context.propose(proposal).is_err() {
                orderer.refused(ticket);
            }
        }
    }

    fn settle(&self, answers: Vec<(W, Outcome)>, changed: bool) {
        for (waiter, outcome) in answers {
            self.context.answer(waiter, outcome);
        }
        if changed {
            self.context.changed();
        }
    }

    fn snapshotted(&self, tip: Option<Tip>) {
        self.snapshot.store(Tip::next_number(tip), Ordering::Relaxed);
    }

    /// Changes the orderer, then sends its proposals, answers and notifications.
    pub fn update<R>(&self, update: impl FnOnce(&mut Orderer<W>) -> R) -> R {
        let mut orderer = self.orderer.lock();
        let outcome = update(&mut orderer);
        let proposals = orderer.take_proposals();
        self.propose(&mut orderer, proposals);
        let answers = orderer.take_answers();
        drop(orderer);
        self.settle(answers, true);
        outcome
    }
}

/// The orderer as raft's state machine.
pub struct Machine<W, S>(pub Arc<Shared<W, S>>);

impl<W: Send + 'static, S: OrdererContext<W>> StateMachine for Machine<W, S> {
    fn apply(&mut self, entries: Vec<Committed>) -> Result<(), ApplyError> {
        let applied = self.0.update(|orderer| {
            entries.into_iter().try_for_each(|entry| {
                orderer.apply(entry.index, entry.term, entry.data, entry.ticket)
            })
        });
        applied.map_err(ApplyError::new)
    }

    fn refused(&mut self, ticket: Ticket, _why: Refusal) {
        self.0.update(|orderer| orderer.refused(ticket));
    }

    fn leading(&mut self, epoch: Epoch, _commit_index: u64) {
        self.0.update(|orderer| orderer.leading(epoch));
    }

    fn following(&mut self) {
        self.0.update(Orderer::following);
    }

    fn snapshot(&self) -> SnapshotWriter {
        let captured = self.0.read(Orderer::snapshot);
        let shared = self.0.clone();
        Box::new(move |membership| {
            // Raft may drop these entries, so the ledger must have the blocks.
            if let Some(tip) = captured.tip() {
                shared.context.await_ledger(tip.header.number)?;
            }
            let snapshot = captured.encode(membership);
            shared.snapshotted(captured.tip());
            Ok(snapshot.into())
        })
    }

    fn restore(&mut self, _index: u64, data: Bytes) -> Result<Membership, RestoreError> {
        let restored = self.0.update(|orderer| orderer.restore(data)).map_err(RestoreError::new)?;
        self.0.snapshotted(self.0.read(|orderer| orderer.state().tip()));
        Ok(restored)
    }
}
