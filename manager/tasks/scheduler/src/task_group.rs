//! Tasks with the same spec, and the filter results of each node for them.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::SystemTime,
};

use skep_proto::ids::{NodeId, TaskId};

use super::{
    filter::{self, Failures, FilterVerdict},
    nodes::{NodeIndex, NodeInfo, Nodes},
    requirements::GroupSpec,
    spread::Tree,
    volumes::Volumes,
};

/// The tasks of one service and spec version, or one task that stands alone.
#[derive(Debug)]
pub struct TaskGroup {
    /// The properties that the tasks share.
    pub spec: Arc<GroupSpec>,
    /// The number of known tasks in the group, whether placed or not.
    pub members: u32,
    /// The tasks without a node, by slot.
    pub queue: BTreeSet<(u64, TaskId)>,
    /// The tasks in `queue` that have a planned node. They go there if that node is suitable.
    pub planned: BTreeMap<(u64, TaskId), NodeId>,
    /// Waiting tasks that need a status text. Some may have a node by now.
    pub without_status: VecDeque<TaskId>,
    /// The status text of waiting tasks; empty if none has waited since the last time that all had
    /// nodes.
    pub text: Arc<str>,
    /// When the text changed last.
    pub text_changed: SystemTime,
    /// The suitable nodes of the last turn, and the generation of the nodes at that time.
    pub ranking: Option<(u64, Tree)>,
    /// The result of the static filters for each node, with the revision of the node object.
    static_failures: Vec<(u32, FilterVerdict)>,
    /// The last result for each node; the outer `None` means that there is no node.
    verdicts: Vec<Option<FilterVerdict>>,
    failures: Failures,
}

impl TaskGroup {
    /// Creates an empty group.
    pub fn new(spec: Arc<GroupSpec>) -> TaskGroup {
        TaskGroup {
            spec,
            members: 0,
            queue: BTreeSet::new(),
            planned: BTreeMap::new(),
            without_status: VecDeque::new(),
            text: Arc::from(""),
            text_changed: SystemTime::UNIX_EPOCH,
            ranking: None,
            static_failures: Vec::new(),
            verdicts: Vec::new(),
            failures: Failures::default(),
        }
    }

    /// Evaluates a node and stores the result.
    pub fn check_node(
        &mut self,
        index: NodeIndex,
        node: &NodeInfo,
        of_service: u32,
        volumes: &Volumes,
    ) -> FilterVerdict {
        let at = index as usize;
        if self.static_failures.len() <= at {
            // No node has revision 0.
            self.static_failures.resize(at + 1, (0, None));
        }
        let known = &mut self.static_failures[at];
        if known.0 != node.revision() {
            *known =
                (node.revision(), filter::static_failure(&self.spec.requirements, node, volumes));
        }
        let verdict =
            filter::first_failure(&self.spec.requirements, node, of_service, volumes, known.1);
        self.remember(index, Some(verdict));
        verdict
    }

    /// Evaluates a changed node again. Returns whether it is suitable now.
    pub fn recheck_node(&mut self, index: NodeIndex, nodes: &Nodes, of_service: u32) -> bool {
        match nodes.get(index) {
            Some(node) => self.check_node(index, node, of_service, &nodes.volumes).is_none(),
            None => {
                self.remember(index, None);
                false
            }
        }
    }

    /// Updates the text from the current results; all waiting tasks need it.
    pub fn refresh_text(&mut self, now: SystemTime) {
        self.text = Arc::from(self.explanation());
        self.text_changed = now;
        self.without_status = self.queue.iter().map(|(_, task)| *task).collect();
    }

    /// Returns why no node is suitable, in SwarmKit's wording.
    pub fn explanation(&self) -> String {
        self.failures.no_suitable_node()
    }

    /// Drops all results.
    pub fn forget_nodes(&mut self) {
        self.ranking = None;
        self.static_failures = Vec::new();
        self.forget_verdicts();
    }

    /// Drops the results, but not those of the static filters.
    pub fn forget_verdicts(&mut self) {
        self.verdicts.clear();
        self.failures = Failures::default();
    }

    fn remember(&mut self, index: NodeIndex, said: Option<FilterVerdict>) {
        let at = index as usize;
        if self.verdicts.len() <= at {
            self.verdicts.resize(at + 1, None);
        }
        let before = std::mem::replace(&mut self.verdicts[at], said);
        self.failures.remove(before.flatten());
        self.failures.add(said.flatten());
    }
}
