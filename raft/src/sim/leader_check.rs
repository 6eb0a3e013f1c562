//! Closed connections, and checks whether the leader is gone.

use super::event::{DeliveryReport, SimEvent};
use super::invariants::Violation;
use super::program::Program;
use super::world::World;
use crate::{Member, RaftId};

/// How long a check waits for an answer.
const ANSWER_MS_MAX: u64 = 300;

impl<P: Program> World<P> {
    /// Reports the closed connections of a killed process to the other members. Members that are
    /// partitioned from it do not notice.
    pub(super) fn disconnect(&mut self, killed: usize) {
        let Some(raft_id) = self.places[killed].raft_id else { return };
        for place in self.up().into_iter().filter(|place| *place != killed) {
            let Some(life) = self.places[place].running().map(|member| member.life) else {
                continue;
            };
            if let Some(delay) = self.arrivals(killed, place).first() {
                let word = DeliveryReport::Disconnected(raft_id);
                self.queue.after(*delay, SimEvent::Report { place, life, word });
            }
        }
    }

    /// Begins a check whether the leader is gone. Members of an earlier release do not check.
    pub(super) fn check_leader(&mut self, place: usize, life: u32, leader: &Member) {
        if !self.places[place].newest_format {
            return;
        }
        let target = self.place_at(&leader.addr);
        let way = target.and_then(|to| self.arrivals(place, to).first().copied());
        let back = target.and_then(|to| self.arrivals(to, place).first().copied());
        let answered = way.zip(back).map(|(way, back)| way + back);
        let answered = answered.filter(|delay| *delay < ANSWER_MS_MAX);
        // A frozen process does not count as gone, because its operating system still answers.
        let listens = target.is_some_and(|to| self.places[to].running().is_some());
        let checked = SimEvent::LeaderChecked {
            place,
            life,
            leader: leader.raft_id,
            is_gone: answered.is_none() || !listens,
        };
        self.queue.after(answered.unwrap_or(ANSWER_MS_MAX), checked);
    }

    pub(super) fn leader_checked(
        &mut self,
        place: usize,
        life: u32,
        leader: RaftId,
        is_gone: bool,
    ) -> Result<(), Violation> {
        let Some(member) = self.in_life(place, life) else { return Ok(()) };
        member.core.leader_checked(leader, is_gone);
        self.round(place)
    }
}
