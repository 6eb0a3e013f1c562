//! A network of flows with convex costs. Each service sends its tasks to the nodes, over the
//! branches of its placement preferences, and the nodes send all their tasks to one sink. The flow
//! costs least when no cycle of changes costs less than nothing, so such cycles are searched for
//! and followed until there are none.

use std::ops::{Add, Range};

use super::rooms::{RoomNeeded, Rooms};

/// Checks of single arcs before the search ends, so that no cluster keeps a thread busy for long.
/// What was found until then is still better than before.
const CHECKS_MAX: u64 = 400_000_000;

/// A cost: the most important part first. The last but two is the spread of services over nodes,
/// then comes that of all tasks, then the number of moves. Those before are preferences, outermost
/// first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Cost<const PARTS: usize>([i64; PARTS]);

impl<const PARTS: usize> Cost<PARTS> {
    const NOTHING: Cost<PARTS> = Cost([0; PARTS]);
}

impl<const PARTS: usize> Add for Cost<PARTS> {
    type Output = Cost<PARTS>;

    fn add(mut self, other: Cost<PARTS>) -> Cost<PARTS> {
        self.0.iter_mut().zip(other.0).for_each(|(part, more)| *part += more);
        self
    }
}

/// A number of tasks from one vertex to another. It costs its square.
#[derive(Clone, Debug)]
pub(super) struct Arc {
    pub tail: usize,
    pub head: usize,
    pub flow: i64,
    pub min: i64,
    pub max: i64,
    /// The part of the cost that it counts for.
    pub part: usize,
    /// On an edge for a service's tasks on a node, the number of tasks that are there now. Each
    /// additional task is a move.
    pub home: Option<i64>,
    /// The resources that each further task needs on the node.
    pub room: Option<RoomNeeded>,
}

impl Arc {
    fn cost_of_more<const PARTS: usize>(&self) -> Cost<PARTS> {
        let mut cost = Cost::NOTHING;
        cost.0[self.part] = 2 * self.flow + 1;
        cost.0[PARTS - 1] = i64::from(self.home.is_some_and(|home| self.flow >= home));
        cost
    }

    fn cost_of_less<const PARTS: usize>(&self) -> Cost<PARTS> {
        let mut cost = Cost::NOTHING;
        cost.0[self.part] = 1 - 2 * self.flow;
        cost.0[PARTS - 1] = -i64::from(self.home.is_some_and(|home| self.flow > home));
        cost
    }
}

/// One more or one less on an arc.
#[derive(Clone, Copy, Debug)]
struct Change {
    arc: usize,
    more: bool,
}

/// See the module.
pub(super) struct Network {
    pub arcs: Vec<Arc>,
    vertices: usize,
    rooms: Rooms,
    checks: u64,
}

impl Network {
    pub(super) fn new(rooms: Rooms, arcs: Vec<Arc>, vertices: usize) -> Network {
        Network { arcs, vertices, rooms, checks: 0 }
    }

    /// Follows the cycles over two ranges of arcs until none makes the cost lower.
    pub(super) fn improve<const PARTS: usize>(
        &mut self,
        first: Range<usize>,
        second: Range<usize>,
    ) {
        while self.checks < CHECKS_MAX && self.follow_cycles::<PARTS>(first.clone(), second.clone())
        {
        }
    }

    /// Follows some cycles that have no vertex in common. Returns whether there was any.
    fn follow_cycles<const PARTS: usize>(
        &mut self,
        first: Range<usize>,
        second: Range<usize>,
    ) -> bool {
        let mut costs = vec![Cost::<PARTS>::NOTHING; self.vertices];
        let mut reached_by: Vec<Option<Change>> = vec![None; self.vertices];
        // Without a cycle, each round settles one vertex more.
        for _ in 0..=self.vertices {
            let mut changed = false;
            for number in first.clone().chain(second.clone()) {
                let arc = &self.arcs[number];
                let returns = arc.home.is_some_and(|home| arc.flow < home);
                let fits = returns || arc.room.as_ref().is_none_or(|room| self.rooms.has(room));
                if arc.flow < arc.max && fits {
                    let cost = costs[arc.tail] + arc.cost_of_more();
                    if cost < costs[arc.head] {
                        costs[arc.head] = cost;
                        reached_by[arc.head] = Some(Change { arc: number, more: true });
                        changed = true;
                    }
                }
                if arc.flow > arc.min {
                    let cost = costs[arc.head] + arc.cost_of_less();
                    if cost < costs[arc.tail] {
                        costs[arc.tail] = cost;
                        reached_by[arc.tail] = Some(Change { arc: number, more: false });
                        changed = true;
                    }
                }
            }
            self.checks += (first.len() + second.len()) as u64;
            if !changed {
                return false;
            }
            let cycles = self.cycles(&reached_by);
            if !cycles.is_empty() {
                cycles.into_iter().for_each(|change| self.make(change));
                return true;
            }
        }
        false
    }

    /// Returns the changes on all cycles formed by the last step to each vertex. Every such cycle
    /// has a negative cost.
    fn cycles(&self, reached_by: &[Option<Change>]) -> Vec<Change> {
        let mut seen_from = vec![usize::MAX; reached_by.len()];
        let mut changes = Vec::new();
        for start in 0..reached_by.len() {
            let mut at = start;
            while seen_from[at] == usize::MAX
                && let Some(change) = reached_by[at]
            {
                seen_from[at] = start;
                at = self.origin(change);
            }
            // Met by this walk before, and not by an earlier one: the walk has gone around.
            if seen_from[at] != start || reached_by[at].is_none() {
                continue;
            }
            let end = at;
            while let Some(change) = reached_by[at] {
                changes.push(change);
                at = self.origin(change);
                if at == end {
                    break;
                }
            }
        }
        changes
    }

    fn origin(&self, change: Change) -> usize {
        let arc = &self.arcs[change.arc];
        if change.more { arc.tail } else { arc.head }
    }

    fn make(&mut self, Change { arc: number, more }: Change) {
        let arc = &mut self.arcs[number];
        let moves = |arc: &Arc| arc.home.map_or(0, |home| (arc.flow - home).max(0));
        let before = moves(arc);
        arc.flow += if more { 1 } else { -1 };
        let Some(room) = &arc.room else { return };
        match moves(arc) - before {
            1 => self.rooms.take(number, room),
            -1 => self.rooms.release(number),
            _ => {}
        }
    }
}
