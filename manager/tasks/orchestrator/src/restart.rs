//! Restart policy: whether an ended task is replaced, how often, and when the replacement starts.
//!
//! Nothing of this is kept in memory. The newest task carries the restart count of its slot, and
//! start times follow from the timestamps of the tasks. So a new leader decides as the old one
//! would have.

use std::{sync::Arc, time::Duration};

use skep_objects::{
    node::{is_down, is_drained},
    service::one_off::is_only_attempt,
    task::{
        ended_by_itself, has_ended, is_of_job, is_on_worker, is_wanted, restart_delay,
        slot_failures::failure_times,
        state,
        task_end::{has_completed, is_failed_one_shot, was_interrupted},
    },
    volumes::must_stop,
};
use skep_proto::{
    leaving::is_leaving,
    sticky::pinned_node,
    swarmkit::{Node, RestartPolicy, Service, Task, TaskState, restart_policy::RestartCondition},
};
use skep_store::Tables;

use super::{
    cluster_volumes::exclude_each_other,
    moves::updated_at,
    restart_count::Restarts,
    sticky::has_earlier_writer,
    unix_micros::{UnixMicros, span},
    update::UpdatePlan,
};

/// The longest delay of a new attempt beside a task of another spec. The operator may have asked
/// for it.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(5);
/// How long a replacement waits for its predecessor to stop, before the worker is considered hung
/// (SwarmKit's limit).
const STOP_TIMEOUT: Duration = Duration::from_secs(60);
/// The time for a worker to kill a task after its stop grace period, and to report that.
const KILL_TIMEOUT: Duration = Duration::from_secs(30);

/// When a replacement may start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Start {
    /// The replacement may start at once.
    Now,
    /// The replacement must not start before this time.
    At(UnixMicros),
    /// When the predecessors have stopped, and at this time at the latest.
    AfterStop(UnixMicros),
}

fn policy(task: &Task) -> Option<&RestartPolicy> {
    task.spec.as_ref()?.restart.as_ref()
}

/// Returns the maximum number of restarts, or `None` if it is unlimited.
pub(super) fn attempts_max(task: &Task) -> Option<u64> {
    policy(task).map(|policy| policy.max_attempts).filter(|&max| max > 0)
}

/// Why an ended task is not replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoRestartReason {
    /// The restart policy allows no restarts.
    PolicyNone,
    /// The task has completed.
    Done,
    /// The task was restarted as often as its policy allows.
    AttemptsUsedUp(u64),
}

/// Whether the policy allows a replacement. `tasks` are all tasks of the slot, oldest first.
pub(super) fn may_restart(task: &Task, tasks: &[&Arc<Task>]) -> bool {
    no_restart_reason(task, tasks).is_none()
}

/// Returns why the task is not replaced, or `None` if it is. The restart policy applies only to
/// tasks that ended by themselves. A task that the cluster ended is always replaced, and that does
/// not count as an attempt. The exception is the task of a one-off job, because a migration must
/// not run twice.
///
/// A slot is restarted at most `max_attempts` times under one spec. With a window, only restarts
/// within it count, looking back from the end of the task. A window that is not longer than the
/// delay could never contain two restarts. In that case, a restart counts if its task lived for
/// less than the window.
pub(super) fn no_restart_reason(task: &Task, tasks: &[&Arc<Task>]) -> Option<NoRestartReason> {
    if is_only_attempt(task) {
        return Some(NoRestartReason::PolicyNone);
    }
    if !ended_by_itself(task) || must_stop(task) {
        return None;
    }
    let condition = policy(task).map_or(RestartCondition::Any, |policy| policy.condition());
    let done = has_completed(task);
    match condition {
        RestartCondition::None => return Some(NoRestartReason::PolicyNone),
        RestartCondition::OnFailure if done => return Some(NoRestartReason::Done),
        // One that was restarted before had been interrupted, so it may be a server after all.
        // After a reboot, it may also fail because its database is not up yet.
        RestartCondition::OnFailure
            if is_failed_one_shot(task) && is_first_attempt(task, tasks) =>
        {
            return Some(NoRestartReason::PolicyNone);
        }
        RestartCondition::Any if done && is_of_job(task) => return Some(NoRestartReason::Done),
        _ => {}
    }
    let max = attempts_max(task).filter(|_| uses_an_attempt(task))?;
    let restarts = restarts(task, tasks);
    let counted = match window(task) {
        None => restarts.count(),
        Some(window) if window > restart_delay(task) => {
            let ended = ended_at(task);
            restarts.count_if(|created| ended.since(created) < window)
        }
        Some(window) if lived(task) < window => restarts.count(),
        Some(_) => 0,
    };
    (counted >= max).then_some(NoRestartReason::AttemptsUsedUp(max))
}

/// Whether the slot has had no earlier task since the last change of its service.
fn is_first_attempt(task: &Task, tasks: &[&Arc<Task>]) -> bool {
    let mut earlier = tasks.iter().take_while(|other| other.id != task.id);
    earlier.all(|other| other.spec_version != task.spec_version)
}

/// Whether the restart of the task counts towards `max_attempts`. Otherwise enough reboots would
/// end a healthy service. For a job, the limit also says how often its work may be begun.
fn uses_an_attempt(task: &Task) -> bool {
    ended_by_itself(task) && (is_of_job(task) || !was_interrupted(task))
}

/// Returns the restarts of the slot under the task's spec, up to the one that created the task.
/// Each task carries the count of the restarts before it. Where that is missing, it is computed
/// from the existing tasks.
fn restarts(task: &Task, tasks: &[&Arc<Task>]) -> Restarts {
    let mut restarts = Restarts::default();
    let mut before: Option<&Task> = None;
    let of_spec = |other: &&&Arc<Task>| is_of_same_spec(other, task);
    let count = tasks.iter().position(|other| other.id == task.id).map_or(tasks.len(), |at| at + 1);
    for other in tasks[..count].iter().filter(of_spec) {
        match (Restarts::told_by(other), before) {
            (Some(told), _) => restarts = told,
            (None, Some(before)) => follow(&mut restarts, before, UnixMicros::created(other)),
            (None, None) => {}
        }
        before = Some(other);
    }
    restarts
}

/// Counts a task that took the place of `before`, if that was a restart.
fn follow(restarts: &mut Restarts, before: &Task, created: UnixMicros) {
    let Some(max) = attempts_max(before) else { return };
    if window(before)
        .is_some_and(|window| window <= restart_delay(before) && lived(before) >= window)
    {
        restarts.clear();
    }
    if uses_an_attempt(before) {
        restarts.add(created, max);
    }
}

/// Writes into a new task how often its slot was restarted, where that is limited. `tasks` are
/// those before it. The count begins again after another spec, and when the slot gets a new start.
pub(super) fn count_restarts(new: &mut Task, tasks: &[&Arc<Task>], now: UnixMicros) {
    let before = tasks.iter().rev().find(|task| is_of_same_spec(task, new));
    if let Some(before) = before
        && attempts_max(new).is_some()
    {
        let is_restart =
            tasks.last().is_some_and(|last| last.id == before.id) && may_restart(before, tasks);
        let mut restarts = Restarts::default();
        if is_restart {
            restarts = self::restarts(before, tasks);
            follow(&mut restarts, before, now);
        }
        restarts.tell(new);
    }
}

/// Returns whether the restarts of two tasks count together. A slot that was removed and filled
/// again starts from zero.
fn is_of_same_spec(one: &Task, other: &Task) -> bool {
    has_same_version(one, other)
        && one.job_iteration == other.job_iteration
        && one.desired_state < TaskState::Remove as i32
}

/// Returns whether two tasks have the same spec version. A task of an earlier spec has no version
/// if it was given other ports, so the specs are compared then.
fn has_same_version(one: &Task, other: &Task) -> bool {
    match (one.spec_version, other.spec_version) {
        (Some(one), Some(other)) => one == other,
        (None, None) => true,
        _ => one.spec == other.spec,
    }
}

fn window(task: &Task) -> Option<Duration> {
    policy(task).and_then(|policy| policy.window).map(span).filter(|window| !window.is_zero())
}

/// Returns how long the task lived, not counting its restart delay.
fn lived(task: &Task) -> Duration {
    ended_at(task).since(UnixMicros::created(task).after(restart_delay(task)))
}

fn ended_at(task: &Task) -> UnixMicros {
    task.status.as_ref().map(UnixMicros::of_status).unwrap_or_default()
}

/// Returns when a task with the desired state READY may start. `others` are the other tasks of its
/// slot, oldest first.
///
/// The task waits for the restart delay if its predecessor ended or was lost, and for all
/// predecessors that are stopping. After a change of the spec, or a move from a drained node, there
/// is no delay, because nothing failed.
///
/// The stop timeout begins no earlier than this orchestrator `started`. Before that, the worker may
/// have had no leader to hear from, and times may have come from a different clock.
pub(super) fn start(
    new: &Task,
    others: &[&Arc<Task>],
    tables: &Tables,
    now: UnixMicros,
    started: UnixMicros,
) -> Start {
    let created = UnixMicros::created(new);
    let delay =
        others.last().map_or_else(|| restart_delay(new), |old| delay_after(old, new, tables));
    if created.is_recent(delay, now) {
        return Start::At(created.after(delay));
    }
    // The failed task may be deleted, or be older than one of the last good spec.
    if others.last().is_some_and(|last| last.spec != new.spec)
        && let Some(failed_at) = failure_times(new).pop().map(UnixMicros::from)
        && let delay = restart_delay(new).min(RETRY_DELAY_MAX)
        && failed_at.is_recent(delay, now)
    {
        return Start::At(failed_at.after(delay));
    }
    let stopping = |task: &&Arc<Task>| is_stopping(task, node_of(task, tables));
    // No timeout allows two writers. The store does not show yet that a task is stopped in this
    // transaction.
    let pinned = pinned_node(new);
    let may_write = |old: &&Arc<Task>| {
        let has_local_data = pinned.is_some() && old.node_id.parse().ok() == pinned;
        !is_wanted(old)
            && is_on_worker(old)
            && (has_local_data || exclude_each_other(tables, old, new))
    };
    if others.iter().any(may_write) || has_earlier_writer(tables, new) {
        return Start::AfterStop(now.next_second());
    }
    if others.iter().any(|old| is_leaving(old)) {
        let service = tables.get_text::<Service>(&new.service_id);
        return if service.is_some_and(|service| UpdatePlan::of(service).start_first) {
            Start::Now
        } else {
            Start::AfterStop(now.after(STOP_TIMEOUT))
        };
    }
    // The predecessor is told later than the new task is made if it moves, or was leaving.
    let told = others.iter().filter(|old| stopping(old)).map(|old| updated_at(old)).max();
    let told = told.map_or(created, |told| told.max(created));
    let since = if told > now.after(STOP_TIMEOUT) { started } else { told.max(started) };
    let timeout = others.iter().filter(|old| stopping(old)).map(|old| stop_timeout(old)).max();
    match timeout.map(|timeout| since.after(timeout)) {
        Some(limit) if limit > now => Start::AfterStop(limit),
        _ => Start::Now,
    }
}

/// Returns how long a task may take to stop. Until then it may still use its ports and volumes.
fn stop_timeout(task: &Task) -> Duration {
    let grace_period = task.container().and_then(|container| container.stop_grace_period);
    STOP_TIMEOUT.max(grace_period.map_or(Duration::ZERO, span).saturating_add(KILL_TIMEOUT))
}

/// Returns the restart delay that `new` must observe after its predecessor `old`.
pub(super) fn delay_after(old: &Task, new: &Task, tables: &Tables) -> Duration {
    let node = node_of(old, tables);
    let of_same_spec = has_same_version(old, new);
    let drained = node.is_some_and(is_drained);
    let ended_before = has_ended(old) && ended_at(old) <= UnixMicros::created(new);
    if of_same_spec && !drained && !is_wanted(old) && (ended_before || node.is_none_or(is_down)) {
        restart_delay(old)
    } else {
        Duration::ZERO
    }
}

/// Whether the task should stop, and its worker has not confirmed it yet.
pub(super) fn is_stopping(task: &Task, node: Option<&Node>) -> bool {
    let with_worker = state(task) >= TaskState::Assigned as i32 && !has_ended(task);
    !is_wanted(task) && with_worker && node.is_some_and(|node| !is_down(node))
}

/// Returns the node that the task is assigned to.
pub(super) fn node_of<'a>(task: &Task, tables: &'a Tables) -> Option<&'a Node> {
    tables.get_text::<Node>(&task.node_id).map(|node| &**node)
}
