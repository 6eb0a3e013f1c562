//! Spreading: the choice among the suitable nodes.
//!
//! Preferences form a tree: each level groups the nodes by the value of a label, with an empty
//! value for nodes without it. A task goes to the branch with the fewest tasks of its service, and
//! so on down to a leaf, and there to the node with the lowest [`Rank`]. Branches without a
//! suitable node are skipped. Each level is a heap, so a task costs the logarithm of the number of
//! nodes.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BinaryHeap, binary_heap::PeekMut},
};

use super::nodes::NodeIndex;

/// Recent failures of a service on a node from which on the node is put behind the others.
pub const FAILURES_MAX: u32 = 5;

/// Sort key of candidate nodes; the lowest wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rank {
    /// Recent failures of the service on the node, if there are at least [`FAILURES_MAX`];
    /// otherwise zero.
    failures: u32,
    /// Active tasks of the service there.
    of_service: u32,
    /// All active tasks there.
    active: u32,
    index: NodeIndex,
}

impl Rank {
    /// Creates the rank of a node. Fewer than `FAILURES_MAX` failures do not count.
    pub fn new(failures: u32, of_service: u32, active: u32, index: NodeIndex) -> Rank {
        let failures = if failures >= FAILURES_MAX { failures } else { 0 };
        Rank { failures, of_service, active, index }
    }

    /// Returns the index of the ranked node.
    pub fn index(&self) -> NodeIndex {
        self.index
    }

    fn with_one_more(self) -> Rank {
        Rank { of_service: self.of_service + 1, active: self.active + 1, ..self }
    }
}

/// The suitable nodes, by preference.
#[derive(Debug)]
pub enum Tree {
    /// Nodes without further preference.
    Leaf(BinaryHeap<Reverse<Rank>>),
    /// Branches by the value of a label.
    Branches {
        /// All branches, each with the number of the service's tasks in it.
        all: Vec<(u32, Tree)>,
        /// The entries that have room: each with its number of tasks, its best node and its index
        /// in `all`.
        order: BinaryHeap<Reverse<(u32, Rank, usize)>>,
    },
}

impl Tree {
    /// Returns the rank of the best node, if any node has room.
    pub fn best(&self) -> Option<Rank> {
        match self {
            Tree::Leaf(heap) => heap.peek().map(|Reverse(rank)| *rank),
            Tree::Branches { order, .. } => order.peek().map(|Reverse((_, rank, _))| *rank),
        }
    }

    /// Finds the best node again after nodes have got other tasks. No node may have become better.
    /// `rank_of` gives the present rank of a node, if it is still suitable. Only for a leaf,
    /// because branches also count tasks.
    pub fn update_best(&mut self, mut rank_of: impl FnMut(NodeIndex) -> Option<Rank>) {
        let Tree::Leaf(heap) = self else { return };
        while let Some(mut top) = heap.peek_mut() {
            match rank_of(top.0.index) {
                Some(rank) if rank == top.0 => return,
                Some(rank) => top.0 = rank,
                None => drop(PeekMut::pop(top)),
            }
        }
    }

    /// Records that the best node got a task. `has_room`: it can take another one.
    pub fn placed(&mut self, has_room: bool) {
        match self {
            Tree::Leaf(heap) => {
                let Some(mut top) = heap.peek_mut() else { return };
                if has_room {
                    top.0 = top.0.with_one_more();
                } else {
                    PeekMut::pop(top);
                }
            }
            Tree::Branches { all, order } => {
                let Some(mut top) = order.peek_mut() else { return };
                let (tasks, branch) = &mut all[top.0.2];
                branch.placed(has_room);
                *tasks += 1;
                match branch.best() {
                    Some(best) => top.0 = (*tasks, best, top.0.2),
                    None => {
                        PeekMut::pop(top);
                    }
                }
            }
        }
    }
}

/// Collects the nodes for a tree.
#[derive(Debug, Default)]
pub struct TreeBuilder<'a> {
    /// The number of the service's tasks on all nodes of this branch, including full nodes.
    tasks: u32,
    ranks: Vec<Reverse<Rank>>,
    branches: BTreeMap<&'a str, TreeBuilder<'a>>,
}

impl<'a> TreeBuilder<'a> {
    /// Adds a node with its number of tasks of the service, and its rank if it is suitable. `path`
    /// has its label values for the preferences, outermost first.
    pub fn add(
        &mut self,
        path: impl IntoIterator<Item = &'a str>,
        of_service: u32,
        rank: Option<Rank>,
    ) {
        let mut at = self;
        at.tasks += of_service;
        for value in path {
            at = at.branches.entry(value).or_default();
            at.tasks += of_service;
        }
        at.ranks.extend(rank.map(Reverse));
    }

    /// Builds the tree from the collected nodes.
    pub fn build(self) -> Tree {
        if self.branches.is_empty() {
            return Tree::Leaf(BinaryHeap::from(self.ranks));
        }
        let all: Vec<(u32, Tree)> =
            self.branches.into_values().map(|branch| (branch.tasks, branch.build())).collect();
        let order = all.iter().enumerate();
        let order = order.filter_map(|(i, (tasks, tree))| Some(Reverse((*tasks, tree.best()?, i))));
        Tree::Branches { order: order.collect(), all }
    }
}
