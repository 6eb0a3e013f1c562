//! Decides what a leader proposes, and answers submitters.
//!
//! An envelope is first in the open block, then in a block in flight (proposed, not applied), then
//! in a committed block that is not durable in this orderer's ledger yet. After that, the submitter
//! gets its answer. The same envelope submitted meanwhile gets the same answer. The number of
//! blocks in flight and not durable is limited; beyond it, submitters wait.

use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    time::Duration,
};

use bytes::Bytes;
use skep_raft::{Epoch, Ticket};

use super::{
    chain::{Block, Hash, Kind, Tip},
    consenters::Configuration,
    cutter::{Cutter, HasSize},
    envelope::{Fingerprint, Key, Submission},
    limits::Limits,
    state::{State, encode_proposal},
    window::Lookup,
};

/// The result of a submission.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The envelope is in the chain.
    Ordered {
        /// The number of its block.
        block: u64,
        /// Whether it was submitted before.
        duplicate: bool,
    },
    /// The envelope is not in the chain, and will not be.
    NotOrdered,
    /// Leadership was lost: it may be in the chain, or still get there.
    Unknown,
}

/// Why a submission is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// This orderer is not the leader.
    #[error("this orderer is not the leader")]
    NotLeading,
    /// Retry later: too many blocks are in flight, or the orderers are being changed.
    #[error("too many blocks are in flight, or the orderers are being changed")]
    Wait,
    /// The envelope exceeds the absolute size limit.
    #[error("the envelope has {bytes} bytes; at most {bytes_max} are allowed")]
    TooLarge {
        /// The size of the envelope.
        bytes: usize,
        /// The maximum size of an envelope.
        bytes_max: usize,
    },
    /// Another envelope of the submitter has the same id.
    #[error("another envelope of this submitter has the same id; each needs its own")]
    NameUsed,
}

/// A block to propose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// The epoch of the leadership in which the block was made.
    pub epoch: Epoch,
    /// Identifies the proposal when its outcome is reported.
    pub ticket: Ticket,
    /// The data of the raft log entry: the block, encoded with its proposer and ticket.
    pub data: Bytes,
}

/// Number of proposals, for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The number of proposed blocks of envelopes.
    pub normal: u64,
    /// The number of proposed configuration blocks.
    pub config: u64,
    /// Blocks that raft refused.
    pub failures: u64,
}

#[derive(Debug)]
struct Pending<W> {
    submission: Submission,
    waiters: Vec<(W, bool)>,
}

impl<W> HasSize for Pending<W> {
    fn bytes(&self) -> usize {
        self.submission.bytes.len()
    }
}

#[derive(Debug)]
struct InFlight<W> {
    ticket: Ticket,
    number: u64,
    keys: Vec<Key>,
    waiters: Vec<(W, bool)>,
    /// Whether it changes the configuration.
    changes: bool,
}

/// The state of an envelope that is not in the ledger yet.
#[derive(Clone, Copy, Debug)]
enum EnvelopeState {
    Open,
    Block(u64),
}

/// The leader's state. `W` receives the answer to a submission.
#[derive(Debug)]
pub struct Leader<W> {
    proposer: u64,
    epoch: Option<Epoch>,
    last_ticket: u64,
    /// Number and previous hash of the next block.
    next: (u64, Hash),
    cutter: Cutter<Pending<W>>,
    in_flight: VecDeque<InFlight<W>>,
    uncommitted: HashMap<Key, (EnvelopeState, Fingerprint)>,
    /// Submitters that wait for a committed block to become durable.
    committed: BTreeMap<u64, Vec<(W, bool)>>,
    /// Number of blocks that are durable here.
    durable: u64,
    /// Number of applied blocks.
    applied: u64,
    /// Whether the orderers are being changed.
    held: bool,
    proposals: Vec<Proposal>,
    answers: Vec<(W, Outcome)>,
    counts: Counts,
}

impl<W> Leader<W> {
    /// Starts as a follower. `durable` is the number of blocks in the ledger; `proposer` identifies
    /// this orderer's entries.
    pub fn new(proposer: u64, durable: u64) -> Self {
        Leader {
            proposer,
            epoch: None,
            last_ticket: 0,
            next: (0, Hash::default()),
            cutter: Cutter::default(),
            in_flight: VecDeque::new(),
            uncommitted: HashMap::new(),
            committed: BTreeMap::new(),
            durable,
            applied: 0,
            held: false,
            proposals: Vec::new(),
            answers: Vec::new(),
            counts: Counts::default(),
        }
    }

    /// Starts leading with this epoch. Nothing is in flight, and the next block follows the last
    /// applied one.
    pub fn lead(&mut self, epoch: Epoch, tip: Option<Tip>) {
        // A refusal has ended the earlier epoch, and its submitters have their answers.
        self.drop_open();
        self.epoch = Some(epoch);
        self.next = (Tip::next_number(tip), Tip::next_previous(tip));
    }

    /// Stops leading, and answers all submitters.
    pub fn follow(&mut self) {
        self.epoch = None;
        self.drop_open();
        for block in std::mem::take(&mut self.in_flight) {
            self.answers.extend(block.waiters.into_iter().map(|(w, _)| (w, Outcome::Unknown)));
        }
        self.uncommitted.clear();
    }

    /// Returns whether this orderer is the leader, and so accepts submissions now or soon.
    pub fn leads(&self) -> bool {
        self.epoch.is_some()
    }

    /// Pauses or resumes ordering. While `held`, nothing new is ordered.
    pub fn hold(&mut self, held: bool) {
        self.held = held;
    }

    /// Whether a configuration block is in flight.
    pub fn changing(&self) -> bool {
        self.in_flight.iter().any(|block| block.changes)
    }

    /// Number of proposals so far.
    pub fn counts(&self) -> Counts {
        self.counts
    }

    fn drop_open(&mut self) {
        for pending in self.cutter.cut().into_iter().flatten() {
            self.uncommitted.remove(&pending.submission.key);
            let waiters = pending.waiters.into_iter();
            self.answers.extend(waiters.map(|(waiter, _)| (waiter, Outcome::NotOrdered)));
        }
    }

    fn has_room(&self, limits: &Limits) -> bool {
        let undurable = self.applied.saturating_sub(self.durable);
        self.in_flight.len() as u64 + undurable < limits.in_flight_max as u64
    }

    /// Accepts an envelope and returns the epoch, or returns the envelope with a reason. For
    /// consecutive envelopes, pass the epoch of the first: in another epoch the earlier ones may be
    /// lost, and the later ones must not be ordered without them.
    ///
    /// # Errors
    /// The reason. After [`Refused::Wait`], retry when a block has become durable or a change is
    /// complete.
    pub fn submit(
        &mut self,
        now: Duration,
        state: &State,
        since: Option<Epoch>,
        submission: Submission,
        waiter: W,
    ) -> Result<Epoch, (Submission, W, Refused)> {
        let Some(epoch) = self.epoch.filter(|epoch| since.is_none_or(|since| since == *epoch))
        else {
            return Err((submission, waiter, Refused::NotLeading));
        };
        let Some(configuration) = state.configuration() else {
            return Err((submission, waiter, Refused::Wait));
        };

        let limits = &configuration.limits;
        let (bytes, bytes_max) = (submission.bytes.len(), limits.absolute_bytes);
        if bytes > bytes_max {
            return Err((submission, waiter, Refused::TooLarge { bytes, bytes_max }));
        }

        // A repeated submission shares the outcome of the first one, whether that is still
        // uncommitted or already in a block.
        if let Some((place, fingerprint)) = self.uncommitted.get(&submission.key).copied() {
            if fingerprint != submission.fingerprint() {
                return Err((submission, waiter, Refused::NameUsed));
            }
            self.wait_along(place, &submission.key, waiter);
            return Ok(epoch);
        }
        match state.window().look_up(&submission.key, submission.fingerprint()) {
            Lookup::In(block) => {
                self.answer_when_durable(block, vec![(waiter, true)]);
                return Ok(epoch);
            }
            Lookup::Other(_) => return Err((submission, waiter, Refused::NameUsed)),
            Lookup::No => {}
        }

        if self.held || self.changing() || !self.has_room(limits) {
            return Err((submission, waiter, Refused::Wait));
        }
        self.uncommitted.insert(submission.key, (EnvelopeState::Open, submission.fingerprint()));
        let pending = Pending { submission, waiters: vec![(waiter, false)] };
        for block in self.cutter.push(now, pending, limits) {
            self.propose_envelopes(block);
        }
        Ok(epoch)
    }

    fn wait_along(&mut self, place: EnvelopeState, key: &Key, waiter: W) {
        let waiters = match place {
            EnvelopeState::Open => {
                let mut open = self.cutter.pending_mut().iter_mut();
                open.find(|pending| pending.submission.key == *key).map(|p| &mut p.waiters)
            }
            EnvelopeState::Block(number) => {
                let mut blocks = self.in_flight.iter_mut();
                blocks.find(|block| block.number == number).map(|block| &mut block.waiters)
            }
        };
        waiters.expect("an uncommitted envelope is where it is said to be").push((waiter, true));
    }

    fn answer_when_durable(&mut self, block: u64, waiters: Vec<(W, bool)>) {
        if block < self.durable {
            let ordered = |duplicate| Outcome::Ordered { block, duplicate };
            self.answers.extend(waiters.into_iter().map(|(w, duplicate)| (w, ordered(duplicate))));
        } else {
            self.committed.entry(block).or_default().extend(waiters);
        }
    }

    /// Closes the open block if its time is over and another block may be in flight.
    pub fn tick(&mut self, now: Duration, state: &State) {
        let Some(configuration) = state.configuration() else { return };
        let due = self.cutter.deadline().is_some_and(|deadline| deadline <= now);
        if due
            && self.epoch.is_some()
            && self.has_room(&configuration.limits)
            && let Some(block) = self.cutter.cut()
        {
            self.propose_envelopes(block);
        }
    }

    /// Returns the time at which [`tick`](Self::tick) must be called next.
    pub fn deadline(&self) -> Option<Duration> {
        self.cutter.deadline()
    }

    /// Orders a configuration, after the open block.
    ///
    /// # Errors
    /// Returns the waiter if this orderer is not the leader.
    pub fn configure(
        &mut self,
        configuration: &Configuration,
        waiter: Option<W>,
    ) -> Result<(), Option<W>> {
        if self.epoch.is_none() {
            return Err(waiter);
        }
        if let Some(block) = self.cutter.cut() {
            self.propose_envelopes(block);
        }
        let item = configuration.encode();
        let items = vec![(item.clone(), Hash::of(&item))];
        let waiters = waiter.map(|waiter| (waiter, false)).into_iter().collect();
        self.counts.config += 1;
        self.propose(Kind::Configuration, items, Vec::new(), waiters);
        Ok(())
    }

    fn propose_envelopes(&mut self, block: Vec<Pending<W>>) {
        let (number, _) = self.next;
        let (mut items, mut keys, mut waiters) = (Vec::new(), Vec::new(), Vec::new());
        for pending in block {
            let Submission { bytes, digest, key } = pending.submission;
            if let Some((place, _)) = self.uncommitted.get_mut(&key) {
                *place = EnvelopeState::Block(number);
            }
            items.push((bytes, digest));
            keys.push(key);
            waiters.extend(pending.waiters);
        }
        self.counts.normal += 1;
        self.propose(Kind::Envelopes, items, keys, waiters);
    }

    fn propose(
        &mut self,
        kind: Kind,
        items: Vec<(Bytes, Hash)>,
        keys: Vec<Key>,
        waiters: Vec<(W, bool)>,
    ) {
        let epoch = self.epoch.expect("only a leader closes blocks");
        let (number, previous) = self.next;
        let block = Block::next(number, previous, kind, items);
        self.next = (number + 1, block.header.hash());
        self.last_ticket += 1;
        let ticket = Ticket(self.last_ticket);
        let data = encode_proposal(self.proposer, ticket.0, &block);
        self.proposals.push(Proposal { epoch, ticket, data });
        let changes = kind == Kind::Configuration;
        self.in_flight.push_back(InFlight { ticket, number, keys, waiters, changes });
    }

    /// A block was applied, possibly one of this leader's.
    pub fn applied(&mut self, number: u64, ticket: Option<Ticket>) {
        self.applied = number + 1;
        let ours = self.in_flight.front().is_some_and(|block| Some(block.ticket) == ticket);
        if let Some(block) = ours.then(|| self.in_flight.pop_front()).flatten() {
            for key in &block.keys {
                self.uncommitted.remove(key);
            }
            self.answer_when_durable(number, block.waiters);
        }
    }

    /// The blocks before `durable` are in this orderer's ledger.
    pub fn durable(&mut self, durable: u64) {
        self.durable = durable;
        let later = self.committed.split_off(&durable);
        for (block, waiters) in std::mem::replace(&mut self.committed, later) {
            self.answer_when_durable(block, waiters);
        }
    }

    /// The state was restored from a snapshot with `applied` blocks.
    pub fn restored(&mut self, applied: u64) {
        self.follow();
        self.applied = applied;
    }

    /// Raft refused a block, so no later one of this epoch commits either.
    pub fn refused(&mut self, ticket: Ticket) {
        self.epoch = None;
        let Some(at) = self.in_flight.iter().position(|block| block.ticket == ticket) else {
            return;
        };
        if let Some(block) = self.in_flight.remove(at) {
            self.counts.failures += 1;
            for key in &block.keys {
                self.uncommitted.remove(key);
            }
            let waiters = block.waiters.into_iter();
            self.answers.extend(waiters.map(|(waiter, _)| (waiter, Outcome::NotOrdered)));
        }
        self.drop_open();
    }

    /// Returns the new proposals, in order.
    pub fn take_proposals(&mut self) -> Vec<Proposal> {
        std::mem::take(&mut self.proposals)
    }

    /// Returns the new answers.
    pub fn take_answers(&mut self) -> Vec<(W, Outcome)> {
        std::mem::take(&mut self.answers)
    }
}
