//! Start-first updates that can never succeed, because the new task needs a resource that only the
//! old task has. Such a slot counts as failed, so that the update ends with its failure action
//! instead of waiting for ever.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use skep_objects::task::{is_wanted, state};
use skep_proto::{
    ids::TaskId,
    swarmkit::{Service, Task, TaskState},
};
use skep_scheduler::waits_for_predecessor;
use skep_store::Tables;

use super::{
    reconcile_state::{ReconcileState, Wake},
    task::{SlotId, slot_of, tasks_at},
    unix_micros::UnixMicros,
    update::machine::TaskEvent,
};

/// How long a new task may wait for a node before it is checked for being blocked. This is longer
/// than a short network outage, and longer than other tasks take to stop.
const START_WAIT: Duration = Duration::from_secs(10);

/// Returns the other wanted tasks in the task's slot.
pub fn predecessors(tables: &Tables, task: &Task) -> Vec<Arc<Task>> {
    let at = tables.get_text::<Service>(&task.service_id).and_then(|service| {
        Some(SlotId { service: service.id.parse().ok()?, slot: slot_of(service, task)? })
    });
    let tasks = at.map(|at| tasks_at(tables, at)).unwrap_or_default();
    let others = tasks.into_iter().filter(|other| other.id != task.id && is_wanted(other));
    others.cloned().collect()
}

impl ReconcileState {
    /// Reports new tasks that can never start to their updates.
    pub(super) fn plan_blocked(&mut self, tables: &Tables, now: UnixMicros) {
        let mut wakes = Vec::new();
        // Loaded only when needed: it reads every task.
        let mut scheduler: Option<skep_scheduler::SchedulerState> = None;
        for service in &self.due_updates {
            let Some(known) = self.services.get_mut(service) else { continue };
            let update = known.update.as_mut().filter(|update| update.plan.start_first);
            let Some(update) = update.filter(|_| known.blocked_asked_at <= now) else { continue };
            let waits = |task: &&Arc<Task>| state(task) <= TaskState::Pending as i32;
            let starting = update.starting().into_iter();
            let waiting: Vec<(TaskId, &Arc<Task>)> = starting
                .filter_map(|id| Some((id, tables.get::<Task>(&id).filter(waits)?)))
                .collect();
            let due = |task: &Task| UnixMicros::created(task).after(START_WAIT);
            let Some(first) = waiting.iter().map(|(_, task)| due(task)).min() else { continue };
            for (id, task) in waiting.into_iter().filter(|(_, task)| due(task) <= now) {
                let at = SystemTime::from(now);
                let state = scheduler
                    .get_or_insert_with(|| skep_scheduler::SchedulerState::load(tables, at));
                if waits_for_predecessor(state, task, &predecessors(tables, task), at) {
                    update.task_changed(id, TaskEvent::Ended, now);
                }
            }
            let latest = now.after(START_WAIT);
            known.blocked_asked_at = if first > now { first.min(latest) } else { latest };
            wakes.push((known.blocked_asked_at, *service));
        }
        for (at, service) in wakes {
            self.wake_at(at, Wake::Update(service));
        }
    }
}
