//! Turns commits into work: the slots, services and tasks to reconcile. The cost of an event does
//! not depend on the size of its service.

use std::sync::Arc;

use skep_objects::{
    cluster::{STICKY_DEFAULT_LABEL, switch},
    service::{
        is_global,
        readiness::{awaited_port, is_ready},
        update_phase::UpdatePhase,
    },
    task::{
        ended_by_itself, has_ended, has_failed, is_wanted, state, strays,
        task_end::{has_finished, was_interrupted},
    },
    volumes::must_stop,
};
use skep_proto::{
    canary::step_message,
    ids::{NodeId, ServiceId, TaskId},
    leaving::is_leaving,
    swarmkit::{Cluster, Node, Service, Task, TaskState},
};
use skep_store::{Change, Commit, Event};

use super::{
    cluster_volumes::waits_for_release,
    nodes::{is_unavailable, matters},
    reaper::{history_limit, is_deletable},
    reconcile_state::{ReconcileState, TrackedService},
    task::SlotId,
    unix_micros::UnixMicros,
    update::{config::is_paused, machine::TaskEvent},
};

impl ReconcileState {
    /// Applies a commit.
    pub(super) fn observe(&mut self, commit: &Commit, now: UnixMicros) {
        for event in &commit.events {
            match event {
                Event::Task(change) => self.observe_task(change, now),
                Event::Service(change) => self.observe_service(change),
                Event::Node(change) => {
                    self.moves.observe_node(change.id.into(), change.new.as_deref(), now);
                    self.observe_node(change);
                }
                Event::Cluster(change) => self.observe_cluster(change),
                _ => {}
            }
        }
    }

    fn observe_node(&mut self, change: &Change<Node>) {
        let (old, new) = (change.old.as_deref(), change.new.as_deref());
        if !matters(old, new) {
            return;
        }
        let id = NodeId(change.id);
        if is_unavailable(new) {
            self.available_nodes.remove(&id);
        } else {
            self.available_nodes.insert(id);
        }
        self.changed_nodes.insert(id);
    }

    fn observe_cluster(&mut self, change: &Change<Cluster>) {
        let limit = |cluster: &Option<Arc<Cluster>>| cluster.as_deref().map(history_limit);
        self.history_cut |= limit(&change.old) != limit(&change.new);
        let is_sticky =
            |cluster: &Option<Arc<Cluster>>| switch(cluster.as_deref(), STICKY_DEFAULT_LABEL);
        if is_sticky(&change.new) != is_sticky(&change.old) {
            self.dirty.extend(self.services.keys());
        }
    }

    fn observe_service(&mut self, change: &Change<Service>) {
        let id = ServiceId(change.id);
        match (&change.old, &change.new) {
            (_, None) => {
                self.forget(id);
                self.removed.insert(id);
            }
            (None, Some(service)) => {
                self.services.insert(id, TrackedService::of(service));
                self.dirty.insert(id);
            }
            (Some(old), Some(new)) => {
                // Status fields, such as the endpoint and most of the update status, do not count.
                let asked = old.spec_version != new.spec_version
                    || old.job_status != new.job_status
                    || old.spec != new.spec
                    || (is_paused(old) && !is_paused(new))
                    || step_message(old) != step_message(new)
                    || has_finished_update(old, new);
                if asked {
                    self.dirty.insert(id);
                }
            }
        }
    }

    fn observe_task(&mut self, change: &Change<Task>, now: UnixMicros) {
        let (old, new) = (change.old.as_deref(), change.new.as_deref());
        let Some(task) = new.or(old) else { return };
        let id = TaskId(change.id);

        if new.is_some_and(is_deletable) {
            self.deletable.insert(id);
        }
        if !old.is_some_and(is_leaving) {
            self.time_leaving(task, now);
        }

        let Ok(service) = task.service_id.parse::<ServiceId>() else { return };
        let Some(known) = self.services.get_mut(&service) else {
            if new.is_some() {
                self.orphan_tasks.insert(id);
            }
            return;
        };
        let Some(slot) = known.slot_of(task) else { return };
        let at = SlotId { service, slot };

        if let Some(task) = new {
            self.moves.observe_task(at, task, now);
        }
        if let Some(update) = &mut known.update
            && update.watches(id)
            && let Some(event) = task_event(new)
        {
            update.task_changed(id, event, now);
            self.due_updates.insert(service);
        }

        if self.counts(known_is_job(self.services.get(&service)), at, old, new) {
            self.touched.insert(at);
        }
        if self.overfull.contains(&at) && new.is_none_or(has_ended) {
            self.prunable.insert(at);
        }
    }

    /// Whether a change of a task requires reconciling its slot.
    fn counts(&self, job: bool, at: SlotId, old: Option<&Task>, new: Option<&Task>) -> bool {
        let Some(new) = new else {
            return job || self.in_progress.contains(&at) || old.is_some_and(is_wanted);
        };
        let has_begun = |test: fn(&Task) -> bool| test(new) && !old.is_some_and(test);
        if has_begun(must_stop) || has_begun(waits_for_release) || has_begun(strays::is_replaced) {
            return true;
        }
        let turned =
            |old: &Task| has_ended(old) != has_ended(new) || old.desired_state != new.desired_state;
        let came_up = |old: &Task| !has_come_up(old) && has_come_up(new);
        // A new task takes over, or starts, when it is prepared.
        let prepared = |old: &Task| {
            let ready = TaskState::Ready as i32;
            new.desired_state <= ready && state(old) < ready && state(new) >= ready
        };
        if self.in_progress.contains(&at)
            && old.is_some_and(|old| turned(old) || came_up(old) || prepared(old))
        {
            return true;
        }
        let moved = old.is_none_or(|old| old.node_id != new.node_id) && !new.node_id.is_empty();
        let misplaced = moved
            && new.node_id.parse().is_ok_and(|node: NodeId| !self.available_nodes.contains(&node));
        let failed = is_wanted(new) && (has_failed(new) || misplaced);
        // A job continues when a task is done or given up.
        failed || (job && old.is_some_and(turned))
    }
}

/// Whether slots may have to change because an update has failed or ended: they return to their
/// last good spec, or a global service leaves the nodes that its constraints exclude.
fn has_finished_update(old: &Service, new: &Service) -> bool {
    let (before, phase) = (UpdatePhase::of(old), UpdatePhase::of(new));
    let placement = new.spec.as_ref().and_then(|spec| spec.task.as_ref()?.placement.as_ref());
    let excludes_nodes = is_global(new) && placement.is_some_and(|all| !all.constraints.is_empty());
    before != phase && (phase.has_failed() || phase.has_ended() && excludes_nodes)
}

fn has_come_up(task: &Task) -> bool {
    state(task) >= TaskState::Running as i32 && awaited_port(task).is_none()
}

fn known_is_job(known: Option<&TrackedService>) -> bool {
    known.is_some_and(|known| known.job)
}

/// Returns the event to report to an update that monitors the task. Returns `None` if the cluster
/// ended the task, because its slot then gets another task, which is reported instead.
fn task_event(task: Option<&Task>) -> Option<TaskEvent> {
    let Some(task) = task else { return Some(TaskEvent::Stopped) };
    if !is_wanted(task) || has_finished(task) {
        return Some(TaskEvent::Stopped);
    }
    match state(task) {
        _ if was_interrupted(task) => Some(TaskEvent::Interrupted),
        state if state > TaskState::Running as i32 => {
            ended_by_itself(task).then_some(TaskEvent::Ended)
        }
        _ => is_ready(task).then_some(TaskEvent::Running),
    }
}
