//! The last failures of a slot. Each task gets them from its predecessor, in labels, so they do not
//! depend on how many tasks the history keeps.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use skep_proto::swarmkit::Task;

use crate::task::{
    has_ended, label,
    task_end::{creation_time, elapsed, has_crashed, run_time, status_time},
};

/// Label of a task: when the last tasks of its slot and spec crashed, in Unix milliseconds.
const FAILURES_LABEL: &str = "skep.failures";
/// Label of a task whose predecessors never ran: when the first of them was created.
const STARTING_SINCE_LABEL: &str = "skep.starting-since";

/// The number of failures that are kept. A slot with this many counts as failing repeatedly.
pub const FAILURES_MAX: usize = 3;
/// Earlier failures are forgotten after this time without one.
const FORGET_DELAY: Duration = Duration::from_secs(60 * 60);

/// Gives a new task the failures of `earlier`, the last task of its slot with the same spec.
pub fn inherit(new: &mut Task, earlier: &Task, now: SystemTime) {
    let is_recent = |time: &SystemTime| is_recent_failure(*time, now);
    let mut times = failure_times(earlier);
    if !times.last().is_some_and(is_recent) {
        times.clear();
    }
    times.extend(has_crashed(earlier).then(|| status_time(earlier)).filter(is_recent));
    let mut set = |label: &str, times: &[SystemTime]| {
        let millis = |time: &SystemTime| {
            time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis().to_string()
        };
        let text = times.iter().map(millis).collect::<Vec<_>>().join(" ");
        new.annotations.get_or_insert_default().labels.insert(label.to_owned(), text);
    };
    if times.is_empty() {
        return;
    }
    set(FAILURES_LABEL, &times[times.len().saturating_sub(FAILURES_MAX)..]);
    if has_ended(earlier) && run_time(earlier, now).is_zero() {
        set(STARTING_SINCE_LABEL, &[starting_since(earlier)]);
    }
}

/// Returns when the predecessors of the task crashed, the oldest first.
pub fn failure_times(task: &Task) -> Vec<SystemTime> {
    times(task, FAILURES_LABEL).collect()
}

/// Returns whether a failure at `time` is less than an hour old, and so still counts.
pub fn is_recent_failure(time: SystemTime, now: SystemTime) -> bool {
    elapsed(time, now) < FORGET_DELAY
}

/// Returns when the task's slot began trying to start a task, or else this task's creation time.
/// For tasks that are not running yet.
pub fn starting_since(task: &Task) -> SystemTime {
    times(task, STARTING_SINCE_LABEL).next().unwrap_or_else(|| creation_time(task))
}

/// Whether the task's predecessors have crashed again and again, and it has not yet lasted twice as
/// long as they did.
pub fn keeps_failing(task: &Task, now: SystemTime) -> bool {
    let times = failure_times(task);
    let gaps = times.windows(2).filter_map(|pair| pair[1].duration_since(pair[0]).ok());
    let longest = gaps.max().unwrap_or_default().min(FORGET_DELAY);
    times.len() >= FAILURES_MAX
        && times.last().is_some_and(|last| elapsed(*last, now) < 2 * longest)
}

fn times<'t>(task: &'t Task, name: &str) -> impl Iterator<Item = SystemTime> + use<'t> {
    let numbers = label(task, name).unwrap_or_default().split(' ');
    numbers.filter_map(|millis| Some(UNIX_EPOCH + Duration::from_millis(millis.parse().ok()?)))
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{Meta, TaskState, TaskStatus};

    use super::*;

    fn at(seconds: u64) -> SystemTime {
        UNIX_EPOCH + Duration::from_secs(seconds)
    }

    /// Builds the next task of a slot whose tasks have failed at these times, and never ran.
    fn after_failures(times: &[u64]) -> Task {
        let created = |seconds| Task {
            meta: Some(Meta { created_at: Some(at(seconds).into()), ..Default::default() }),
            ..Default::default()
        };
        times.iter().fold(created(1), |mut failed, &seconds| {
            let (state, applied_at) = (TaskState::Failed.into(), Some(at(seconds).into()));
            failed.status = Some(TaskStatus { state, applied_at, ..Default::default() });
            let mut next = created(seconds);
            inherit(&mut next, &failed, at(seconds));
            next
        })
    }

    #[test]
    fn a_slot_keeps_failing_until_a_task_lasts_longer() {
        for (failures, now, expected) in [
            (&[160, 320][..], 330, false),
            (&[160, 320, 480], 700, true),
            (&[160, 320, 480], 900, false),
            (&[160, 320, 9000], 9001, false),
            (&[10, 20, 30, 40, 50], 55, true),
            (&[90_010, 90_020, 90_030], 55, false),
        ] {
            let task = after_failures(failures);
            assert_eq!(keeps_failing(&task, at(now)), expected, "{failures:?} at {now}");
            assert!(failure_times(&task).len() <= FAILURES_MAX);
            assert_eq!(starting_since(&task), at(1));
        }
    }
}
