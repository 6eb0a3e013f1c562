//! Reconciling one slot of a service. Decides everything that depends only on the slot's tasks, its
//! service and their nodes, in the transaction that writes it. Decisions about the whole service,
//! such as the number of slots and the order of an update, are made elsewhere.

use std::sync::Arc;

use rand::Rng;
use skep_objects::{
    cluster,
    node::is_down_or_removed,
    service::{
        is_job,
        one_off::{Purpose, purpose_of_task},
        readiness::{self, is_ready},
    },
    task::{
        ended_by_itself, has_ended, has_failed, id, is_alive, is_of_job, is_on_worker, is_wanted,
        slot_failures, state, successor::predecessor, task_source::TaskSource,
    },
    volumes::{must_stop, sticky::is_sticky_slot},
};
use skep_placement::stays_on_node;
use skep_proto::{
    ids::TaskId,
    moves::TaskMove,
    prost_types::Timestamp,
    swarmkit::{Service, Task, TaskState, service_spec::Mode},
};
use skep_records::job_schedule::is_idle;
use skep_store::Tables;

use super::{
    change::Change,
    dirty::differs_from,
    job_run::retired_state,
    leaving,
    nodes::{Eligibility, eligibility_for, is_unavailable, job_eligibility, waits_until},
    occupants::{awaits_rollback, has_no_attempt_left, is_failing, last_task, occupants},
    restart::{Start, count_restarts, is_stopping, may_restart, node_of, start},
    sticky,
    task::{Slot, SlotId, new_task, tasks_at},
    unix_micros::UnixMicros,
    update::config::{UpdatePlan, is_paused},
};

/// The current state of a slot.
pub(super) struct SlotState<'a> {
    pub tables: &'a Tables,
    pub service: &'a Service,
    /// The spec that the slot's tasks are made from.
    source: TaskSource<'a>,
    pub at: SlotId,
    /// Every task of the slot (of a job: of its present run), the oldest first.
    pub tasks: Vec<&'a Arc<Task>>,
    /// The remaining tasks of a job's earlier runs.
    pub outdated: Vec<&'a Arc<Task>>,
    pub now: Timestamp,
}

/// The result of reconciling one slot.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Decision {
    pub changes: Vec<Change>,
    /// When to reconcile again, if nothing happens before.
    pub recheck_at: Option<UnixMicros>,
    /// A transition is in progress: every change of a task matters.
    pub in_progress: bool,
    /// No task holds the slot, so the service may fill or remove it.
    pub vacant: bool,
    /// The only task is outdated, and the service is not paused.
    pub stale: bool,
    /// The new task, if it replaces one that the cluster has ended and that did not fail.
    pub moved: Option<TaskId>,
}

/// How a slot is updated.
#[derive(Default)]
pub(super) struct Replacement {
    pub decision: Decision,
    /// The task with the new spec; `None` if there is nothing to update.
    pub task: Option<Arc<Task>>,
}

impl<'a> SlotState<'a> {
    /// Reads the slot from the tables.
    pub(super) fn read(
        tables: &'a Tables,
        source: TaskSource<'a>,
        at: SlotId,
        now: Timestamp,
    ) -> SlotState<'a> {
        let service = source.service();
        let (tasks, outdated) = split_by_run(service, tasks_at(tables, at));
        SlotState { tables, service, source, at, tasks, outdated, now }
    }

    /// Returns the slot's wanted tasks, oldest first.
    pub(super) fn wanted(&self) -> Vec<&'a Arc<Task>> {
        self.tasks.iter().copied().filter(|task| is_wanted(task)).collect()
    }

    /// Tasks that hold the slot: wanted ones, or a completed one that is not restarted.
    pub(super) fn occupants(&self) -> Vec<&'a Arc<Task>> {
        occupants(self.service, &self.tasks)
    }

    /// Returns whether no task holds the slot, so that a new task may take it.
    pub(super) fn is_vacant(&self) -> bool {
        self.occupants().is_empty()
    }

    /// Whether the task does not match the slot's spec.
    pub(super) fn is_dirty(&self, task: &Task) -> bool {
        differs_from(self.source, task, node_of(task, self.tables))
    }

    /// Reconciles the slot: replaces failed and displaced tasks, starts tasks that are due, and
    /// stops replaced ones. For a global service it also creates the missing task, or stops one
    /// that should not be there.
    pub(super) fn reconcile(&self, started: UnixMicros, rng: &mut dyn Rng) -> Decision {
        // First, or the new task of the move could still replace the old one.
        if self.has_withdrawn_move() {
            let mut decision = self.give_up_move();
            decision.again(self.now.into());
            return decision;
        }
        let mut decision = Decision::default();
        for task in &self.outdated {
            if let Some(state) = retired_state(self.tables, self.service, task) {
                decision.desire(task, state);
            }
        }
        if is_idle(self.tables, self.service) {
            return decision;
        }
        let waits = self.tasks.iter().filter(|task| is_wanted(task));
        if let Some(until) = waits.filter_map(|task| self.waits_for_node(task)).min() {
            decision.again(until);
        }
        let eligibility = self.eligibility();
        match eligibility {
            Eligibility::NodeRemoved => {
                self.tasks.iter().filter_map(|t| id(t)).for_each(|id| {
                    decision.changes.push(Change::Delete(id));
                });
                return decision;
            }
            Eligibility::Ineligible => {
                let unfinished = |task: &&&Arc<Task>| is_wanted(task) && !is_completed(task);
                for task in self.tasks.iter().filter(unfinished) {
                    decision.desire(task, TaskState::Shutdown);
                }
                return decision;
            }
            Eligibility::Eligible | Eligibility::KeepsTask => {}
        }
        let wanted = self.wanted();
        if !self.is_global() && self.tasks.iter().any(|task| is_completed(task)) {
            // A task that was given up with its node has completed after all, so its replacement
            // must not run.
            let unfinished = wanted.iter().filter(|task| !is_completed(task));
            unfinished.for_each(|task| decision.desire(task, TaskState::Shutdown));
            return decision;
        }
        let (failed, healthy): (Vec<_>, Vec<_>) =
            wanted.iter().copied().partition(|task| self.is_failed(task));
        if self.restart_last_good(&failed, &healthy, eligibility, started, rng, &mut decision) {
            return decision;
        }
        let kept = self.drop_replaced(&healthy, &mut decision);
        let replaced =
            self.replace_failed(&failed, &kept, eligibility, started, rng, &mut decision);
        for task in &kept {
            if task.desired_state == TaskState::Preparing as i32 {
                self.take_over(task, &kept, started, &mut decision)
            } else {
                self.start_when_due(task, started, &mut decision)
            }
        }
        if self.is_global() && !replaced && eligibility == Eligibility::Eligible && self.is_vacant()
        {
            self.fill(rng, &mut decision);
        }
        decision.in_progress |= kept.len() + usize::from(replaced) > 1;
        decision.vacant = !self.is_global() && self.is_vacant();
        let is_outdated = !replaced
            && !is_job(self.service)
            && !is_paused(self.service)
            && eligibility == Eligibility::Eligible
            && matches!(&kept[..], [one] if self.is_dirty(one))
            && !has_no_attempt_left(self.service, &self.tasks);
        decision.stale = is_outdated && decision.changes.is_empty();
        // The next pass reports it. Otherwise its update would wait for the next crash or reboot.
        decision.in_progress |= is_outdated && !decision.stale;
        decision
    }

    /// Updates the slot to the service's spec, with an existing up-to-date task or a new one.
    pub(super) fn replace(&self, start_first: bool, rng: &mut dyn Rng) -> Replacement {
        let mut decision = Decision { in_progress: true, ..Decision::default() };
        let occupants = self.occupants();
        let newest_clean = || occupants.iter().rev().find(|t| is_alive(t) && !self.is_dirty(t));
        let is_updatable = !occupants.is_empty()
            || awaits_rollback(self.service, &self.tasks)
            || is_failing(self.service, &self.tasks)
            || !self.is_global() && last_task(&self.tasks).is_none();
        if !is_updatable || self.eligibility() != Eligibility::Eligible {
            return Replacement::default();
        }
        if let Some(clean) = newest_clean() {
            // A slot that returns to the stable spec may have its task from a start-first update.
            let starts_first = start_first || UpdatePlan::of(self.service).start_first;
            let waits = clean.desired_state == TaskState::Preparing as i32
                || starts_first && !is_ready(clean);
            if !waits {
                for task in occupants.iter().filter(|t| is_wanted(t) && t.id != clean.id) {
                    decision.desire(task, TaskState::Shutdown);
                }
            }
            return Replacement { decision, task: Some(Arc::clone(clean)) };
        }
        // Without an occupant no task serves, so the new one waits for any that is still stopping.
        if start_first && !occupants.is_empty() {
            let alive: Vec<_> = self.wanted().into_iter().filter(|task| !has_ended(task)).collect();
            self.drop_replaced(&alive, &mut decision);
            let mut task = self.new_task_beside_old(rng);
            task.desired_state = TaskState::Running.into();
            decision.changes.push(Change::Create(Box::new(task.clone())));
            return Replacement { decision, task: Some(Arc::new(task)) };
        }
        let wanted = self.wanted();
        let serving = self.task_to_keep(&wanted);
        for task in wanted.iter().filter(|task| serving.is_none_or(|kept| kept.id != task.id)) {
            decision.desire(task, TaskState::Shutdown);
        }
        if let Some(old) = serving {
            let task = self.create_successor(old, rng, &mut decision);
            return Replacement { decision, task: Some(task) };
        }
        // The new task waits only for an old one that is on a reachable node.
        let running = |task: &&Arc<Task>| {
            state(task) >= TaskState::Assigned as i32
                && !has_ended(task)
                && !self.has_lost_its_node(task)
        };
        // The old task of a sticky slot may run again when its node is back.
        let may_write = || {
            let is_sticky = is_sticky_slot(self.tables, self.source);
            self.tasks
                .iter()
                .any(|task| is_on_worker(task) && (is_sticky || stays_on_node(self.tables, task)))
        };
        let desired = if self.tasks.iter().any(running) || may_write() {
            TaskState::Ready
        } else {
            TaskState::Running
        };
        if desired == TaskState::Ready && may_write() {
            decision.again(self.now.into());
        }
        let task = self.create(desired, rng, &mut decision);
        Replacement { decision, task: Some(task) }
    }

    /// Once an up-to-date task runs that stays on its node, drops the others, which it has
    /// replaced. Until then one outdated task stays: the newest that runs, or else the oldest. The
    /// others are from updates that were superseded.
    fn drop_replaced(
        &self,
        healthy: &[&'a Arc<Task>],
        decision: &mut Decision,
    ) -> Vec<&'a Arc<Task>> {
        if healthy.len() < 2 {
            return healthy.to_vec();
        }
        let stays = |task: &Task| !self.is_dirty(task) && TaskMove::planned(task).is_none();
        let keeper = healthy.iter().rev().find(|task| is_ready(task) && stays(task));
        let mut outdated = healthy.iter().filter(|task| self.is_dirty(task));
        let serving = outdated.clone().rfind(|task| is_ready(task)).or_else(|| outdated.next());
        let is_kept = |task: &&Arc<Task>| match keeper {
            Some(keeper) => task.id == keeper.id,
            None => !self.is_dirty(task) || serving.is_some_and(|serving| task.id == serving.id),
        };
        let (kept, dropped): (Vec<_>, Vec<_>) = healthy.iter().copied().partition(is_kept);
        dropped.into_iter().for_each(|task| decision.desire(task, TaskState::Shutdown));
        kept
    }

    /// Shuts down the failed tasks. Returns whether one of them is replaced.
    pub(super) fn replace_failed(
        &self,
        failed: &[&'a Arc<Task>],
        healthy: &[&'a Arc<Task>],
        eligibility: Eligibility,
        started: UnixMicros,
        rng: &mut dyn Rng,
        decision: &mut Decision,
    ) -> bool {
        let Some((newest, others)) = failed.split_last() else { return false };
        for task in others {
            decision.desire(task, TaskState::Shutdown);
        }
        let now = UnixMicros::from(self.now);
        // The task failed during its restart delay. Its replacement must not start any sooner.
        if (newest.desired_state == TaskState::Ready as i32 || predecessor(newest).is_some())
            && let Start::At(due) = start(newest, &self.others(newest), self.tables, now, started)
        {
            decision.again(due);
            decision.in_progress = true;
            return true;
        }
        decision.desire(newest, TaskState::Shutdown);
        // Another task covers it, unless that one is the outdated task that it was to replace.
        let covered = healthy.iter().any(|other| self.is_dirty(newest) || !self.is_dirty(other));
        let paused =
            self.is_global() && eligibility == Eligibility::KeepsTask && !is_job(self.service);
        if covered || paused || !may_restart(newest, &self.tasks) {
            return false;
        }
        if !healthy.is_empty() && self.has_failed_update(newest) {
            return false;
        }
        if let Some(old) = healthy.last().filter(|_| !UpdatePlan::of(self.service).start_first) {
            let task = self.create_successor(old, rng, decision);
            decision.moved = id(&task).filter(|_| !ended_by_itself(newest));
            return true;
        }
        let mut task =
            if healthy.is_empty() { self.new_task(rng) } else { self.new_task_beside_old(rng) };
        task.desired_state = TaskState::Ready.into();
        let mut stopped = Task::clone(newest);
        stopped.desired_state = TaskState::Shutdown.into();
        stopped
            .annotations
            .get_or_insert_default()
            .labels
            .extend(leaving::label_for(self.tables, newest));
        let mut before = self.others(newest);
        let stopped = Arc::new(stopped);
        before.push(&stopped);
        with_created(&mut task, self.now);
        match start(&task, &before, self.tables, now, started) {
            Start::Now => task.desired_state = goal(self.service).into(),
            Start::At(at) | Start::AfterStop(at) => {
                decision.again(at);
                decision.in_progress = true;
            }
        }
        task.meta = None;
        decision.moved = id(&task).filter(|_| !ended_by_itself(newest));
        decision.changes.push(Change::Create(Box::new(task)));
        true
    }

    /// Gives a vacant slot a task. Unless the service allows two at once, it waits for those that
    /// are still stopping.
    pub(super) fn fill(&self, rng: &mut dyn Rng, decision: &mut Decision) {
        let mut task = self.new_task(rng);
        let mut earlier = self.tasks.iter().chain(&self.outdated);
        if waits_for_client(&task) {
            task.desired_state = TaskState::Ready.into();
        } else if earlier.any(|task| is_stopping(task, node_of(task, self.tables)))
            && !UpdatePlan::of(self.service).start_first
            || sticky::has_earlier_writer(self.tables, &task)
        {
            task.desired_state = TaskState::Ready.into();
            decision.again(self.now.into());
            decision.in_progress = true;
        }
        decision.changes.push(Change::Create(Box::new(task)));
    }

    /// Starts a READY task once it is due, unless its node is still preparing it.
    fn start_when_due(&self, task: &Arc<Task>, started: UnixMicros, decision: &mut Decision) {
        // Its successor may have stopped it in this pass.
        let stop = id(task).map(|id| Change::Desire(id, TaskState::Shutdown));
        if task.desired_state != TaskState::Ready as i32
            || waits_for_client(task)
            || stop.is_some_and(|stop| decision.changes.contains(&stop))
        {
            return;
        }
        match start(task, &self.others(task), self.tables, self.now.into(), started) {
            Start::Now if is_being_prepared(task) => decision.in_progress = true,
            Start::Now => decision.desire(task, goal(self.service)),
            Start::At(at) | Start::AfterStop(at) => {
                decision.again(at);
                decision.in_progress = true;
            }
        }
    }

    pub(super) fn create(
        &self,
        desired: TaskState,
        rng: &mut dyn Rng,
        decision: &mut Decision,
    ) -> Arc<Task> {
        let mut task = self.new_task(rng);
        if !is_job(self.service) {
            task.desired_state = desired.into();
        }
        decision.changes.push(Change::Create(Box::new(task.clone())));
        Arc::new(task)
    }

    /// Creates a new task for the slot.
    pub(super) fn new_task(&self, rng: &mut dyn Rng) -> Task {
        let cluster = cluster::get(self.tables).map(|cluster| &**cluster);
        let mut task = new_task(cluster, self.source, self.at.slot, self.now, rng);
        count_restarts(&mut task, &self.tasks, self.now.into());
        if let Some(earlier) = self.tasks.iter().rfind(|earlier| earlier.spec == task.spec) {
            slot_failures::inherit(&mut task, earlier, UnixMicros::from(self.now).into());
        }
        sticky::pin(self.tables, self.source, &mut task);
        task
    }

    /// Creates a new task that starts while the old one is still serving.
    pub(super) fn new_task_beside_old(&self, rng: &mut dyn Rng) -> Task {
        let mut task = self.new_task(rng);
        self.source.spec().into_iter().for_each(|spec| readiness::mark(&mut task, spec));
        task
    }

    /// Decides whether the service should have a task in this slot. Numbered slots are always
    /// eligible.
    fn eligibility(&self) -> Eligibility {
        let Slot::Node(node) = self.at.slot else { return Eligibility::Eligible };
        let node = self.tables.get::<skep_proto::swarmkit::Node>(&node).map(|node| &**node);
        if waits_until(self.service, node).is_some_and(|until| until > self.now.into()) {
            return Eligibility::KeepsTask;
        }
        if is_job(self.service) {
            job_eligibility(self.service, node)
        } else {
            eligibility_for(self.source, node)
        }
    }

    fn is_global(&self) -> bool {
        matches!(self.at.slot, Slot::Node(_))
    }

    /// Whether the task needs a replacement: it failed, the node that it runs on keeps no tasks,
    /// its volume is locked, or its job has got another spec before it could start.
    pub(super) fn is_failed(&self, task: &Task) -> bool {
        let displaced = || {
            !task.node_id.is_empty()
                && is_unavailable(node_of(task, self.tables))
                && self.waits_for_node(task).is_none()
        };
        has_failed(task)
            || (!is_completed(task) && (displaced() || must_stop(task)))
            || (is_unstarted_job_task(task) && self.is_dirty(task))
    }

    /// Returns until when the service waits for the task's node, if that is down and the wait has
    /// not ended.
    fn waits_for_node(&self, task: &Task) -> Option<UnixMicros> {
        let until = waits_until(self.service, node_of(task, self.tables));
        until.filter(|until| *until > self.now.into())
    }

    pub(super) fn has_lost_its_node(&self, task: &Task) -> bool {
        is_down_or_removed(self.tables, &task.node_id)
    }

    /// Returns the other tasks of the slot. They count as earlier than `task`, regardless of the
    /// clocks of the managers that created them.
    pub(super) fn others(&self, task: &Task) -> Vec<&'a Arc<Task>> {
        // Tasks of earlier runs of a job matter only until they have stopped.
        let earlier_runs = self.outdated.iter().filter(|other| !is_wanted(other));
        earlier_runs.chain(&self.tasks).copied().filter(|other| other.id != task.id).collect()
    }
}

impl Decision {
    pub(super) fn desire(&mut self, task: &Task, state: TaskState) {
        self.changes.extend(id(task).map(|id| Change::Desire(id, state)));
    }

    /// Reconciles again at this time at the latest.
    pub(super) fn again(&mut self, at: UnixMicros) {
        self.recheck_at = Some(self.recheck_at.map_or(at, |other| other.min(at)));
    }
}

/// Splits tasks into those of the job's present run and the rest; all are present where the service
/// is no job.
pub(super) fn split_by_run<'a>(
    service: &Service,
    tasks: Vec<&'a Arc<Task>>,
) -> (Vec<&'a Arc<Task>>, Vec<&'a Arc<Task>>) {
    tasks.into_iter().partition(|task| is_current_run(service, task))
}

/// Whether the task belongs to the job's present run; true for every task of a service that is no
/// job.
pub fn is_current_run(service: &Service, task: &Task) -> bool {
    let run = service.job_status.as_ref().and_then(|status| status.job_iteration);
    !is_job(service) || task.job_iteration == run
}

/// Returns the desired state for the service's tasks: `Complete` for a job, otherwise `Running`.
fn goal(service: &Service) -> TaskState {
    if is_job(service) { TaskState::Complete } else { TaskState::Running }
}

/// Whether the task belongs to a job, and no worker can have started it.
pub(super) fn is_unstarted_job_task(task: &Task) -> bool {
    is_of_job(task)
        && (state(task) <= TaskState::Pending as i32
            || task.desired_state == TaskState::Ready as i32)
}

/// Whether a node is preparing the task, which must not change meanwhile. An engine cancels its
/// current step at any change, and with the containerd image store it may then reject the task.
pub(super) fn is_being_prepared(task: &Task) -> bool {
    is_on_worker(task) && state(task) < TaskState::Ready as i32
}

/// Returns whether the task belongs to `skep run`, whose client starts it after attaching to the
/// output.
fn waits_for_client(task: &Task) -> bool {
    purpose_of_task(task) == Some(Purpose::Run)
}

fn is_completed(task: &Task) -> bool {
    is_of_job(task) && state(task) == TaskState::Complete as i32
}

/// Sets the creation time that the transaction will give the task.
fn with_created(task: &mut Task, now: Timestamp) {
    task.meta.get_or_insert_default().created_at = Some(now);
}

/// Returns the number of replicas, or `None` if the service is not replicated.
pub(super) fn replicas(service: &Service) -> Option<u64> {
    match service.spec.as_ref()?.mode.as_ref()? {
        Mode::Replicated(replicated) => Some(replicated.replicas),
        _ => None,
    }
}
