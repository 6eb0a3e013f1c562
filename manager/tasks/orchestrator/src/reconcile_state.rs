//! The orchestrator's working state: what to reconcile, when, and the progress of each service. It
//! can be rebuilt from the store at any time, and is after every failed write and at the start of a
//! leadership.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, BinaryHeap, HashSet, VecDeque},
};

use skep_objects::{
    service::{is_global, is_job},
    task::id,
};
use skep_proto::{
    ids::{NodeId, ServiceId, TaskId},
    swarmkit::{Node, Service, Task},
};
use skep_store::Tables;

use super::{
    job_progress::JobProgress,
    leaving,
    moves::plan::Moves,
    nodes::is_unavailable,
    reaper::is_deletable,
    task::{Slot, SlotId},
    unix_micros::UnixMicros,
    update::Update,
};

/// See the module.
#[derive(Default)]
pub(super) struct ReconcileState {
    /// Nodes that keep their tasks.
    pub available_nodes: HashSet<NodeId>,
    /// Services, and how far each is on its way.
    pub services: BTreeMap<ServiceId, TrackedService>,
    /// Services to plan as a whole.
    pub dirty: BTreeSet<ServiceId>,
    /// Nodes of which something changed that counts.
    pub changed_nodes: BTreeSet<NodeId>,
    /// Removed services whose tasks must be removed.
    pub removed: BTreeSet<ServiceId>,
    /// Slots to reconcile.
    pub touched: BTreeSet<SlotId>,
    /// Slots where something is under way: every change there counts.
    pub in_progress: HashSet<SlotId>,
    /// Slots that may have more tasks than are kept.
    pub prunable: BTreeSet<SlotId>,
    /// Slots over the history limit, where nothing can be deleted yet.
    pub overfull: HashSet<SlotId>,
    /// Fewer tasks are kept for each slot than before.
    pub history_cut: bool,
    /// Sticky slots whose node has to be recorded.
    pub unrecorded: BTreeSet<SlotId>,
    /// Tasks whose drain delay is over.
    pub left: BTreeSet<TaskId>,
    /// Tasks without a service.
    pub orphan_tasks: BTreeSet<TaskId>,
    /// Tasks that can be deleted.
    pub deletable: BTreeSet<TaskId>,
    /// Services whose update has to advance.
    pub due_updates: BTreeSet<ServiceId>,
    /// Services that have slots queued.
    pub busy: BTreeSet<ServiceId>,
    /// Tasks that move to other nodes.
    pub moves: Moves,
    wakes: BinaryHeap<Reverse<(UnixMicros, Wake)>>,
}

/// A service, with its queued slots.
#[derive(Default)]
pub(super) struct TrackedService {
    pub global: bool,
    pub job: bool,
    /// Slots that the update brings to the new spec now.
    pub begin: VecDeque<Slot>,
    /// Slots that return to the stable spec of a canary update.
    pub revert: VecDeque<Slot>,
    /// Whether it has a canary update.
    pub has_canary: bool,
    /// Slots to remove.
    pub vacate: VecDeque<Slot>,
    /// Slots that get a task.
    pub fill: VecDeque<Slot>,
    /// The update that is under way.
    pub update: Option<Update>,
    /// When to check again whether the update's new tasks can start.
    pub blocked_asked_at: UnixMicros,
    /// The run of the job.
    pub job_progress: Option<JobProgress>,
    /// A slot is outdated, but not part of the update.
    pub overlooked: bool,
}

/// A timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Wake {
    /// Reconcile a slot.
    Slot(SlotId),
    /// Advance an update.
    Update(ServiceId),
    /// Plan a service again.
    Service(ServiceId),
    /// End the drain delay of a task.
    Leaving(TaskId),
}

impl TrackedService {
    pub(super) fn of(service: &Service) -> TrackedService {
        TrackedService {
            global: is_global(service),
            job: is_job(service),
            ..TrackedService::default()
        }
    }

    /// Returns the slot that a task of this service belongs to.
    pub(super) fn slot_of(&self, task: &Task) -> Option<Slot> {
        if self.global {
            task.node_id.parse().ok().map(Slot::Node)
        } else {
            Some(Slot::Number(task.slot))
        }
    }

    pub(super) fn is_busy(&self) -> bool {
        !(self.begin.is_empty()
            && self.revert.is_empty()
            && self.vacate.is_empty()
            && self.fill.is_empty())
    }
}

impl ReconcileState {
    /// Builds the initial state: all services are dirty, and tasks without a service are orphans.
    pub(super) fn of(tables: &Tables, now: UnixMicros) -> ReconcileState {
        let mut state = ReconcileState::default();

        for node in tables.all::<Node>() {
            if let Ok(id) = node.id.parse() {
                state.moves.observe_node(id, Some(node), now);
            }
        }
        let fit = tables.all::<Node>().filter(|node| !is_unavailable(Some(node)));
        state.available_nodes = fit.filter_map(|node| node.id.parse().ok()).collect();

        for service in tables.all::<Service>() {
            let Ok(id) = service.id.parse() else { continue };
            state.services.insert(id, TrackedService::of(service));
            state.dirty.insert(id);
        }

        for task in tables.all::<Task>() {
            if is_deletable(task) {
                state.deletable.extend(id(task));
            }
            state.time_leaving(task, now);
            let Ok(service) = task.service_id.parse::<ServiceId>() else { continue };
            match state.services.get(&service) {
                Some(known) => {
                    if let Some(slot) = known.slot_of(task) {
                        state.moves.observe_task(SlotId { service, slot }, task, now);
                    }
                }
                None => state.orphan_tasks.extend(id(task)),
            }
        }

        state
    }

    /// Sets a timer.
    pub(super) fn wake_at(&mut self, at: UnixMicros, what: Wake) {
        self.wakes.push(Reverse((at, what)));
    }

    /// Starts the drain delay of a task, if it is leaving.
    pub(super) fn time_leaving(&mut self, task: &Task, now: UnixMicros) {
        if let Some(delay) = leaving::delay(task)
            && let Some(id) = id(task)
        {
            self.wake_at(now.after(delay), Wake::Leaving(id));
        }
    }

    /// Returns when the next timer is due.
    pub(super) fn next_wake(&self) -> Option<UnixMicros> {
        let wake = self.wakes.peek().map(|Reverse((at, _))| *at);
        wake.into_iter().chain(self.moves.due_at()).min()
    }

    /// Handles the due timers.
    pub(super) fn wake(&mut self, now: UnixMicros) {
        while let Some(Reverse((at, what))) = self.wakes.peek().copied()
            && at <= now
        {
            self.wakes.pop();
            match what {
                Wake::Slot(at) => {
                    self.touched.insert(at);
                }
                Wake::Update(service) => {
                    self.due_updates.insert(service);
                }
                Wake::Service(service) => {
                    self.dirty.insert(service);
                }
                Wake::Leaving(task) => {
                    self.left.insert(task);
                }
            }
        }
    }

    /// Forgets a service.
    pub(super) fn forget(&mut self, service: ServiceId) {
        self.services.remove(&service);
        self.dirty.remove(&service);
        self.due_updates.remove(&service);
        self.busy.remove(&service);
        self.touched.retain(|at| at.service != service);
        self.in_progress.retain(|at| at.service != service);
        self.prunable.retain(|at| at.service != service);
        self.overfull.retain(|at| at.service != service);
    }
}
