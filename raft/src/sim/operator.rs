//! The simulated operator: adds, removes and moves members, transfers leadership, and retries until
//! it succeeds.

use rand::RngExt;

use super::event::SimEvent;
use super::node::{Asked, Place, State, addr, node_id};
use super::program::Program;
use super::world::World;
use crate::core::Answer;
use crate::storage::sim_disk::SimDisk;
use crate::{Joined, RaftId, Role, dead_to_remove};

/// Timeout of a request, after which it is repeated.
const PATIENCE_MS: u64 = 4_000;
/// Interval between the operator's checks.
const LOOKS_EVERY_MS: u64 = 150;
/// Time after which members that have applied an entry also have its commit index on disk.
const KNOWN_AFTER_MS: u64 = 2_000;
/// Maximum members. More would only slow the simulation down.
const MEMBERS_MAX: usize = 5;
/// Minimum members when some are removed at random.
const MEMBERS_MIN: usize = 3;
/// One in this many new members votes at once. The others are learners first.
const VOTERS_ONE_IN: u32 = 5;
/// Time after its death at which the operator may remove a member. Longer than the leader needs to
/// notice the death.
const DEAD_AFTER_MS: u64 = 1_500;

/// A change that the operator should make.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Add a member.
    Grow,
    /// Remove a member.
    Shrink,
    /// Remove this member.
    Remove(RaftId),
    /// Change the address of the member at this place.
    Move(usize),
    /// Transfer leadership.
    Transfer,
    /// Add the member at this place (again).
    Admit(usize),
}

/// The operator's state.
#[derive(Debug, Default)]
pub struct Operator {
    pub orders: Vec<Order>,
    asked_ms: Option<u64>,
    /// The members that vote, and when they were first seen.
    voters: Vec<RaftId>,
    voters_since_ms: u64,
}

impl<P: Program> World<P> {
    /// Adds an order. Orders that cannot be carried out now are dropped.
    pub(super) fn order(&mut self, order: Order) {
        let admitting = self.admitting().is_some();
        let order = match order {
            Order::Grow => {
                let empty = self.places.iter().position(|p| matches!(p.state, State::Empty));
                match empty {
                    Some(place) if !admitting && self.members() < MEMBERS_MAX => {
                        self.prepare_joiner(place);
                        Order::Admit(place)
                    }
                    _ => return,
                }
            }
            Order::Shrink => {
                let removing = self.operator.orders.iter().any(|o| matches!(o, Order::Remove(_)));
                if admitting || removing || self.members() <= MEMBERS_MIN {
                    return;
                }
                let ids: Vec<_> = self.places.iter().filter_map(|place| place.raft_id).collect();
                Order::Remove(ids[self.rng.random_range(0..ids.len())])
            }
            Order::Move(place) => {
                let changing = self.operator.orders.iter().any(|o| !matches!(o, Order::Transfer));
                if changing || self.members() < MEMBERS_MIN {
                    return;
                }
                // Sometimes two members move at once. While any member has a current address of one
                // of them, the others can still find it.
                let others: Vec<_> =
                    self.up().into_iter().filter(|other| *other != place).collect();
                if !others.is_empty() && self.rng.random_bool(0.3) {
                    let other = others[self.rng.random_range(0..others.len())];
                    self.relocate(other);
                    self.operator.orders.push(Order::Admit(other));
                }
                self.relocate(place);
                Order::Admit(place)
            }
            other => other,
        };
        self.operator.orders.push(order);
    }

    /// Restarts the member at a place with another address.
    fn relocate(&mut self, place: usize) {
        self.kill(place);
        self.places[place].address += 1;
        self.queue.after(50, SimEvent::Start { place });
    }

    /// Finds a member that no place runs: it was added, but its place never learned so, because it
    /// had been removed under an earlier id.
    fn nobody_runs(&self) -> Option<RaftId> {
        let newest = self.invariants.memberships.newest()?;
        let runs = |id| self.places.iter().any(|place| place.raft_id == Some(id));
        newest.members().map(|member| member.raft_id).find(|id| !runs(*id))
    }

    fn admitting(&self) -> Option<usize> {
        self.operator.orders.iter().find_map(|order| match order {
            Order::Admit(place) => Some(*place),
            _ => None,
        })
    }

    /// Counts the members whose state is on a disk. Removed members that have not learned of their
    /// removal do not count.
    pub(super) fn members(&self) -> usize {
        let newest = self.invariants.memberships.newest();
        let is_member = |id: RaftId| newest.is_some_and(|newest| newest.get(id).is_some());
        self.places.iter().filter(|place| place.raft_id.is_some_and(is_member)).count()
    }

    /// Returns the voters of the newest membership.
    fn voters(&self) -> Vec<RaftId> {
        let newest = self.invariants.memberships.newest();
        newest.into_iter().flat_map(|newest| newest.voters()).map(|member| member.raft_id).collect()
    }

    /// Returns whether a disk may be destroyed now: no change is in progress, and all members have
    /// known the voters for a while.
    ///
    /// Raft counts the voters that a member has applied. If the survivors of a crash forgot that a
    /// change was committed, they would count a removed member, or miss a new one, and the loss of
    /// a disk would cost the quorum.
    pub(super) fn may_lose_a_disk(&self) -> bool {
        let changing = self.operator.orders.iter().any(|o| !matches!(o, Order::Transfer));
        let newest = self.invariants.memberships.newest();
        let knows = |place: &Place<P::Machine>| {
            place.running().is_some_and(|m| Some(&**m.core.membership()) == newest)
        };
        !changing
            && self.operator.voters.len() >= MEMBERS_MIN
            && self.operator.voters == self.voters()
            && newest.is_some_and(|newest| newest.len() == self.members())
            && self.queue.now_ms >= self.operator.voters_since_ms + KNOWN_AFTER_MS
            && self.places.iter().filter(|place| place.raft_id.is_some()).all(knows)
    }

    pub(super) fn prepare_joiner(&mut self, number: usize) {
        let place = &mut self.places[number];
        place.incarnation += 1;
        place.address += 1;
        place.state = State::Joining;
        place.disk = SimDisk::new(format!("place{number}"));
        let faults = self.healthy_disk();
        self.places[number].disk.set_faults(faults);
        self.install(number);
    }

    /// Chooses the program version of a new member: its entry format, and how it sends snapshots.
    pub(super) fn install(&mut self, number: usize) {
        self.places[number].newest_format = !self.mix.old_members || self.rng.random_bool(0.5);
        self.places[number].etcd_snapshots = self.mix.etcd_snapshots && self.rng.random_bool(0.5);
    }

    /// Makes the next change by asking a leader.
    pub(super) fn operate(&mut self) {
        self.queue.after(LOOKS_EVERY_MS, SimEvent::Operator);
        let now_ms = self.queue.now_ms;
        let voters = self.voters();
        if voters != self.operator.voters {
            (self.operator.voters, self.operator.voters_since_ms) = (voters, now_ms);
        }

        if self.operator.asked_ms.is_some_and(|asked| now_ms - asked < PATIENCE_MS) {
            return;
        }
        self.operator.asked_ms = None;

        if self.operator.orders.is_empty() {
            let nobody_runs = self.nobody_runs();
            self.operator.orders.extend(nobody_runs.map(Order::Remove));
        }

        let leads = |place: &Place<P::Machine>| {
            place.running().is_some_and(|running| {
                running.core.epoch().is_some() && running.core.status().role == Role::Leader
            })
        };
        let leaders: Vec<_> = (0..self.places.len()).filter(|n| leads(&self.places[*n])).collect();
        if leaders.is_empty() {
            return;
        }
        let leader = leaders[self.rng.random_range(0..leaders.len())];

        let order = self.operator.orders.first().copied().or_else(|| self.dead_member(leader));
        let Some(order) = order else { return };
        self.note(format_args!("operator asks place {leader}: {order:?}"));
        self.operator.asked_ms = Some(now_ms);
        match order {
            Order::Admit(place) => {
                let incarnation = self.places[place].incarnation;
                let addr = addr(place, self.places[place].address);
                let node_id = node_id(place, incarnation);
                let joiner = place as u32 + incarnation;
                let learns = P::stores_learners() && !joiner.is_multiple_of(VOTERS_ONE_IN);
                self.ask(leader, Asked::Join { place, incarnation }, |core, request| {
                    if learns {
                        core.join_as_learner(request, node_id, addr)
                    } else {
                        core.join(request, node_id, addr)
                    }
                });
            }
            Order::Remove(raft_id) => {
                self.ask(leader, Asked::Remove(raft_id), |core, request| {
                    core.remove(request, raft_id);
                });
            }
            Order::Transfer => {
                self.ask(leader, Asked::Transfer, |core, request| core.transfer_to(request, None));
            }
            Order::Grow | Order::Shrink | Order::Move(_) => {
                self.operator.orders.remove(0);
            }
        }
    }

    /// Returns an order to remove a dead member if, in this leader's view, the group then tolerates
    /// more failures.
    fn dead_member(&self, leader: usize) -> Option<Order> {
        let status = self.places[leader].running()?.core.status();
        let is_dead = |place: &Place<P::Machine>| {
            let died_ms = place.died_ms.filter(|_| matches!(place.state, State::Down));
            died_ms.is_some_and(|died_ms| self.queue.now_ms >= died_ms + DEAD_AFTER_MS)
        };
        let dead =
            self.places.iter().filter(|place| is_dead(place)).filter_map(|place| place.raft_id);
        let dead: Vec<_> =
            dead.filter(|id| status.members.is_voter(*id) && !status.reachable(*id)).collect();
        let voters = status.members.voters().count();
        let removed = dead_to_remove(voters, status.reachable_voters().count(), dead.len());
        dead.first().filter(|_| removed > 0).copied().map(Order::Remove)
    }

    /// Empties a place whose member has learned that it was removed, and drops orders to add that
    /// member again.
    pub(super) fn removed(&mut self, place: usize) {
        self.places[place].raft_id = None;
        self.places[place].state = State::Empty;
        self.operator.orders.retain(|order| *order != Order::Admit(place));
    }

    /// Handles a leader's answer to a request of the operator.
    pub(super) fn answered(&mut self, leader: usize, asked: Asked, answer: &Answer) {
        self.note(format_args!("place {leader} answers {asked:?}: {answer:?}"));
        self.operator.asked_ms = None;
        match (asked, answer) {
            (Asked::Join { place, incarnation }, Answer::Join(Ok(joined))) => {
                let now_ms = self.queue.now_ms;
                if self.network.open(leader, place, now_ms) {
                    let joined = joined.clone();
                    self.queue.after(3, SimEvent::Admitted { place, joined, incarnation });
                }
            }
            (Asked::Remove(raft_id), Answer::Remove(Ok(()))) => {
                self.operator.orders.retain(|order| *order != Order::Remove(raft_id));
            }
            (Asked::Remove(raft_id), Answer::Remove(Err(crate::MembershipError::Unknown(_)))) => {
                self.operator.orders.retain(|order| *order != Order::Remove(raft_id));
            }
            // A refused removal of a healthy member is not repeated, nor is a transfer.
            (Asked::Remove(raft_id), _) => {
                let lives_on = self.places.iter().any(|place| place.raft_id == Some(raft_id));
                if lives_on {
                    self.operator.orders.retain(|order| *order != Order::Remove(raft_id));
                }
            }
            (Asked::Transfer, _) => self.operator.orders.retain(|o| *o != Order::Transfer),
            _ => {}
        }
    }

    /// Handles the arrival of a successful join's answer at the joiner.
    pub(super) fn admitted(&mut self, place: usize, joined: Joined, incarnation: u32) {
        if self.places[place].incarnation != incarnation {
            return;
        }
        self.operator.orders.retain(|order| *order != Order::Admit(place));
        if matches!(self.places[place].state, State::Joining) {
            self.start_joiner(place, joined);
        } else if self.places[place].raft_id != Some(joined.raft_id) {
            // The member that was to move had been removed, so its request added a new member,
            // which nobody will run.
            self.order(Order::Remove(joined.raft_id));
        }
    }

    /// Drops orders that are not needed for healing.
    pub(super) fn calm_operator(&mut self) {
        self.operator.orders.retain(|o| matches!(o, Order::Admit(_) | Order::Remove(_)));
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Scenario, kv::Kv};
    use super::*;

    /// A member may have moved before it learned of its removal, and then waits to be added with
    /// its new address.
    #[test]
    fn a_removal_cancels_the_order_to_admit_that_member() {
        let mut world = World::new(0, Scenario::default(), Kv::new(false));
        world.operator.orders = vec![Order::Admit(1), Order::Admit(2)];
        world.removed(1);
        assert_eq!(world.operator.orders, [Order::Admit(2)]);
        assert!(matches!(world.places[1].state, State::Empty));
    }
}
