//! The store's interface: reads, transactions, watches, and the calls of the raft group.

use std::{sync::Arc, time::SystemTime};

use bytes::Bytes;
use parking_lot::Mutex;
use rand::{Rng, rngs::StdRng};
use skep_proto::swarmkit::ClusterSnapshot;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::{
    ApplyError, Proposer, Refusal, RestoreError, ResumeError, Selector, StoreSnapshotCapture, Tx,
    UpdateError, View, Watcher,
    view::Committed,
    writer::{PROPOSAL_BYTES_MAX, ProposalOutcome, Waiter, Writer},
};

/// Maximum bytes in flight. Proposals in flight are in memory twice, and a new leader may have to
/// catch up on them.
pub const IN_FLIGHT_BYTES_MAX: usize = 32 << 20;
/// Minimum bytes counted per proposal, which limits their number to 8,192.
pub const IN_FLIGHT_BYTES_EACH_MIN: usize = 4 << 10;
/// Maximum changes per proposal of a batch, as in SwarmKit.
pub const BATCH_CHANGES_MAX: usize = 200;
/// Maximum bytes per proposal of a batch, as in SwarmKit: three quarters of the largest proposal.
pub const BATCH_BYTES_MAX: usize = PROPOSAL_BYTES_MAX / 4 * 3;
/// Maximum bytes of one part of a batch, which always fits after [`BATCH_BYTES_MAX`]. The rest is
/// the entry's overhead.
pub const BATCH_PART_BYTES_MAX: usize = PROPOSAL_BYTES_MAX / 4 - 64;

/// Returns the time of day. Tests provide their own.
pub type Clock = Arc<dyn Fn() -> SystemTime + Send + Sync>;

/// A committed entry of the log.
#[derive(Clone, Debug)]
pub struct LogEntry {
    /// Its index. Indexes increase, but not all belong to the store.
    pub index: u64,
    /// The ticket, if this store proposed the entry.
    pub ticket: Option<u64>,
    /// An InternalRaftRequest, or empty.
    pub data: Bytes,
}

struct Inner {
    committed: Arc<Committed>,
    writer: Mutex<Writer>,
    room: Arc<Semaphore>,
}

/// The replicated objects. Cheap to clone; all clones are the same store.
#[derive(Clone)]
pub struct Store {
    inner: Arc<Inner>,
}

impl Store {
    /// Creates an empty store in the follower role. `clock` provides the objects' timestamps, `rng`
    /// the ids of log entries.
    pub fn new(clock: Clock, rng: impl Rng + Send + 'static) -> Store {
        let committed = Arc::<Committed>::default();
        Store {
            inner: Arc::new(Inner {
                committed: committed.clone(),
                writer: Mutex::new(Writer::new(clock, Box::new(rng), committed)),
                room: Arc::new(Semaphore::new(IN_FLIGHT_BYTES_MAX)),
            }),
        }
    }

    /// Creates an empty store with the system's clock and random source.
    pub fn system() -> Store {
        Store::new(Arc::new(SystemTime::now), rand::make_rng::<StdRng>())
    }

    /// Returns the committed state in O(1). Waits at most for an entry that is being applied, never
    /// for a transaction.
    pub fn view(&self) -> View {
        self.inner.committed.view()
    }

    /// Returns whether this store accepts transactions.
    pub fn leads(&self) -> bool {
        self.inner.writer.lock().leads()
    }

    /// Returns the number of proposals in flight.
    pub fn in_flight(&self) -> usize {
        self.inner.writer.lock().in_flight()
    }

    /// Runs a transaction, on the leader only. Returns the closure's result after its changes are
    /// committed and visible in [`view`](Store::view).
    ///
    /// The closure runs at most once, on the head, so it sees earlier transactions, committed or
    /// not. It must be fast, because all writers wait for it, and must not call the store. Its
    /// result, or its error, is returned only after everything that it may have read is committed.
    /// If that is not going to happen, the error is [`UpdateError::Refused`].
    ///
    /// If the future is dropped before the closure has run, nothing happens. After that, the write
    /// continues.
    pub async fn update<R, E>(
        &self,
        transaction: impl FnOnce(&mut Tx) -> Result<R, E>,
    ) -> Result<R, UpdateError<E>> {
        let permit = self.reserve().await?;
        let (result, outcome) = self.run(permit, transaction)?;
        let outcome = outcome.wait().await;
        match (result, outcome) {
            (Ok(value), ProposalOutcome::Committed) => Ok(value),
            (Err(error), ProposalOutcome::Committed) => Err(UpdateError::Aborted(error)),
            (_, ProposalOutcome::Refused(why)) => Err(UpdateError::Refused(why)),
            (_, ProposalOutcome::Unknown) => Err(UpdateError::Unknown),
        }
    }

    /// Runs the closure for each item, with many items per proposal (up to [`BATCH_CHANGES_MAX`]
    /// changes or [`BATCH_BYTES_MAX`]). Returns a result per item, in order, when all are complete.
    ///
    /// Each item is atomic: if the closure returns an error, its changes are reverted and the other
    /// items continue. The batch as a whole is not atomic, and other transactions may run between
    /// its proposals. An item larger than [`BATCH_PART_BYTES_MAX`] is refused as too large; see
    /// [`batch_of_any_size`](Store::batch_of_any_size). After a refused proposal, the remaining
    /// items are refused without a call. The rules for the closure are those of `update`.
    ///
    /// If the future is dropped, proposals already made continue.
    pub async fn batch<T, R, E>(
        &self,
        items: impl IntoIterator<Item = T>,
        mut each: impl FnMut(&mut Tx, T) -> Result<R, E>,
    ) -> Vec<Result<R, UpdateError<E>>> {
        // Make all proposals first, so that they are in flight together.
        let mut items = items.into_iter().peekable();
        let mut proposals = Vec::new();
        let mut refused = None;
        while items.peek().is_some() {
            if !proposals.is_empty() {
                // Let other tasks run between two proposals.
                tokio::task::yield_now().await;
            }
            let proposed = match self.reserve().await {
                Ok(permit) => self.run_parts(permit, &mut items, &mut each),
                Err(why) => Err(why),
            };
            match proposed {
                Ok(proposal) => proposals.push(proposal),
                Err(why) => {
                    refused = Some(why);
                    break;
                }
            }
        }

        let mut results = Vec::new();
        for (parts, outcome) in proposals {
            let outcome = outcome.wait().await;
            if let ProposalOutcome::Refused(why) = outcome {
                refused = refused.or(Some(why));
            }
            results.extend(parts.into_iter().map(|part| match (part, outcome) {
                (part, ProposalOutcome::Committed) => part,
                (Err(UpdateError::Refused(why)), _) | (_, ProposalOutcome::Refused(why)) => {
                    Err(UpdateError::Refused(why))
                }
                (_, ProposalOutcome::Unknown) => Err(UpdateError::Unknown),
            }));
        }

        if let Some(why) = refused {
            results.extend(items.map(|_| Err(UpdateError::Refused(why))));
        }
        results
    }

    /// Runs a batch like [`batch`](Store::batch), but gives each item that is too large for it its
    /// own proposal, after the others. Use it for objects whose size the caller does not control:
    /// the limit per item of a batch is below that of a proposal.
    pub async fn batch_of_any_size<T, R, E>(
        &self,
        items: &[T],
        mut each: impl FnMut(&mut Tx, &T) -> Result<R, E>,
    ) -> Vec<Result<R, UpdateError<E>>> {
        let mut results = self.batch(items, &mut each).await;
        for (item, result) in items.iter().zip(&mut results) {
            if matches!(result, Err(UpdateError::Refused(Refusal::TooLarge))) {
                *result = self.update(|tx| each(tx, item)).await;
            }
        }
        results
    }

    /// Returns a view, and a watcher for everything after it.
    pub fn watch(&self, selector: Selector) -> (View, Watcher) {
        let mut writer = self.inner.writer.lock();
        (writer.view(), writer.watches.watch(selector))
    }

    /// Waits until the store has a commit after `version`. Cancel-safe.
    pub async fn changed_since(&self, version: u64) {
        let (view, mut watcher) = self.watch(Selector::all());
        if view.version() == version {
            drop(view);
            // A watcher that has lagged has missed a commit too.
            let _ = watcher.next().await;
        }
    }

    /// Returns a watcher for every commit after `version`, if they are still in the history.
    pub fn watch_from(&self, version: u64, selector: Selector) -> Result<Watcher, ResumeError> {
        let mut writer = self.inner.writer.lock();
        let newest = writer.view().version();
        writer.watches.watch_from(version, newest, selector)
    }

    /// Reports that this manager leads in a new epoch and has applied everything up to its
    /// election. Transactions are accepted from now on.
    pub fn lead(&self, epoch: u64, commit_index: u64, proposer: Arc<dyn Proposer>) {
        self.inner.writer.lock().lead(epoch, commit_index, proposer);
    }

    /// Reports that this manager no longer leads. Callers of transactions in flight are told that
    /// the outcome is unknown.
    pub fn follow(&self) {
        let notifications = self.inner.writer.lock().follow();
        notifications.deliver();
    }

    /// Reports that the proposal with this ticket and all later ones of its epoch will not be
    /// committed. Transactions are refused until the next [`lead`](Store::lead). A ticket that is
    /// not in flight is ignored.
    pub fn refused(&self, ticket: u64, why: Refusal) {
        let notifications = self.inner.writer.lock().refused(ticket, why);
        notifications.deliver();
    }

    /// Applies one committed entry; see [`apply_all`](Store::apply_all).
    pub fn apply(&self, index: u64, ticket: Option<u64>, data: &Bytes) -> Result<(), ApplyError> {
        self.apply_all([LogEntry { index, ticket, data: data.clone() }])
    }

    /// Applies committed entries in log order. Many at once are cheaper than single ones. Entries
    /// without data only advance the version.
    ///
    /// For an entry that this store proposed, the changes computed earlier are committed. Any other
    /// entry is decoded and applied, all or nothing. If proposals are in flight at that point, they
    /// were based on a state without that entry. So they are dropped, their callers are told that
    /// the outcome is unknown, and transactions are refused until the next [`lead`](Store::lead).
    ///
    /// An error is final: this replica has diverged and must stop. Entries before the failing one
    /// are applied.
    pub fn apply_all(&self, entries: impl IntoIterator<Item = LogEntry>) -> Result<(), ApplyError> {
        let (notifications, result) = self.inner.writer.lock().apply(entries);
        notifications.deliver();
        result
    }

    /// Captures the committed state in O(1), to be encoded elsewhere.
    pub fn snapshot(&self) -> StoreSnapshotCapture {
        StoreSnapshotCapture::new(self.view())
    }

    /// Replaces all objects by a snapshot whose last log entry has this index. Returns the members
    /// of the raft group in it. Watchers get the differences as one commit. On an error nothing
    /// changes.
    pub fn restore(&self, index: u64, data: &[u8]) -> Result<ClusterSnapshot, RestoreError> {
        let (notifications, membership) = self.inner.writer.lock().restore(index, data)?;
        notifications.deliver();
        Ok(membership)
    }

    /// Waits for capacity for the largest proposal. The unused part is released when the actual
    /// size is known.
    async fn reserve(&self) -> Result<OwnedSemaphorePermit, Refusal> {
        let most = PROPOSAL_BYTES_MAX as u32;
        self.inner.room.clone().acquire_many_owned(most).await.map_err(|_| Refusal::ShuttingDown)
    }

    fn run<R, E>(
        &self,
        permit: OwnedSemaphorePermit,
        transaction: impl FnOnce(&mut Tx) -> Result<R, E>,
    ) -> Result<(Result<R, E>, TxOutcome), Refusal> {
        let mut writer = self.inner.writer.lock();
        let mut tx = writer.begin()?;
        let result = transaction(&mut tx);
        let outcome = if result.is_ok() && tx.changes() > 0 {
            TxOutcome::Proposed(writer.propose(tx, permit, IN_FLIGHT_BYTES_EACH_MIN)?)
        } else {
            writer.abort(tx);
            TxOutcome::Read(writer.settled())
        };
        Ok((result, outcome))
    }

    /// Runs as many items as fit into one proposal.
    #[allow(clippy::type_complexity, reason = "named where it is taken apart, in batch")]
    fn run_parts<T, R, E>(
        &self,
        permit: OwnedSemaphorePermit,
        items: &mut impl Iterator<Item = T>,
        each: &mut impl FnMut(&mut Tx, T) -> Result<R, E>,
    ) -> Result<(Vec<Result<R, UpdateError<E>>>, TxOutcome), Refusal> {
        let mut writer = self.inner.writer.lock();
        let mut tx = writer.begin()?;

        let mut parts = Vec::new();
        while tx.changes() < BATCH_CHANGES_MAX && tx.bytes() < BATCH_BYTES_MAX {
            let Some(item) = items.next() else { break };
            let (changes, bytes) = (tx.changes(), tx.bytes());
            let mut part = each(&mut tx, item).map_err(UpdateError::Aborted);
            if part.is_ok() && tx.bytes() - bytes > BATCH_PART_BYTES_MAX {
                part = Err(UpdateError::Refused(Refusal::TooLarge));
            }
            if part.is_err() {
                tx.roll_back(changes);
            }
            parts.push(part);
        }

        let outcome = match tx.changes() {
            0 => {
                writer.abort(tx);
                TxOutcome::Read(writer.settled())
            }
            _ => match writer.propose(tx, permit, IN_FLIGHT_BYTES_EACH_MIN) {
                Ok(waiter) => TxOutcome::Proposed(waiter),
                Err(why) => TxOutcome::Refused(why),
            },
        };
        Ok((parts, outcome))
    }
}

/// The source of a transaction's outcome.
enum TxOutcome {
    /// The transaction was proposed, and gets the outcome of its proposal.
    Proposed(Waiter),
    /// The transaction wrote nothing. It waits for the uncommitted changes that it may have read,
    /// if any.
    Read(Option<Waiter>),
    /// The transaction was refused at once.
    Refused(Refusal),
}

impl TxOutcome {
    async fn wait(self) -> ProposalOutcome {
        match self {
            // The sender is only dropped with the store; the outcome is then unknown.
            TxOutcome::Proposed(waiter) => waiter.await.unwrap_or(ProposalOutcome::Unknown),
            TxOutcome::Read(None) => ProposalOutcome::Committed,
            TxOutcome::Read(Some(waiter)) => match waiter.await.unwrap_or(ProposalOutcome::Unknown)
            {
                // The transaction wrote nothing, so its own outcome is certain: nothing is
                // committed.
                ProposalOutcome::Unknown => ProposalOutcome::Refused(Refusal::NotLeader),
                outcome => outcome,
            },
            TxOutcome::Refused(why) => ProposalOutcome::Refused(why),
        }
    }
}
