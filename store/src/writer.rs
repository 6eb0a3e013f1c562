//! The committed state and, on a leader, the head with the proposed transactions. Their locks are
//! never held across an await.
//!
//! Each state has its own tables, which are modified in place. When a transaction is committed, its
//! changes are repeated on the committed tables by inserting the same objects. That is cheaper than
//! keeping a version of the tables per transaction in flight, because every next one would have to
//! copy what it touches.

use std::{collections::VecDeque, mem, sync::Arc};

use bytes::Bytes;
use prost_types::Timestamp;
use rand::Rng;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::{
    ApplyError, Clock, Commit, EntryError, Event, LogEntry, Proposer, Refusal, RestoreError,
    Tables, Tx, View, entry, packed, snapshot, view::Committed, watch::Watches,
};

/// Maximum bytes of a proposal: 1.5 MiB, as in SwarmKit. Peers reject larger ones.
pub const PROPOSAL_BYTES_MAX: usize = 3 << 19;
/// Set in all request ids. SwarmKit's ids will stay below it for a long time, and 63 random bits do
/// not collide.
const REQUEST_ID_HIGH_BIT: u64 = 1 << 63;

/// The outcome of a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProposalOutcome {
    Committed,
    Refused(Refusal),
    Unknown,
}

pub(crate) type Waiter = oneshot::Receiver<ProposalOutcome>;

/// Results to send, and memory to free, after the lock is released.
#[derive(Default)]
#[must_use]
pub(crate) struct Notifications(Vec<(Pending, ProposalOutcome)>);

impl Notifications {
    pub(crate) fn deliver(self) {
        for (pending, outcome) in self.0 {
            for waiter in pending.waiters {
                // Sending fails only if the caller has dropped its future.
                let _ = waiter.send(outcome);
            }
        }
    }
}

/// A proposed transaction and its changes.
struct Pending {
    epoch: u64,
    ticket: u64,
    version: u64,
    /// The encoded entry, as it is in the log.
    entry: Bytes,
    /// Size of the entry before packing.
    bytes: usize,
    events: Vec<Event>,
    waiters: Vec<oneshot::Sender<ProposalOutcome>>,
    /// The reserved capacity. Released with the transaction, even if the caller is gone.
    _permit: OwnedSemaphorePermit,
}

struct Leadership {
    epoch: u64,
    commit_index: u64,
    proposer: Arc<dyn Proposer>,
}

pub(crate) struct Writer {
    clock: Clock,
    rng: Box<dyn Rng + Send>,
    committed: Arc<Committed>,
    leading: Option<Leadership>,
    /// Ordered by ticket. Each builds on the one before, the first one on `committed`.
    pending: VecDeque<Pending>,
    /// The committed state plus all pending transactions. `None` while a transaction uses it, and
    /// before the first one.
    head: Option<Tables>,
    /// The lineage of the head; see [`Tx::lineage`].
    lineage: u64,
    next_ticket: u64,
    packing_buffer: Vec<u8>,
    pub(crate) watches: Watches,
}

impl Writer {
    pub(crate) fn new(clock: Clock, rng: Box<dyn Rng + Send>, committed: Arc<Committed>) -> Writer {
        Writer {
            clock,
            rng,
            committed,
            leading: None,
            pending: VecDeque::new(),
            head: None,
            lineage: 0,
            next_ticket: 1,
            packing_buffer: Vec::new(),
            watches: Watches::new(),
        }
    }

    pub(crate) fn view(&self) -> View {
        self.committed.view()
    }

    pub(crate) fn leads(&self) -> bool {
        self.leading.is_some()
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.pending.len()
    }

    /// Starts a transaction on the head. Return it with [`propose`](Writer::propose) or
    /// [`abort`](Writer::abort); if it is lost instead, the next one rebuilds the head.
    ///
    /// Its version is at least the commit index, and greater than that of every earlier transaction
    /// in flight, so that no two of them give an object the same version.
    pub(crate) fn begin(&mut self) -> Result<Tx, Refusal> {
        let leading = self.leading.as_ref().ok_or(Refusal::NotLeader)?;
        let commit_index = leading.commit_index.max(self.committed.version());
        let last = self.pending.back();
        let version = last.map_or(commit_index, |p| commit_index.max(p.version + 1));
        let tables = self.head.take().unwrap_or_else(|| {
            let mut tables = self.committed.tables();
            self.pending.iter().for_each(|pending| entry::redo(&mut tables, &pending.events));
            self.lineage += 1;
            tables
        });
        Ok(Tx::new(tables, version, self.lineage, Timestamp::from((self.clock)())))
    }

    /// Reverts the transaction.
    pub(crate) fn abort(&mut self, tx: Tx) {
        let (tables, lineage) = tx.abort();
        (self.head, self.lineage) = (Some(tables), lineage);
    }

    /// Proposes the transaction's changes and advances the head. Reverts them if the proposal is
    /// refused.
    pub(crate) fn propose(
        &mut self,
        tx: Tx,
        mut permit: OwnedSemaphorePermit,
        room: usize,
    ) -> Result<Waiter, Refusal> {
        let version = tx.version();
        self.lineage = tx.lineage();
        let (mut tables, events, entry) = tx.finish(self.rng.next_u64() | REQUEST_ID_HIGH_BIT);
        let bytes = entry.len();

        let (epoch, entry) = match self.propose_entry(entry, &tables) {
            Ok(epoch) => epoch,
            Err(why) => {
                entry::undo(&mut tables, events);
                self.head = Some(tables);
                self.lineage += 1;
                return Err(why);
            }
        };
        self.head = Some(tables);

        let ticket = self.next_ticket;
        self.next_ticket += 1;

        // Release the reserved capacity beyond the entry's size, but keep at least `room`.
        drop(permit.split(permit.num_permits().saturating_sub(bytes.max(room))));
        let (sender, waiter) = oneshot::channel();
        self.pending.push_back(Pending {
            epoch,
            ticket,
            version,
            entry,
            bytes,
            events,
            waiters: vec![sender],
            _permit: permit,
        });
        Ok(waiter)
    }

    /// Proposes an entry under the next ticket. Returns the epoch and the entry as it will be in
    /// the log. `tables` is the state after the entry, so an entry that switches packing on or off
    /// is already subject to the new setting.
    fn propose_entry(&mut self, entry: Bytes, tables: &Tables) -> Result<(u64, Bytes), Refusal> {
        let leading = self.leading.as_ref().ok_or(Refusal::NotLeader)?;
        if entry.len() > PROPOSAL_BYTES_MAX {
            return Err(Refusal::TooLarge);
        }
        let entry = if packed::is_large(&entry) && leading.proposer.packs(tables) {
            packed::pack(entry, &mut self.packing_buffer)
        } else {
            entry
        };
        leading.proposer.propose(leading.epoch, self.next_ticket, entry.clone())?;
        Ok((leading.epoch, entry))
    }

    /// Returns a waiter that resolves when everything in the current head is committed, or `None`
    /// if it already is.
    pub(crate) fn settled(&mut self) -> Option<Waiter> {
        let last = self.pending.back_mut()?;
        let (sender, waiter) = oneshot::channel();
        last.waiters.push(sender);
        Some(waiter)
    }

    pub(crate) fn lead(&mut self, epoch: u64, commit_index: u64, proposer: Arc<dyn Proposer>) {
        self.leading = Some(Leadership { epoch, commit_index, proposer });
    }

    /// Drops the head. The outcome of transactions in flight is unknown.
    pub(crate) fn follow(&mut self) -> Notifications {
        self.leading = None;
        self.head = None;
        Notifications(
            mem::take(&mut self.pending)
                .into_iter()
                .map(|p| (p, ProposalOutcome::Unknown))
                .collect(),
        )
    }

    /// Drops a refused transaction and all that build on it. Nothing more is proposed in this
    /// epoch.
    pub(crate) fn refused(&mut self, ticket: u64, why: Refusal) -> Notifications {
        let Some(first) = self.pending.iter().position(|p| p.ticket == ticket) else {
            return Notifications::default();
        };
        self.leading = None;
        self.head = None;
        let dropped = self.pending.split_off(first);
        let epoch = dropped.front().map(|p| p.epoch);
        let outcome = |p: &Pending| {
            if Some(p.epoch) == epoch {
                ProposalOutcome::Refused(why)
            } else {
                // The proposer's guarantee covers only the refused one's epoch.
                ProposalOutcome::Unknown
            }
        };
        Notifications(
            dropped
                .into_iter()
                .map(|p| {
                    let outcome = outcome(&p);
                    (p, outcome)
                })
                .collect(),
        )
    }

    /// Applies committed entries in order, and notifies watchers after all are applied. Entries
    /// before a failing one are applied.
    pub(crate) fn apply(
        &mut self,
        entries: impl IntoIterator<Item = LogEntry>,
    ) -> (Notifications, Result<(), ApplyError>) {
        let mut applied = self.committed.version();
        let mut commits = Vec::new();
        let mut notifications = Notifications::default();
        let mut result = Ok(());
        for LogEntry { index, ticket, data } in entries {
            if index <= applied {
                result = Err(ApplyError::OutOfOrder { index, applied });
                break;
            }
            match self.apply_one(index, ticket, &data, &mut notifications) {
                Ok((events, 0)) => debug_assert!(events.is_empty()),
                Ok((events, bytes)) => commits.push((Commit { version: index, events }, bytes)),
                Err(source) => {
                    result = Err(ApplyError::Entry { index, source });
                    break;
                }
            }
            applied = index;
        }
        for (commit, bytes) in commits {
            self.watches.publish(commit, bytes);
        }
        (notifications, result)
    }

    /// Applies one committed entry. Returns its changes, and its unpacked size.
    fn apply_one(
        &mut self,
        index: u64,
        ticket: Option<u64>,
        data: &Bytes,
        notifications: &mut Notifications,
    ) -> Result<(Vec<Event>, usize), EntryError> {
        if data.is_empty() {
            return self.committed.advance(index, |_| Ok((Vec::new(), 0)));
        }

        // Entry ids are random, so equal bytes are this same proposal, whatever its ticket says.
        let is_next = self.pending.front().is_some_and(|first| first.entry == data);
        if is_next && let Some(mut first) = self.pending.pop_front() {
            let (events, bytes) = (mem::take(&mut first.events), first.bytes);
            notifications.0.push((first, ProposalOutcome::Committed));
            return self.committed.advance(index, |tables| {
                entry::redo(tables, &events);
                Ok((events, bytes))
            });
        }

        if let Some(first) = self.pending.front() {
            tracing::warn!(
                index,
                ticket,
                in_flight = self.pending.len(),
                expected = first.ticket,
                "another manager's write was committed first: dropping pending transactions",
            );
            notifications.0.append(&mut self.follow().0);
        }

        // The head does not include this entry.
        self.head = None;
        let entry = packed::unpack(data)?;
        let events = self.committed.advance(index, |tables| entry::apply(tables, &entry))?;
        Ok((events, entry.len()))
    }

    pub(crate) fn restore(
        &mut self,
        index: u64,
        data: &[u8],
    ) -> Result<(Notifications, skep_proto::swarmkit::ClusterSnapshot), RestoreError> {
        let restored = snapshot::restore(&self.committed.view(), data)?;
        let notifications = self.follow();
        let replaced: Result<(), RestoreError> = self.committed.advance(index, |tables| {
            *tables = restored.tables;
            Ok(())
        });
        replaced?;
        self.watches.publish_leap(Commit { version: index, events: restored.events });
        Ok((notifications, restored.membership))
    }
}
