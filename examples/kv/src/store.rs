//! The store on a member: the current state for readers, pending writes, and watchers.
//!
//! A write is proposed at once, regardless of others in flight, and answered when its entry has
//! been applied here. So the writes of many clients share an append and a sync.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use skep_raft::{Epoch, Refusal, Ticket};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use crate::{
    command::Outcome,
    state::{Item, State},
    watch::{Watch, Watchers},
};

/// Maximum KiB of writes in flight; each write counts for one more than its size. Room for 4096
/// small writes, or a few large ones. Well below the raft node's limit, so that the node never
/// refuses one as busy, which would refuse all later ones too.
const ROOM_KIB: usize = 4096;

/// Why a write failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// The write was not executed.
    #[error("the write was refused: {0}")]
    Refused(Refusal),
    /// Leadership was lost; the outcome is unknown.
    #[error("leadership was lost; the write may or may not have happened")]
    Unknown,
}

/// Proposes an entry.
pub type Propose = dyn Fn(Epoch, Ticket, Bytes) -> Result<(), Refusal> + Send + Sync;

/// A write that waits for its entry to be applied.
struct Waiting {
    answer: oneshot::Sender<Result<Outcome, WriteError>>,
    /// Released with the entry, even if no one waits for the answer any more.
    _room: Option<OwnedSemaphorePermit>,
}

#[derive(Default)]
struct Writes {
    /// The epoch of this member's leadership. `None` unless it leads and accepts writes.
    epoch: Option<Epoch>,
    last_ticket: u64,
    waiting: BTreeMap<Ticket, Waiting>,
}

struct Shared {
    state: RwLock<State>,
    writes: Mutex<Writes>,
    watchers: Watchers,
    room: Arc<Semaphore>,
    propose: OnceLock<Box<Propose>>,
}

/// The store. All clones share it.
#[derive(Clone)]
pub struct Store {
    shared: Arc<Shared>,
}

impl Default for Store {
    fn default() -> Store {
        let shared = Shared {
            state: RwLock::default(),
            writes: Mutex::default(),
            watchers: Watchers::default(),
            room: Arc::new(Semaphore::new(ROOM_KIB)),
            propose: OnceLock::new(),
        };
        Store { shared: Arc::new(shared) }
    }
}

impl Store {
    /// Sets the function that proposes entries. Only the first call has an effect, and it must come
    /// before this member leads.
    pub fn connect(
        &self,
        propose: impl Fn(Epoch, Ticket, Bytes) -> Result<(), Refusal> + Send + Sync + 'static,
    ) {
        let _ = self.shared.propose.set(Box::new(propose));
    }

    /// Whether this member accepts writes.
    pub fn leads(&self) -> bool {
        self.shared.writes.lock().epoch.is_some()
    }

    /// The value on this member. After a read barrier it is up to date.
    pub fn get(&self, key: &[u8]) -> Option<Item> {
        self.shared.state.read().items.get(key).cloned()
    }

    /// The current state, in O(1).
    pub fn state(&self) -> State {
        self.shared.state.read().clone()
    }

    /// Starts a watch; `None` if there are too many.
    pub fn watch(&self, prefix: Bytes) -> Option<Watch> {
        // The lock prevents changes until the watcher is registered.
        let state = self.shared.state.read();
        self.shared.watchers.begin(prefix, &state)
    }

    /// Number of watchers.
    pub fn watchers(&self) -> usize {
        self.shared.watchers.len()
    }

    /// Ends all watches, because this member is stopping.
    pub fn end_watches(&self) {
        self.shared.watchers.end();
    }

    /// Writes on the leader. Waits while too many writes are in flight. If the future is dropped
    /// after that, the write may still be executed.
    pub async fn write(&self, command: Bytes) -> Result<Outcome, WriteError> {
        let need = (1 + command.len() / 1024).min(ROOM_KIB);
        // The semaphore has far fewer permits than the type allows, and is never closed.
        let need = u32::try_from(need).unwrap_or(u32::MAX);
        let room = self.shared.room.clone().acquire_many_owned(need).await.ok();
        let answer = self.begin(command, room).map_err(WriteError::Refused)?;
        answer.await.unwrap_or(Err(WriteError::Unknown))
    }

    /// Proposes a command immediately, without a limit on writes in flight.
    pub fn propose(
        &self,
        command: Bytes,
    ) -> Result<oneshot::Receiver<Result<Outcome, WriteError>>, Refusal> {
        self.begin(command, None)
    }

    fn begin(
        &self,
        command: Bytes,
        room: Option<OwnedSemaphorePermit>,
    ) -> Result<oneshot::Receiver<Result<Outcome, WriteError>>, Refusal> {
        let propose = self.shared.propose.get().ok_or(Refusal::NotLeader)?;
        let (answer, answered) = oneshot::channel();
        let mut writes = self.shared.writes.lock();
        let epoch = writes.epoch.ok_or(Refusal::NotLeader)?;
        writes.last_ticket += 1;
        let ticket = Ticket(writes.last_ticket);
        // Register the ticket first: the entry must not be applied before, and tickets must be in
        // log order.
        writes.waiting.insert(ticket, Waiting { answer, _room: room });
        if let Err(refusal) = propose(epoch, ticket, command) {
            writes.waiting.remove(&ticket);
            // The epoch has ended. A new one follows if this member still leads.
            writes.epoch = None;
            return Err(refusal);
        }
        Ok(answered)
    }

    /// Changes the state, notifies watchers, and answers pending writes. For the state machine
    /// only.
    pub(crate) fn apply<E>(
        &self,
        change: impl FnOnce(
            &mut State,
            &mut Vec<(Ticket, Outcome)>,
            &mut Vec<crate::state::Change>,
        ) -> Result<(), E>,
    ) -> Result<(), E> {
        let (mut outcomes, mut changes) = (Vec::new(), Vec::new());
        let mut state = self.shared.state.write();
        let changed = change(&mut state, &mut outcomes, &mut changes);
        // Under the lock, so that a new watch sees a change either in its state or in its queue.
        self.shared.watchers.notify(&changes);
        drop(state);
        changed?;
        if outcomes.is_empty() {
            return Ok(());
        }
        let answers: Vec<_> = {
            let mut writes = self.shared.writes.lock();
            let waiting = |(ticket, outcome)| Some((writes.waiting.remove(&ticket)?, outcome));
            outcomes.into_iter().filter_map(waiting).collect()
        };
        for (waiting, outcome) in answers {
            // The requester may be gone.
            let _ = waiting.answer.send(Ok(outcome));
        }
        Ok(())
    }

    pub(crate) fn replace(&self, next: State) {
        let mut state = self.shared.state.write();
        *state = next;
        self.shared.watchers.restart();
    }

    pub(crate) fn refused(&self, ticket: Ticket, why: Refusal) {
        let waiting = self.shared.writes.lock().waiting.remove(&ticket);
        if let Some(waiting) = waiting {
            let _ = waiting.answer.send(Err(WriteError::Refused(why)));
        }
    }

    pub(crate) fn lead(&self, epoch: Epoch) {
        self.shared.writes.lock().epoch = Some(epoch);
    }

    pub(crate) fn follow(&self) {
        let waiting = {
            let mut writes = self.shared.writes.lock();
            writes.epoch = None;
            std::mem::take(&mut writes.waiting)
        };
        for waiting in waiting.into_values() {
            let _ = waiting.answer.send(Err(WriteError::Unknown));
        }
    }
}
