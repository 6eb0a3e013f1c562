//! The proposal queue between proposers and the node's task: bounded, ordered, and closed at once
//! when an epoch ends.
//!
//! The lock guarantees that after a refused proposal all later ones are refused too: a proposal is
//! either queued under the current epoch, or its proposer was told that it is refused.

use std::collections::VecDeque;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::{Epoch, Refusal, Ticket, config::PROPOSAL_BYTES_MAX};

/// Maximum queued proposals. The task drains the whole queue for each batch, so this bounds what
/// arrives between two. A few hundred writers produce far fewer.
const WAITING_MAX: usize = 8192;

/// Maximum total bytes of the queued proposals: a few rounds of large entries.
const WAITING_BYTES_MAX: usize = 16 * 1024 * 1024;

/// One proposal.
#[derive(Debug)]
pub struct Proposal {
    pub ticket: Ticket,
    pub data: Bytes,
}

/// The state of the queue.
#[derive(Clone, Copy, Debug)]
enum EpochGate {
    Open(Epoch),
    /// The epoch ended with a refusal to the proposer. The task has not opened the next one yet.
    Broken,
    Closed(Refusal),
}

/// The queue of proposals that the node's task has not taken yet.
#[derive(Debug)]
pub struct Proposals {
    inner: Mutex<Inner>,
}

#[derive(Debug)]
struct Inner {
    gate: EpochGate,
    waiting: VecDeque<Proposal>,
    bytes: usize,
}

/// The proposals that were removed from the queue.
pub struct Drained {
    pub proposals: VecDeque<Proposal>,
    /// A later proposal was refused, so the epoch has ended.
    pub broken: bool,
}

impl Proposals {
    pub fn new() -> Self {
        let gate = EpochGate::Closed(Refusal::NotLeader);
        Proposals { inner: Mutex::new(Inner { gate, waiting: VecDeque::new(), bytes: 0 }) }
    }

    /// Queues a proposal. If it is too large or the queue is full, refuses it and ends the epoch.
    pub fn push(&self, epoch: Epoch, proposal: Proposal) -> Result<(), Refusal> {
        let mut inner = self.inner.lock();
        match inner.gate {
            EpochGate::Open(open) if open == epoch => {}
            EpochGate::Open(_) | EpochGate::Broken => return Err(Refusal::StaleEpoch),
            EpochGate::Closed(why) => return Err(why),
        }
        let size = proposal.data.len();
        let refusal = if size > PROPOSAL_BYTES_MAX {
            Refusal::TooLarge { bytes: size, bytes_max: PROPOSAL_BYTES_MAX }
        } else if inner.waiting.len() >= WAITING_MAX || inner.bytes + size > WAITING_BYTES_MAX {
            Refusal::Busy
        } else {
            inner.bytes += size;
            inner.waiting.push_back(proposal);
            return Ok(());
        };
        inner.gate = EpochGate::Broken;
        Err(refusal)
    }

    /// Removes and returns all queued proposals.
    pub fn drain(&self) -> Drained {
        let mut inner = self.inner.lock();
        inner.bytes = 0;
        Drained {
            proposals: std::mem::take(&mut inner.waiting),
            broken: matches!(inner.gate, EpochGate::Broken),
        }
    }

    /// Opens an epoch. The queue is empty at that point.
    pub fn open(&self, epoch: Epoch) {
        self.inner.lock().gate = EpochGate::Open(epoch);
    }

    /// Closes the queue and returns the queued proposals, which must be refused.
    pub fn close(&self, why: Refusal) -> VecDeque<Proposal> {
        let mut inner = self.inner.lock();
        inner.gate = EpochGate::Closed(why);
        inner.bytes = 0;
        std::mem::take(&mut inner.waiting)
    }
}
