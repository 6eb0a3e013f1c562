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
    /// ([`Host::newest_format`]). An entry in the older format is returned unchanged. Programs with
    /// one format only need neither.
    fn older_format(data: &Bytes) -> Bytes {
        data.clone()
    }

    /// Whether snapshots contain [`Membership::learners`](crate::Membership::learners). Then most
    /// new members join as learners.
    fn stores_learners() -> bool {
        false
    }

    /// Lets the clients act. Called every few virtual milliseconds, during faults and while the
    /// group heals.
    fn turn(&mut self, turn: &mut Turn<'_, Self::Machine>);

    /// A read barrier requested in a turn has completed; `machine` is the replica at that time. If
    /// the member stops, this is never called.
    fn read_done(
        &mut self,
        read: ReadToken,
        outcome: Result<u64, ReadError>,
        machine: &mut Self::Machine,
        now_ms: u64,
    );

    /// The member instance of `host` has ended. Its replica is about to be dropped.
    fn gone(&mut self, host: &Host, machine: Self::Machine);

    /// Faults have ended. Clients may finish their operations, and should start few new ones.
    fn calm(&mut self) {}

    /// Whether clients have been served since [`calm`](Self::calm). The group does not count as
    /// healed before.
    fn content(&self) -> bool {
        true
    }

    /// What watchers have seen since the last call, in order.
    fn watched(&mut self) -> Vec<Watched> {
        Vec::new()
    }

    /// Final checks after the group has healed, such as client histories and replica contents.
    ///
    /// # Errors
    /// The violation.
    fn check(
        &mut self,
        machines: &mut dyn Iterator<Item = &mut Self::Machine>,
    ) -> Result<(), Violation>;
}

/// An event of a watcher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Watched {
    /// A watcher, with a number that the program uses once, started with a view of everything up to
    /// this index.
    Began {
        /// The number.
        watcher: u64,
        /// The last index in the view.
        index: u64,
    },
    /// The watcher received the commit at this index.
    Saw {
        /// The number.
        watcher: u64,
        /// The commit.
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
    /// As [`NodeHandle::propose`](crate::NodeHandle::propose).
    ///
    /// # Errors
    /// As there.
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
    /// The places with a running member.
    pub fn up(&self) -> Vec<usize> {
        let places = self.places.iter().enumerate();
        places.filter(|(_, place)| place.running().is_some()).map(|(number, _)| number).collect()
    }

    /// The replica at a place, if a member runs there.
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
