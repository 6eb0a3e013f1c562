//! The [`Program`] trait, to run your own state machine in the simulation.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use rand::rngs::StdRng;

use super::invariants::{Ledger, Violation};
use super::node::Place;
use crate::node::proposals::{Proposal, Proposals};
use crate::{Epoch, ReadError, Refusal, StateMachine, Ticket};

/// A state machine with its clients.
///
/// The rules: use no clock, no threads, and no random source but the given one. Every proposal must
/// be unique in a history, since the simulation identifies proposals by their bytes: include the
/// place, the instance and a number.
pub trait Program {
    /// The replica on each member.
    type Machine: StateMachine;

    /// Creates an empty replica at a place. It proposes through `host`.
    fn machine(&mut self, host: Host) -> Self::Machine;

    /// Converts an entry for members that do not support the newest format
    /// ([`Host::newest_format`]). An entry in the older format is returned unchanged. A program
    /// with only one format can ignore both this method and that flag.
    fn older_format(data: &Bytes) -> Bytes {
        data.clone()
    }

    /// Returns whether snapshots contain [`Membership::learners`](crate::Membership::learners). If
    /// so, most new members join as learners.
    fn stores_learners() -> bool {
        false
    }

    /// Lets the clients act. Called every few virtual milliseconds, during faults and while the
    /// group heals.
    fn turn(&mut self, turn: &mut Turn<'_, Self::Machine>);

    /// Called when a read barrier that was requested in a turn has completed; `machine` is the
    /// replica at that time. Never called if the member stops first.
    fn read_done(
        &mut self,
        read: ReadToken,
        outcome: Result<u64, ReadError>,
        machine: &mut Self::Machine,
        now_ms: u64,
    );

    /// Called when the member instance of `host` has ended, with its replica.
    fn gone(&mut self, host: &Host, machine: Self::Machine);

    /// Called when the faults have ended. Clients may finish their operations, and should start few
    /// new ones.
    fn calm(&mut self) {}

    /// Returns whether clients have been served since [`calm`](Self::calm). Until then, the group
    /// does not count as healed.
    fn content(&self) -> bool {
        true
    }

    /// Returns the events that watchers have seen since the last call, in order.
    fn watched(&mut self) -> Vec<Watched> {
        Vec::new()
    }

    /// Runs final checks after the group has healed, such as of client histories and replica
    /// contents.
    ///
    /// # Errors
    /// The violation that was found.
    fn check(
        &mut self,
        machines: &mut dyn Iterator<Item = &mut Self::Machine>,
    ) -> Result<(), Violation>;
}

/// An event of a watcher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Watched {
    /// A watcher started with a view of everything up to this index.
    Began {
        /// The watcher's number, which the program must not reuse.
        watcher: u64,
        /// The last index in the view.
        index: u64,
    },
    /// The watcher received the commit at this index.
    Saw {
        /// The watcher's number.
        watcher: u64,
        /// The index of the commit.
        index: u64,
    },
}

/// Identifies a read barrier in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReadToken(pub u64);

/// The place of a replica, and its access to proposals.
#[derive(Clone)]
pub struct Host {
    /// The place, from 0.
    pub place: usize,
    /// Number of the member instance.
    pub life: u32,
    /// Whether this member supports the newest entry format. One that does not receives no such
    /// entries, and must not propose any.
    pub newest_format: bool,
    pub(super) older_format: fn(&Bytes) -> Bytes,
    pub(super) proposals: Arc<Proposals>,
    pub(super) ledger: Arc<Mutex<Ledger>>,
}

impl Host {
    /// Proposes an entry like [`NodeHandle::propose`](crate::NodeHandle::propose).
    ///
    /// # Errors
    /// The reason why the proposal was refused.
    pub fn propose(&self, epoch: Epoch, ticket: Ticket, data: Bytes) -> Result<(), Refusal> {
        let outcome = self.proposals.push(epoch, Proposal { ticket, data: data.clone() });
        let data = (self.older_format)(&data);
        self.ledger.lock().proposed(self.life, epoch, ticket, &data, outcome.is_ok());
        outcome
    }
}

/// A turn of the clients.
pub struct Turn<'a, M> {
    /// Virtual time.
    pub now_ms: u64,
    /// Random source of the clients.
    pub rng: &'a mut StdRng,
    pub(super) places: &'a mut [Place<M>],
    pub(super) reads: &'a mut Vec<(usize, ReadToken)>,
    pub(super) next_read: &'a mut u64,
}

impl<M: StateMachine> Turn<'_, M> {
    /// Returns the places with a running member.
    pub fn up(&self) -> Vec<usize> {
        let places = self.places.iter().enumerate();
        places.filter(|(_, place)| place.running().is_some()).map(|(number, _)| number).collect()
    }

    /// Returns the replica at a place, if a member runs there.
    pub fn machine(&mut self, place: usize) -> Option<&mut M> {
        self.places.get_mut(place)?.running_mut().map(|running| &mut running.machine)
    }

    /// Requests a read barrier at a place. [`Program::read_done`] gets the result.
    pub fn read(&mut self, place: usize) -> ReadToken {
        *self.next_read += 1;
        let token = ReadToken(*self.next_read);
        self.reads.push((place, token));
        token
    }
}
