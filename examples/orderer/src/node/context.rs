//! The services that the orderer's node provides to the state machine: access to raft, and
//! notifications for its tasks.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use skep_raft::{NodeHandle, Refusal, SnapshotError, Ticket};
use tokio::sync::{Notify, oneshot, watch};

use crate::{
    core::leader::{Outcome, Proposal},
    machine::OrdererContext,
};

/// Maximum time for which a snapshot waits for the ledger. After that, raft tries again later.
const LEDGER_TIMEOUT: Duration = Duration::from_secs(60);

/// Receives the answer to a submission.
pub type Waiter = oneshot::Sender<Outcome>;

/// Access to raft. Earlier proposals are queued, because this orderer may lead before the handle is
/// set.
enum RaftAccess {
    Before(Vec<Proposal>),
    Raft(NodeHandle),
}

/// The environment of an orderer in its process.
pub struct NodeContext {
    raft: Mutex<RaftAccess>,
    /// Number of blocks in the ledger.
    height: watch::Sender<u64>,
    /// There is work for the ledger.
    pub ledger_work: Notify,
    /// The next deadline has changed.
    pub clock: Notify,
    /// The members of raft and of the chain differ.
    pub membership_changed: Notify,
    /// There is capacity for waiting submissions.
    pub room: Notify,
    /// The reference of all times.
    started: Instant,
}

impl NodeContext {
    /// The context of an orderer whose ledger has this many blocks.
    pub fn new(height: u64) -> NodeContext {
        NodeContext {
            raft: Mutex::new(RaftAccess::Before(Vec::new())),
            height: watch::Sender::new(height),
            ledger_work: Notify::new(),
            clock: Notify::new(),
            membership_changed: Notify::new(),
            room: Notify::new(),
            started: Instant::now(),
        }
    }

    /// The current time, relative to the start.
    pub fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// Converts a relative time.
    pub fn instant(&self, at: Duration) -> tokio::time::Instant {
        (self.started + at).into()
    }

    /// Sets the number of blocks in the ledger.
    pub fn ledger_grew(&self, height: u64) {
        self.height.send_replace(height);
    }

    /// Watches the number of blocks in the ledger.
    pub fn height(&self) -> watch::Receiver<u64> {
        self.height.subscribe()
    }

    /// Sets the raft node. Returns the earlier proposals that it refuses.
    pub fn connect(&self, raft: NodeHandle) -> Vec<Ticket> {
        let mut access = self.raft.lock();
        let before = match &mut *access {
            RaftAccess::Before(before) => std::mem::take(before),
            RaftAccess::Raft(_) => Vec::new(),
        };
        let refused = before.into_iter().filter_map(|proposal| {
            let Proposal { epoch, ticket, data } = proposal;
            raft.propose(epoch, ticket, data).err().map(|_| ticket)
        });
        let refused = refused.collect();
        *access = RaftAccess::Raft(raft);
        refused
    }
}

impl OrdererContext<Waiter> for NodeContext {
    fn propose(&self, proposal: Proposal) -> Result<(), Refusal> {
        match &mut *self.raft.lock() {
            RaftAccess::Before(before) => before.push(proposal),
            RaftAccess::Raft(raft) => {
                raft.propose(proposal.epoch, proposal.ticket, proposal.data)?;
            }
        }
        Ok(())
    }

    fn answer(&self, waiter: Waiter, outcome: Outcome) {
        // The submitter may be gone.
        let _ = waiter.send(outcome);
    }

    fn changed(&self) {
        self.ledger_work.notify_one();
        self.clock.notify_one();
        self.membership_changed.notify_one();
        self.room.notify_waiters();
    }

    fn await_ledger(&self, number: u64) -> Result<(), SnapshotError> {
        let mut height = self.height.subscribe();
        let reached = async {
            // The sender lives as long as this.
            let _ = height.wait_for(|height| *height > number).await;
        };
        let runtime = tokio::runtime::Handle::try_current().map_err(SnapshotError::new)?;
        let waited = runtime.block_on(tokio::time::timeout(LEDGER_TIMEOUT, reached));
        waited.map_err(|_| SnapshotError::new("the ledger is far behind the chain"))
    }
}
