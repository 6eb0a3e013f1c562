//! Message delivery and delivery reports: the work of a transport.

use rand::RngExt;
use skep_proto::raftpb;

use super::event::{DeliveryReport, SimEvent};
use super::invariants::Violation;
use super::node::addr;
use super::program::Program;
use super::sabotage::Sabotage;
use super::world::World;
use crate::message_check::{self, MessageVerdict};
use crate::{RaftId, Snapshot, wire};

impl<P: Program> World<P> {
    pub(super) fn place_at(&self, address: &str) -> Option<usize> {
        (0..self.places.len()).find(|n| addr(*n, self.places[*n].address) == address)
    }

    pub(super) fn arrive(
        &mut self,
        from: usize,
        from_life: u32,
        address: &str,
        message: raftpb::Message,
    ) -> Result<(), Violation> {
        let (to_id, from_id) = (RaftId(message.to()), RaftId(message.from()));
        let snapshot = message.r#type() == raftpb::MessageType::MsgSnap;
        let (kind, term, index) = (message.r#type(), message.term(), message.index());

        let listening = self.place_at(address).filter(|n| self.places[*n].running().is_some());
        let Some(place) = listening else {
            self.report_delivery(None, from, from_life, DeliveryReport::Unreachable(to_id));
            if snapshot {
                self.report_delivery(None, from, from_life, DeliveryReport::Snapshot(to_id, false));
            }
            return Ok(());
        };

        self.note(format_args!("{from} to {place} {kind:?} term {term} index {index}"));
        let Some(member) = self.places[place].running_mut() else { return Ok(()) };
        if member.core.membership().is_removed(from_id) {
            self.report_delivery(Some(place), from, from_life, DeliveryReport::Removed);
            return Ok(());
        }
        match message_check::check(message, member.core.own()) {
            Ok(MessageVerdict::Take(message)) => member.core.step(message),
            Ok(MessageVerdict::Drop) => {}
            Err(what) => {
                let detail =
                    format!("place {from} sent {place} a {kind:?} that is refused: {what}");
                return Err(Violation::new("messages", detail));
            }
        }

        self.report_delivery(Some(place), from, from_life, DeliveryReport::Reachable(to_id));
        if snapshot {
            self.report_delivery(
                Some(place),
                from,
                from_life,
                DeliveryReport::Snapshot(to_id, true),
            );
        }
        self.round(place)
    }

    /// Reports to the sender whether a message was delivered. A report from the receiver goes
    /// through the network; one from the sender's own transport follows a timeout.
    fn report_delivery(
        &mut self,
        receiver: Option<usize>,
        place: usize,
        life: u32,
        word: DeliveryReport,
    ) {
        let delay = match receiver {
            Some(receiver) => self.arrivals(receiver, place).first().copied(),
            None => Some(self.rng.random_range(1..100)),
        };
        match (delay, word) {
            (Some(delay), word) => self.queue.after(delay, SimEvent::Report { place, life, word }),
            // The sender never learns that its snapshot arrived, and must treat it as lost after a
            // while.
            (None, DeliveryReport::Snapshot(to, _)) => {
                let word = DeliveryReport::Snapshot(to, false);
                self.queue.after(1_000, SimEvent::Report { place, life, word });
            }
            (None, _) => {}
        }
    }

    pub(super) fn report(
        &mut self,
        place: usize,
        life: u32,
        word: DeliveryReport,
    ) -> Result<(), Violation> {
        let Some(member) = self.in_life(place, life) else { return Ok(()) };
        match word {
            DeliveryReport::Unreachable(to) => member.core.report_unreachable(to),
            DeliveryReport::Reachable(to) => member.core.report_reachable(to),
            DeliveryReport::Disconnected(from) => member.core.report_disconnected(from),
            DeliveryReport::Snapshot(to, delivered) => member.core.report_snapshot(to, delivered),
            DeliveryReport::Removed => member.core.report_removed(),
        }
        self.round(place)
    }

    pub(super) fn send(
        &mut self,
        from: usize,
        from_life: u32,
        address: &str,
        mut message: raftpb::Message,
        extra_ms: u64,
    ) {
        let to_id = RaftId(message.to());
        let snapshot = message.r#type() == raftpb::MessageType::MsgSnap;
        let target = self.place_at(address).or_else(|| self.resolve(from, to_id));
        if target.is_some_and(|to| !self.places[to].newest_format)
            && self.sabotage() != Some(Sabotage::SendNewestFormat)
        {
            rewrite::<P>(&mut message);
        }

        let arrivals = target.map_or_else(Vec::new, |to| self.arrivals(from, to));
        if arrivals.is_empty() {
            self.report_delivery(None, from, from_life, DeliveryReport::Unreachable(to_id));
            if snapshot {
                self.report_delivery(None, from, from_life, DeliveryReport::Snapshot(to_id, false));
            }
        }
        for delay in arrivals {
            let addr = target.map_or_else(String::new, |to| addr(to, self.places[to].address));
            let message = Box::new(message.clone());
            let arrive = SimEvent::Arrive { from, from_life, addr, message };
            self.queue.after(delay + extra_ms, arrive);
        }
    }

    /// Finds a peer that has moved, as a transport does: it asks another member. A lagging member
    /// has an outdated address in its own membership, and would otherwise never learn the new one.
    fn resolve(&self, from: usize, to: RaftId) -> Option<usize> {
        let now_ms = self.queue.now_ms;
        let reachable = |other: &usize| {
            *other != from
                && self.network.open(from, *other, now_ms)
                && self.network.open(*other, from, now_ms)
        };
        (0..self.places.len()).filter(reachable).find_map(|other| {
            let member = self.places[other].running()?;
            self.place_at(&member.core.membership().get(to)?.addr)
        })
    }
}

/// Converts entries for a peer that does not support the newest format. The sender's log keeps the
/// original.
fn rewrite<P: Program>(message: &mut raftpb::Message) {
    for entry in &mut message.entries {
        if entry.r#type() == raftpb::EntryType::EntryNormal {
            entry.data = entry.data.as_ref().map(P::older_format);
        }
    }
}

/// Adds the data to a `MsgSnap` as etcd's raft does: with the configuration at the snapshot's
/// index.
pub fn attach_as_etcd(message: &mut raftpb::Message, snapshot: Snapshot) {
    let voters = snapshot.meta.voters.iter().map(|id| id.0).collect();
    wire::attach_snapshot(message, snapshot);
    let metadata = message.snapshot.get_or_insert_default().metadata.get_or_insert_default();
    metadata.conf_state.get_or_insert_default().voters = voters;
}
