//! Linearizable reads: one query to the leader for all waiting reads, then the wait until its index
//! is applied.
//!
//! A read may only use the answer to a query that was sent after the read was requested, so reads
//! that arrive during a query wait for the next one. If no answer comes, another query is sent, and
//! the first one stays open because its answer may only be slow. An answer serves the reads of its
//! own query and of all earlier ones.

use std::collections::{BTreeMap, VecDeque};

use raft::eraftpb::{Entry, MessageType};

use super::{Answer, Core, Event, RequestId};
use crate::ReadError;

/// Maximum waiting reads; far more than any load produces.
const WAITING_MAX: usize = 65_536;

/// Ticks until an unanswered query is followed by another one. Queries are lost when the leader
/// changes, or before the leader has committed an entry of its term.
const RETRY_TICKS: u64 = 2;

/// Timeout of a read in election timeouts while no leader is known: the group has probably lost its
/// quorum.
const TIMEOUT_ELECTIONS: u64 = 2;

/// Timeout of a read in election timeouts while a leader is known. An answer takes two round trips
/// of up to an election timeout each, plus the wait for the next query.
const TIMEOUT_WITH_LEADER_ELECTIONS: u64 = 4;

#[derive(Clone, Copy, Debug)]
struct Read {
    request: RequestId,
    since_tick: u64,
}

#[derive(Debug)]
struct IndexQuery {
    id: u64,
    sent_tick: u64,
    reads: Vec<Read>,
}

/// The pending read barriers, in each of their stages.
#[derive(Debug)]
pub struct Reads {
    waiting: Vec<Read>,
    /// Unanswered queries, in order. They are [`RETRY_TICKS`] apart and dropped with their last
    /// read, so there are few.
    queries: VecDeque<IndexQuery>,
    /// Confirmed reads, by the index that must be applied first.
    confirmed: BTreeMap<u64, Vec<Read>>,
    next_id: u64,
}

impl Reads {
    /// Creates the empty state. `first_id` must be random, so that an answer to a query from before
    /// a restart is not mistaken for a current one.
    pub fn new(first_id: u64) -> Self {
        Reads {
            waiting: Vec::new(),
            queries: VecDeque::new(),
            confirmed: BTreeMap::new(),
            next_id: first_id,
        }
    }
}

impl Core {
    /// Requests a read barrier.
    pub fn read(&mut self, request: RequestId) {
        if self.reads.waiting.len() >= WAITING_MAX {
            self.out.events.push(Event::Answer(request, Answer::Read(Err(ReadError::Busy))));
            return;
        }
        self.reads.waiting.push(Read { request, since_tick: self.ticks });
    }

    pub(super) fn begin_read(&mut self) {
        if self.reads.queries.is_empty() && !self.reads.waiting.is_empty() {
            self.send_query();
        }
    }

    /// Sends a query for all waiting reads.
    fn send_query(&mut self) {
        let reads = std::mem::take(&mut self.reads.waiting);
        let id = self.reads.next_id;
        self.reads.next_id = id.wrapping_add(1);
        self.reads.queries.push_back(IndexQuery { id, sent_tick: self.ticks, reads });
        let entry = Entry { data: self.query_context(id).into(), ..Entry::default() };
        let mut message = Core::message(MessageType::MsgReadIndex);
        message.set_entries(vec![entry].into());
        // Sent without this member's id: raft answers such a request directly, and adds the id when
        // it forwards one.
        if let Err(error) = self.raw.raft.step(message) {
            tracing::debug!("raft did not take a read: {error}");
        }
        self.override_election_timeout();
    }

    /// Returns the context that identifies a query. It includes this member's id, so no other
    /// member uses the same one.
    fn query_context(&self, id: u64) -> Vec<u8> {
        [self.own.0.to_be_bytes(), id.to_be_bytes()].concat()
    }

    pub(super) fn read_confirmed(&mut self, id: &[u8], index: u64) {
        let sent = |query: &IndexQuery| self.query_context(query.id) == id;
        let Some(place) = self.reads.queries.iter().position(sent) else { return };
        let answered = self.reads.queries.drain(..=place).flat_map(|query| query.reads);
        self.reads.confirmed.entry(index).or_default().extend(answered);
        self.reads_applied(self.raw.raft.raft_log.applied);
    }

    pub(super) fn reads_applied(&mut self, applied: u64) {
        while let Some(first) = self.reads.confirmed.first_entry() {
            if *first.key() > applied {
                return;
            }
            for read in first.remove() {
                let answer = Answer::Read(Ok(applied));
                self.out.events.push(Event::Answer(read.request, answer));
            }
        }
    }

    pub(super) fn tick_reads(&mut self) {
        let led = self.raw.raft.leader_id != raft::INVALID_ID;
        let elections = if led { TIMEOUT_WITH_LEADER_ELECTIONS } else { TIMEOUT_ELECTIONS };
        let timeout = elections * u64::from(self.config.timing.election_ticks);

        let now = self.ticks;
        let mut expired = Vec::new();
        let mut keep = |read: &Read| {
            let fresh = now - read.since_tick <= timeout;
            if !fresh {
                expired.push(read.request);
            }
            fresh
        };
        self.reads.waiting.retain(&mut keep);
        self.reads.confirmed.retain(|_, reads| {
            reads.retain(&mut keep);
            !reads.is_empty()
        });
        for query in &mut self.reads.queries {
            query.reads.retain(&mut keep);
        }
        for request in expired {
            let answer = Answer::Read(Err(ReadError::NoLeader));
            self.out.events.push(Event::Answer(request, answer));
        }

        // A query without reads may still answer later ones that have none of their own, so only
        // the oldest are dropped.
        while self.reads.queries.front().is_some_and(|query| query.reads.is_empty()) {
            self.reads.queries.pop_front();
        }
        if self.reads.queries.back().is_some_and(|last| now - last.sent_tick >= RETRY_TICKS) {
            self.send_query();
        }
    }
}
