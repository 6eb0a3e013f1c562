//! One scheduling pass: re-evaluates changed nodes, assigns tasks, and records why the others wait.
//!
//! The cost follows the changes. A group without a suitable node is checked again only against
//! changed nodes, and is scheduled again only if one of them fits. A group costs one evaluation of
//! every node; each of its tasks then costs one look-up of the best node. While nodes only fill up,
//! as in a large start, a group keeps its ranking from one turn to the next.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::{Duration, SystemTime},
};

use skep_objects::names::hostname;
use skep_proto::{
    ids::{NodeId, TaskId},
    swarmkit::{GenericResource, VolumeAttachment},
};

use super::{
    decision::{Decision, version_of},
    filter::{FilterVerdict, first_failure, static_failure},
    nodes::{NodeIndex, NodeInfo, Nodes, TaskUsage},
    requirements::{GroupKey, GroupSpec},
    sharing::{SharedRoom, active_node},
    spread::{Rank, Tree, TreeBuilder},
    state::{Assignment, SchedulerState, ServiceCounts, TrackedTask},
    task_group::TaskGroup,
    volumes::Volumes,
};
use crate::placement::label;

/// Tasks of one group before the next group has its turn, so that small services do not wait for
/// large ones.
const TASKS_PER_TURN_MAX: usize = 1_000;
/// Minimum time between two status texts for the waiting tasks of a group. Otherwise a cluster with
/// unstable nodes would rewrite every waiting task for each of their changes.
pub const STATUS_TEXT_INTERVAL: Duration = Duration::from_secs(2);

impl SchedulerState {
    /// Decides on at most about `max` tasks; fewer mean that nothing more can be done until
    /// something changes, or until [`status_texts_due`](Self::status_texts_due).
    pub fn decide(&mut self, now: SystemTime, max: usize) -> Vec<Decision> {
        let mut out: Vec<Decision> =
            self.unwanted.drain(..).map(|task| Decision::Stop { task }).collect();
        self.recheck_volume_users();
        self.recheck_changed_nodes();
        self.confirm_preassigned(&mut out);
        while out.len() < max {
            let Some(key) = self.ready.pop_front() else { break };
            self.place(key, TASKS_PER_TURN_MAX.min(max - out.len()), now, &mut out);
        }
        self.update_status_texts(now, max, &mut out);
        out
    }

    /// Returns whether any status texts still wait to be written, delayed by
    /// [`STATUS_TEXT_INTERVAL`].
    pub fn status_texts_due(&self) -> bool {
        !self.status_due.is_empty()
    }

    /// Retries the groups that wait for a cluster volume if any volume has changed, because that
    /// affects all nodes.
    fn recheck_volume_users(&mut self) {
        if !std::mem::take(&mut self.nodes.volumes.has_changed) {
            return;
        }
        let has_volumes = |spec: &GroupSpec| !spec.requirements.cluster_volumes.is_empty();
        self.waiting.retain(|key| {
            let is_due = self.groups.get(key).is_some_and(|group| has_volumes(&group.spec));
            self.ready.extend(is_due.then_some(key));
            !is_due
        });
        let is_due = |id: &&TaskId| self.tasks.get(id).is_some_and(|task| has_volumes(task.spec()));
        self.due.extend(self.preassigned.values().flatten().filter(is_due));
    }

    /// Asks the nodes that changed again for every group that waits.
    fn recheck_changed_nodes(&mut self) {
        if self.changed_nodes.is_empty() {
            return;
        }
        let mut helped = Vec::new();
        for key in &self.waiting {
            let Some(group) = self.groups.get_mut(key) else { continue };
            let counts = group.spec.service.and_then(|service| self.services.get(&service));
            let mut fits = false;
            for index in &self.changed_nodes {
                let of_service = counts.and_then(|c| c.get(index)).copied().unwrap_or(0);
                fits |= group.recheck_node(*index, &self.nodes, of_service);
            }
            if fits {
                helped.push(*key);
            } else if *group.text != *group.explanation() {
                self.status_due.insert(*key);
            }
        }
        if !self.predecessors.is_empty() {
            helped.extend(self.waiting.iter().filter(|key| self.has_new_shared_room(**key)));
        }
        self.changed_nodes.clear();
        for key in helped {
            if self.waiting.remove(&key) {
                self.ready.push_back(key);
            }
        }
    }

    /// Assigns tasks of a group until its turn is over, no task is left, or no node fits. Those
    /// with a planned node come first.
    fn place(&mut self, key: GroupKey, max: usize, now: SystemTime, out: &mut Vec<Decision>) {
        let Some(group) = self.groups.get(&key).filter(|group| !group.queue.is_empty()) else {
            return;
        };
        let spec = group.spec.clone();
        let replaced = self.replaced_counts(spec.service);
        let predecessors = spec.service.and_then(|service| self.predecessors.get(&service));
        let Some(group) = self.groups.get_mut(&key) else { return };
        let counts = spec.service.and_then(|service| self.services.remove(&service));
        let mut placement = Placement {
            nodes: &mut self.nodes,
            tasks: &mut self.tasks,
            changed_nodes: (!self.waiting.is_empty()).then_some(&mut self.changed_nodes),
            counts: counts.unwrap_or_default(),
            replaced,
            room: max,
            out,
        };
        placement.place_planned(group);
        let failing = self.failures.any(key);
        let failures = |index| if failing { self.failures.count(key, index, now) } else { 0 };
        // In all other cases, the choice of a node depends on more than the node itself.
        let can_keep_ranking = !failing
            && predecessors.is_none()
            && spec.requirements.preferences.is_empty()
            && spec.requirements.cluster_volumes.is_empty();
        let generation = placement.nodes.generation();
        let kept = group.ranking.take().filter(|(of, _)| can_keep_ranking && *of == generation);
        let is_kept = kept.is_some();
        let mut tree = kept.map_or_else(|| placement.rank_nodes(group, failures), |(_, tree)| tree);
        if is_kept {
            tree.update_best(|index| placement.present_rank(group, index));
        }
        let mut unplaced = Vec::new();
        while placement.room > 0
            && (tree.best().is_some() || predecessors.is_some())
            && let Some(queued @ (_, task)) = group.queue.pop_first()
        {
            let old = predecessors.and_then(|predecessors| predecessors.get(&task));
            let shared = old.and_then(|old| placement.needed_room(group, old)).filter(|room| {
                let of_service = placement.spread_count(room.index);
                let rank = Rank::new(failures(room.index), of_service, 0, 0);
                spec.requirements.has_volume_group() || tree.best().is_none_or(|best| rank <= best)
            });
            if let Some(room) = shared {
                placement.assign(group, room.index, task, Some(&room));
            } else if let Some(best) = tree.best() {
                // The last task may have taken the volume that made this node suitable.
                if spec.requirements.cluster_volumes.is_empty()
                    || placement.fits(group, best.index())
                {
                    tree.placed(placement.assign(group, best.index(), task, None));
                } else {
                    unplaced.push(queued);
                    placement.room = 0;
                }
            } else {
                unplaced.push(queued);
            }
            if is_kept {
                tree.update_best(|index| placement.present_rank(group, index));
            }
        }
        group.queue.extend(unplaced);
        let is_full = tree.best().is_none();
        // The status text of waiting tasks needs the verdict of every node, and so another turn.
        let stuck = is_full && !is_kept && (placement.room > 0 || predecessors.is_none());
        group.ranking = (can_keep_ranking && !is_full).then_some((generation, tree));
        let counts = placement.counts;
        if let Some(service) = spec.service
            && !counts.is_empty()
        {
            self.services.insert(service, counts);
        }
        match (self.groups.get(&key).is_some_and(|group| group.queue.is_empty()), stuck) {
            (true, _) => self.settle(key),
            (false, false) => self.ready.push_back(key),
            (false, true) => self.wait(key, now),
        }
    }

    /// Marks the group as waiting, because no node fits its next task.
    fn wait(&mut self, key: GroupKey, now: SystemTime) {
        self.waiting.insert(key);
        self.status_due.insert(key);
        let Some(group) = self.groups.get_mut(&key) else { return };
        if group.text.is_empty() {
            group.refresh_text(now);
        }
    }

    /// Writes status texts to waiting tasks. A new task gets its text at once; a changed text is
    /// delayed until the last one is old enough.
    fn update_status_texts(&mut self, now: SystemTime, max: usize, out: &mut Vec<Decision>) {
        for key in std::mem::take(&mut self.status_due) {
            let Some(group) = self.groups.get_mut(&key) else { continue };
            if !self.waiting.contains(&key) {
                continue;
            }
            let stands = now
                .duration_since(group.text_changed)
                .map_or(true, |age| age < STATUS_TEXT_INTERVAL);
            let mut differs = *group.text != *group.explanation();
            if differs && !stands {
                group.refresh_text(now);
                differs = false;
            }
            while out.len() < max
                && let Some(task) = group.without_status.pop_front()
            {
                if matches!(self.tasks.get(&task), Some(TrackedTask::Queued { .. })) {
                    out.push(Decision::Wait { task, text: group.text.clone() });
                }
            }
            if differs || !group.without_status.is_empty() {
                self.status_due.insert(key);
            }
        }
    }

    /// Assigns each due preassigned task to its node if that passes the filters, or reports why the
    /// task waits.
    fn confirm_preassigned(&mut self, out: &mut Vec<Decision>) {
        for task in std::mem::take(&mut self.due) {
            let shared =
                self.tasks.get(&task).and_then(|waiting| self.shared_room(waiting.spec(), &task));
            let Some(TrackedTask::Preassigned { spec, node, is_pinned, status_text }) =
                self.tasks.get_mut(&task)
            else {
                continue;
            };

            let mut wait = |text: String| {
                if *status_text != text {
                    status_text.clone_from(&text);
                    out.push(Decision::Wait { task, text: Arc::from(text) });
                }
            };

            let found =
                self.nodes.index_of(node).and_then(|index| Some((index, self.nodes.get(index)?)));
            let Some((index, info)) = found else {
                if *is_pinned {
                    wait("the node that has its data was removed".to_owned());
                }
                continue;
            };

            // Run the filters. A task that replaces one on this node may use that task's resources.
            let (spec, node_id, is_pinned) = (spec.clone(), *node, *is_pinned);
            let counts = spec.service.and_then(|service| self.services.get(&service));
            let of_service = counts.and_then(|c| c.get(&index)).copied().unwrap_or(0);
            let shared = shared.filter(|room| room.index == index);
            let volumes = &self.nodes.volumes;
            let verdict = match &shared {
                Some(room) => room.verdict(&spec, of_service, volumes),
                None => {
                    let static_failure = static_failure(&spec.requirements, info, volumes);
                    first_failure(&spec.requirements, info, of_service, volumes, static_failure)
                }
            };

            match verdict {
                Some(filter) if is_pinned => wait(format!(
                    "waiting for node {}, which has its data ({})",
                    hostname(info.object()),
                    filter.status_text(1)
                )),
                Some(filter) => wait(filter.status_text(1)),
                None => {
                    let offer =
                        Offer::of(&spec, shared.as_ref().map_or(info, |room| &room.node), volumes);
                    let usage = offer.accept(task, spec, !is_pinned, &mut self.nodes.volumes, out);
                    if let Some(tasks) = self.preassigned.get_mut(&node_id) {
                        tasks.remove(&task);
                        if tasks.is_empty() {
                            self.preassigned.remove(&node_id);
                        }
                    }
                    self.hold(task, Assignment { node: index, usage, preassigned: true });
                }
            }
        }
    }
}

/// The turn of a group, and the parts of the state that it changes.
struct Placement<'a> {
    nodes: &'a mut Nodes,
    tasks: &'a mut HashMap<TaskId, TrackedTask>,
    /// Collects the changed nodes, for other groups that are waiting for a node to change.
    changed_nodes: Option<&'a mut HashSet<NodeIndex>>,
    /// Tasks of the group's service on each node.
    counts: ServiceCounts,
    /// The number of tasks in `counts` that have a successor, on each node.
    replaced: ServiceCounts,
    /// The number of tasks that this turn may still place.
    room: usize,
    out: &'a mut Vec<Decision>,
}

impl Placement<'_> {
    /// Assigns tasks to the nodes that were planned for them. Where that does not fit, they are
    /// placed as others.
    fn place_planned(&mut self, group: &mut TaskGroup) {
        while self.room > 0
            && let Some((queued, node)) = group.planned.pop_first()
        {
            let Some(index) = self.nodes.index_of(&node) else { continue };
            if self.fits(group, index) && group.queue.remove(&queued) {
                self.assign(group, index, queued.1, None);
            }
        }
    }

    /// Whether the node can take a task of the group now.
    fn fits(&self, group: &mut TaskGroup, index: NodeIndex) -> bool {
        group.recheck_node(index, self.nodes, count(&self.counts, index))
    }

    /// Returns the number of the service's tasks on the node that are not being replaced.
    fn spread_count(&self, index: NodeIndex) -> u32 {
        count(&self.counts, index).saturating_sub(count(&self.replaced, index))
    }

    /// Returns the resources of the task `old` if its successor must share them: because the node
    /// is suitable only without `old`, or because the successor would otherwise get another volume
    /// of its group.
    fn needed_room(&self, group: &mut TaskGroup, old: &TaskId) -> Option<SharedRoom> {
        let index = active_node(self.tasks, old)?;
        let of_service = count(&self.counts, index);
        if !group.spec.requirements.has_volume_group() {
            group.check_node(index, self.nodes.get(index)?, of_service, &self.nodes.volumes)?;
        }
        let room = SharedRoom::of(self.nodes, self.tasks, old)?;
        room.verdict(&group.spec, of_service, &self.nodes.volumes).is_none().then_some(room)
    }

    /// Evaluates every node and ranks the suitable ones.
    fn rank_nodes(&self, group: &mut TaskGroup, failures: impl Fn(NodeIndex) -> u32) -> Tree {
        group.forget_verdicts();
        let spec: Arc<GroupSpec> = group.spec.clone();
        let mut tree = TreeBuilder::default();
        for (index, node) in self.nodes.iter() {
            let (of_service, replaced) = (count(&self.counts, index), count(&self.replaced, index));
            let verdict: FilterVerdict =
                group.check_node(index, node, of_service, &self.nodes.volumes);
            let staying = of_service.saturating_sub(replaced);
            let active = node.active().saturating_sub(replaced);
            let rank =
                verdict.is_none().then(|| Rank::new(failures(index), staying, active, index));
            let path = spec.requirements.preferences.iter();
            let path = path.map(|key| label(node.object(), key).unwrap_or_default());
            tree.add(path, staying, rank);
        }
        tree.build()
    }

    /// Returns the rank of a node for a group without failures or predecessors, or `None` if the
    /// node is unsuitable.
    fn present_rank(&self, group: &mut TaskGroup, index: NodeIndex) -> Option<Rank> {
        let (node, of_service) = (self.nodes.get(index)?, count(&self.counts, index));
        let verdict = group.check_node(index, node, of_service, &self.nodes.volumes);
        verdict.is_none().then(|| Rank::new(0, of_service, node.active(), index))
    }

    /// Assigns a task to a suitable node, in the room of its predecessor if that is
    /// `shared`. Returns whether the node can take another task.
    fn assign(
        &mut self,
        group: &mut TaskGroup,
        index: NodeIndex,
        task: TaskId,
        shared: Option<&SharedRoom>,
    ) -> bool {
        let Some(node) = self.nodes.get(index) else { return false };
        self.room -= 1;
        let spec = group.spec.clone();
        let offer = Offer::of(&spec, shared.map_or(node, |room| &room.node), &self.nodes.volumes);
        let usage = offer.accept(task, spec, false, &mut self.nodes.volumes, self.out);
        self.nodes.occupy(index, task, &usage);
        let assignment = Assignment { node: index, usage, preassigned: false };
        self.tasks.insert(task, TrackedTask::Assigned(assignment));
        if let Some(changed) = &mut self.changed_nodes {
            changed.insert(index);
        }
        *self.counts.entry(index).or_default() += 1;
        self.fits(group, index)
    }
}

/// The resources and volumes that a suitable node would give to a task.
struct Offer {
    node: NodeId,
    node_version: u64,
    claimed: Vec<GenericResource>,
    volumes: Vec<VolumeAttachment>,
}

impl Offer {
    fn of(spec: &GroupSpec, node: &NodeInfo, volumes: &Volumes) -> Offer {
        Offer {
            node: node.id(),
            node_version: version_of(node.object()),
            claimed: node.offer(&spec.requirements.reservation),
            volumes: volumes.choose(&spec.requirements, node).unwrap_or_default(),
        }
    }

    /// Adds the decision, takes the volumes, and returns what the task uses of its node.
    fn accept(
        self,
        task: TaskId,
        spec: Arc<GroupSpec>,
        preassigned: bool,
        all_volumes: &mut Volumes,
        out: &mut Vec<Decision>,
    ) -> TaskUsage {
        let Offer { node, node_version, claimed, volumes } = self;
        all_volumes.occupy(task, node, &spec.requirements.cluster_volumes, &volumes);
        let usage = TaskUsage { spec, claimed: claimed.clone(), active: true };
        out.push(Decision::Assign { task, node, node_version, claimed, volumes, preassigned });
        usage
    }
}

fn count(counts: &ServiceCounts, index: NodeIndex) -> u32 {
    counts.get(&index).copied().unwrap_or(0)
}
