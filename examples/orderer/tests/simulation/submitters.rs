//! Submitters with a few envelopes in flight at one orderer, in order. After a refusal or an
//! unknown outcome, a submitter waits for the remaining answers, then submits everything
//! unacknowledged again, in order.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use rand::RngExt as _;
use skep_orderer::{
    core::{
        envelope::Submission,
        leader::{Outcome, Refused},
    },
    wire::Envelope,
};
use skep_raft::{Epoch, sim::Turn};

use crate::{
    bugs::Bug,
    program::LIMITS,
    replica::{Replica, Token},
};

/// Maximum envelopes in flight per submitter.
const IN_FLIGHT_MAX: usize = 3;
/// After this time without an answer, the outcome counts as unknown.
const PATIENCE_MS: u64 = 3_000;

/// One submitter.
#[derive(Default)]
pub struct Submitter {
    name: String,
    bug: Option<Bug>,
    /// The first unacknowledged envelope.
    next: u64,
    /// Envelopes in flight, by number.
    under_way: BTreeMap<u64, Token>,
    /// Submit nothing more until no envelope is in flight.
    stumbled: bool,
    /// For [`Bug::BeginWithSecond`].
    skips: bool,
    since_ms: u64,
    life: u32,
    /// The epoch of the envelopes in flight.
    epoch: Option<Epoch>,
    place: usize,
    until_ms: u64,
    /// The block of each acknowledged envelope.
    pub acknowledged: BTreeMap<u64, u64>,
}

impl Submitter {
    pub fn new(number: usize, bug: Option<Bug>) -> Submitter {
        Submitter { name: format!("submitter{number}"), bug, ..Submitter::default() }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Takes an answer.
    pub fn told(&mut self, token: Token, outcome: &Outcome) {
        let Some((number, _)) = self.under_way.iter().find(|(_, t)| **t == token) else { return };
        let number = *number;
        self.under_way.remove(&number);
        match outcome {
            Outcome::Ordered { block, .. } => {
                self.acknowledged.insert(number, *block);
            }
            Outcome::Unknown if self.bug == Some(Bug::BelieveUnknown) => {
                self.acknowledged.insert(number, 1);
            }
            Outcome::NotOrdered | Outcome::Unknown => {
                self.stumbled = true;
                self.skips = self.bug == Some(Bug::BeginWithSecond);
            }
        }
    }

    pub fn turn(&mut self, turn: &mut Turn<'_, Replica>, tokens: &mut Token) {
        while self.acknowledged.contains_key(&self.next) {
            self.next += 1;
        }
        let now_ms = turn.now_ms;
        if !self.under_way.is_empty() && now_ms - self.since_ms > PATIENCE_MS {
            self.under_way.clear();
        }
        if self.under_way.is_empty() {
            self.stumbled = false;
            self.epoch = None;
            let up = turn.up();
            if up.is_empty() {
                return;
            }
            self.place = up[turn.rng.random_range(0..up.len())];
            self.life = turn.machine(self.place).map_or(0, |machine| machine.life);
        }
        if self.stumbled || now_ms < self.until_ms || self.under_way.len() >= IN_FLIGHT_MAX {
            return;
        }
        self.until_ms = now_ms + turn.rng.random_range(0..150);
        let last = self.under_way.keys().next_back();
        let skipped = u64::from(std::mem::take(&mut self.skips));
        let number = last.map_or(self.next + skipped, |last| last + 1);
        if self.acknowledged.contains_key(&number) {
            return;
        }
        // A repeated envelope must have the same content.
        let payload_bytes = match number % 19 {
            7 => LIMITS.preferred_bytes + 10,
            _ => number as usize * 37 % 90,
        };
        let payload = Bytes::from(vec![number as u8; payload_bytes]);
        let envelope = Envelope { submitter: self.name.clone(), id: number.to_string(), payload };
        let submission = Submission::new(&envelope).expect("it has proper names");
        let Some(machine) = turn.machine(self.place).filter(|machine| machine.life == self.life)
        else {
            self.stumbled = true;
            return;
        };
        *tokens += 1;
        let token = *tokens;
        let now = Duration::from_millis(now_ms);
        match machine.update(|orderer| orderer.submit(now, self.epoch, submission, token)) {
            Ok(epoch) => {
                self.epoch = Some(epoch);
                self.since_ms = now_ms;
                self.under_way.insert(number, token);
            }
            Err((_, _, Refused::NotLeading)) => self.stumbled = true,
            Err((_, _, Refused::Wait)) => {}
            Err((_, _, why)) => panic!("an envelope that is in order was refused: {why}"),
        }
    }
}
