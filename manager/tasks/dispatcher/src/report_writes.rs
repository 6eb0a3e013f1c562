//! Writes the status reports of nodes.
//!
//! A starting task passes through half a dozen states within milliseconds. Transient states are
//! delayed and combined into one write. Stable states are written almost at once, because the
//! control loops and users wait for them. Several writes are in flight; each reads the head of the
//! store, which includes the earlier ones.

use std::{
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use skep_objects::task::{has_ended, task_end};
use skep_proto::{
    ids::TaskId,
    prost_types::Timestamp,
    swarmkit::{Task, TaskState, TaskStatus},
};
use skep_store::{Refusal, StoreError, Tx, UpdateError};
use tokio::time::{Instant, sleep_until};

use super::{
    leadership::Leadership,
    status_reports::{Batch, with_status},
    timing::{
        FIRST_REPORTS_TIMEOUT, REPORT_RETRY_DELAY, REPORT_WRITE_MAX, REPORT_WRITES_IN_FLIGHT_MAX,
        STATUS_WRITE_INTERVAL, TRANSIENT_STATUS_DELAY,
    },
    volumes,
};

/// Writes reports.
pub(super) async fn run(leadership: &Leadership) {
    let mut writes = FuturesUnordered::new();
    let mut schedule = WriteSchedule::begin(Instant::now());
    loop {
        tokio::select! {
            batch = next_batch(leadership, &mut schedule), if writes.len() < REPORT_WRITES_IN_FLIGHT_MAX => {
                writes.push(write(leadership, batch));
            }
            Some(()) = writes.next() => {}
        }
    }
}

/// The times at which reports are due.
struct WriteSchedule {
    /// The time of the last write.
    wrote: Instant,
    /// The age of the oldest transient report.
    transient_since: Option<Instant>,
}

impl WriteSchedule {
    fn begin(now: Instant) -> WriteSchedule {
        WriteSchedule { wrote: now - STATUS_WRITE_INTERVAL, transient_since: None }
    }
}

/// Waits until reports are due, and takes one batch. Safe to drop: it takes them last.
async fn next_batch(leadership: &Leadership, schedule: &mut WriteSchedule) -> Batch {
    loop {
        let (due, batch) = {
            let mut reports = leadership.reports.lock();
            let now = Instant::now();
            if reports.is_transient_empty() {
                schedule.transient_since = None;
            } else {
                schedule.transient_since.get_or_insert(now);
            }
            if schedule.transient_since.is_some_and(|since| since + TRANSIENT_STATUS_DELAY <= now) {
                // Later reports get a new delay.
                schedule.transient_since = None;
                reports.flush_transient();
            }
            let transient = schedule.transient_since.map(|since| since + TRANSIENT_STATUS_DELAY);
            let ready = (!reports.is_ready_empty()).then(|| schedule.wrote + STATUS_WRITE_INTERVAL);
            if ready.is_some_and(|due| due <= now) {
                let batch = reports.take(REPORT_WRITE_MAX);
                if reports.is_ready_empty() {
                    schedule.wrote = now;
                }
                (None, Some(batch))
            } else {
                (ready.into_iter().chain(transient).min(), None)
            }
        };
        if let Some(batch) = batch {
            return batch;
        }
        let come = leadership.reported.notified();
        match due {
            Some(due) => tokio::select! {
                () = come => {}
                () = sleep_until(due) => {}
            },
            None => come.await,
        }
    }
}

async fn write(leadership: &Leadership, batch: Batch) {
    let Batch { tasks, released } = batch;
    let written = leadership
        .store
        .batch_of_any_size(&tasks, |tx, (task, status)| {
            write_task(leadership, tx, *task, status, false)
        })
        .await;
    let let_go = leadership
        .store
        .batch_of_any_size(&released, |tx, (volume, node)| {
            volumes::write_report(tx, *volume, *node)
        })
        .await;
    // A node whose volume the operator has detached gets no event, and must drop its secrets.
    for (volume, node) in &released {
        leadership.sessions.volume_changed(node, *volume);
    }
    for started in written.iter().filter_map(|result| result.as_ref().ok()).flatten() {
        leadership.metrics.started(started.delay);
    }
    let changed = written.iter().filter(|result| matches!(result, Ok(Some(_)))).count();
    leadership.metrics.statuses_written.inc_by(changed as u64);

    // Retry refused writes, unless there is a later report.
    let mut again = Batch::default();
    for ((task, status), result) in tasks.into_iter().zip(written) {
        if is_refused(&result.map(drop), "task", &task) {
            again.tasks.push((task, status));
        }
    }
    for ((volume, node), result) in released.into_iter().zip(let_go) {
        if is_refused(&result, "volume", &volume) {
            again.released.push((volume, node));
        }
    }
    if !again.tasks.is_empty() || !again.released.is_empty() {
        sleep_until(Instant::now() + REPORT_RETRY_DELAY).await;
        leadership.reports.lock().put_back(again);
        leadership.reported.notify_one();
    }
}

/// Returns whether the write has failed and should be retried: the store refused it, or its outcome
/// is unknown. A write that was too large or was aborted is logged and dropped.
pub(super) fn is_refused(
    result: &Result<(), UpdateError<impl std::error::Error>>,
    kind: &str,
    id: &dyn std::fmt::Display,
) -> bool {
    match result {
        Ok(()) => false,
        Err(UpdateError::Refused(Refusal::TooLarge)) => {
            tracing::error!(
                "a report about {kind} {id} is dropped: with it the {kind} is too large to be stored"
            );
            false
        }
        Err(UpdateError::Refused(_) | UpdateError::Unknown) => true,
        Err(UpdateError::Aborted(error)) => {
            tracing::error!(%error, "a report about {kind} {id} is dropped");
            false
        }
    }
}

/// A status that was written.
pub(super) struct Written {
    /// The time from the task's creation until it runs, if that was reported.
    delay: Option<Duration>,
}

/// Writes the status of a task. `is_after_absence` is [`was_node_away`] at the time of a report
/// that was held back.
pub(super) fn write_task(
    leadership: &Leadership,
    tx: &mut Tx,
    id: TaskId,
    status: &TaskStatus,
    is_after_absence: bool,
) -> Result<Option<Written>, StoreError> {
    let now = tx.now();
    let Some(task) = tx.get::<Task>(&id).map(Arc::clone) else { return Ok(None) };
    let Some(mut changed) = with_status(&task, status, &leadership.own_node, now) else {
        return Ok(None);
    };
    if has_ended(&changed) {
        let was_away = is_after_absence || was_node_away(leadership, &task, &now);
        task_end::record(&task, &mut changed, was_away);
    }
    let ran =
        |task: &Task| task.status.as_ref().is_some_and(|s| s.state >= TaskState::Running as i32);
    let begins = status.state() == TaskState::Running && !ran(&task);
    let created = task.meta.as_ref().and_then(|meta| meta.created_at);
    let delay = created.filter(|_| begins).map(|created| between(&created, &now));
    tx.update(changed)?;
    Ok(Some(Written { delay }))
}

/// Whether the task's node has just registered, and the task's last status is from before that.
pub(super) fn was_node_away(leadership: &Leadership, task: &Task, now: &Timestamp) -> bool {
    let session = task.node_id.parse().ok().and_then(|node| leadership.sessions.of(&node));
    let age = session.and_then(|session| Some(session.registered_at.get()?.elapsed()));
    let now = SystemTime::try_from(*now).unwrap_or(UNIX_EPOCH);
    let silent_for = task_end::elapsed(task_end::status_time(task), now);
    age.is_some_and(|age| age <= FIRST_REPORTS_TIMEOUT && age < silent_for)
}

/// Returns the time between two timestamps, or zero if the clock went backwards.
fn between(from: &Timestamp, to: &Timestamp) -> Duration {
    let nanos = |t: &Timestamp| i128::from(t.seconds) * 1_000_000_000 + i128::from(t.nanos);
    let nanos = u64::try_from((nanos(to) - nanos(from)).max(0)).unwrap_or(u64::MAX);
    Duration::from_nanos(nanos)
}
