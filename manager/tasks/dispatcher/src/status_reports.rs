//! Status reports of nodes, queued until they are written. Pure.

use std::collections::{HashMap, HashSet};

use skep_objects::{
    images::swarm_images,
    task::{has_ended, is_new_status, stop_time::kill_error, strays},
};
use skep_proto::{
    ids::{NodeId, TaskId, VolumeId},
    leaving::has_direct_stop,
    prost_types::Timestamp,
    swarmkit::{Task, TaskState, TaskStatus},
};

/// Maximum length of a stored status text. An engine's error takes a line or two. Longer texts are
/// truncated, because every manager stores them.
pub const STATUS_TEXT_BYTES_MAX: usize = 8 << 10;

/// Reports that are not written yet. Only the latest state of a task is kept, which bounds their
/// number.
#[derive(Debug, Default)]
pub struct Reports {
    /// Tasks in a transient state: another report will follow soon.
    transient: HashMap<TaskId, TaskStatus>,
    /// Tasks that run or have ended, and transient states whose delay has passed.
    ready: HashMap<TaskId, TaskStatus>,
    unpublished: HashSet<(VolumeId, NodeId)>,
}

/// Reports that are written together.
#[derive(Debug, Default)]
pub struct Batch {
    /// The reported status of each task.
    pub tasks: Vec<(TaskId, TaskStatus)>,
    /// Volumes that a node no longer uses.
    pub released: Vec<(VolumeId, NodeId)>,
}

impl Reports {
    /// Adds a task's state.
    pub fn task(&mut self, task: TaskId, status: TaskStatus) {
        let queued = self.transient.get(&task).or_else(|| self.ready.get(&task));
        if queued
            .is_some_and(|queued| status.state < queued.state || undoes_completion(queued, &status))
        {
            return;
        }
        if status.state < TaskState::Running as i32 && !self.ready.contains_key(&task) {
            self.transient.insert(task, status);
        } else {
            self.transient.remove(&task);
            self.ready.insert(task, status);
        }
    }

    /// Makes the queued state of a task ready to be written, because no other will follow soon.
    pub fn flush(&mut self, task: TaskId) {
        self.ready.extend(self.transient.remove_entry(&task));
    }

    /// Adds that a node no longer uses a volume.
    pub fn unpublished(&mut self, volume: VolumeId, node: NodeId) {
        self.unpublished.insert((volume, node));
    }

    /// Adds reports that could not be written, unless there are later ones.
    pub fn put_back(&mut self, batch: Batch) {
        for (task, status) in batch.tasks {
            if !self.transient.contains_key(&task) && !self.ready.contains_key(&task) {
                self.task(task, status);
            }
        }
        self.unpublished.extend(batch.released);
    }

    /// Returns the number of queued reports.
    #[cfg(test)]
    fn len(&self) -> usize {
        self.transient.len() + self.ready.len() + self.unpublished.len()
    }

    /// Returns whether no report of a transient state is waiting.
    pub fn is_transient_empty(&self) -> bool {
        self.transient.is_empty()
    }

    /// Returns whether nothing is ready to be written: no task status and no unpublished volume.
    pub fn is_ready_empty(&self) -> bool {
        self.ready.is_empty() && self.unpublished.is_empty()
    }

    /// Makes the transient states ready to be written.
    pub fn flush_transient(&mut self) {
        self.ready.extend(self.transient.drain());
    }

    /// Takes up to `most` task reports and all volume reports.
    pub fn take(&mut self, most: usize) -> Batch {
        let mut tasks = take_some(&mut self.ready, most);
        tasks.sort_unstable_by_key(|(task, _)| *task);
        let mut released: Vec<_> = std::mem::take(&mut self.unpublished).into_iter().collect();
        released.sort_unstable();
        Batch { tasks, released }
    }
}

fn take_some(from: &mut HashMap<TaskId, TaskStatus>, most: usize) -> Vec<(TaskId, TaskStatus)> {
    if from.len() <= most {
        return from.drain().collect();
    }
    let some: Vec<TaskId> = from.keys().take(most).copied().collect();
    some.into_iter().filter_map(|task| from.remove_entry(&task)).collect()
}

/// Returns whether `new` would overwrite a completion, which must not happen because the job would
/// run again. A worker that has lost its tasks reports them all as failed, even one whose
/// completion is being written.
fn undoes_completion(old: &TaskStatus, new: &TaskStatus) -> bool {
    old.state() == TaskState::Complete && new.state() != TaskState::Complete
}

/// Truncates the status's message and error to the maximum length.
pub fn bounded(mut status: TaskStatus) -> TaskStatus {
    for text in [&mut status.message, &mut status.err] {
        if text.len() > STATUS_TEXT_BYTES_MAX {
            let end = (0..=STATUS_TEXT_BYTES_MAX).rev().find(|end| text.is_char_boundary(*end));
            text.truncate(end.unwrap_or(0));
        }
    }
    status
}

/// Adds advice to the error of a task that was rejected because of an image stored in the swarm.
/// Only the image's name is matched, because since Docker 29.7 the surrounding text is the pull's
/// own error.
pub fn with_pull_advice<'h>(mut status: TaskStatus, host: impl FnOnce() -> &'h str) -> TaskStatus {
    if status.state() == TaskState::Rejected
        && status.err.contains(&format!("{}/", swarm_images::HOST))
    {
        let host = host();
        status.err += &format!("; check that skepd runs on {host}, and see 'skep image ls'");
    }
    status
}

/// Returns the status to store for a report. The engine takes the end of a direct stop for the
/// container's own end, and reports a kill after the grace period like a clean stop.
fn with_cause_of_end(task: &Task, mut status: TaskStatus) -> TaskStatus {
    if matches!(status.state(), TaskState::Complete | TaskState::Failed) && has_direct_stop(task) {
        status.set_state(TaskState::Shutdown);
        (status.message, status.err) = ("shutdown".into(), String::new());
    }
    if let Some(error) = kill_error(task, &status) {
        status.err = error;
    }
    status
}

/// Returns the task with the reported status, stamped with who applied it and when. Returns `None`
/// if nothing changes.
///
/// The timestamps remain those at which the task reached its state, or ended. Engines resend a
/// status with the current time, but decisions depend on when a task started and when it crashed.
pub fn with_status(task: &Task, reported: &TaskStatus, by: &str, at: Timestamp) -> Option<Task> {
    let reported = with_cause_of_end(task, reported.clone());
    let is_final = strays::is_replaced(task)
        || task.status.as_ref().is_some_and(|old| undoes_completion(old, &reported));
    if is_final || !is_new_status(task, &reported) {
        return None;
    }
    let (timestamp, applied_at) = match &task.status {
        Some(old) if old.state == reported.state || has_ended(task) => {
            (old.timestamp, old.applied_at)
        }
        _ => (reported.timestamp, None),
    };
    let status = TaskStatus {
        // A report may have no time, as when a node that runs no tasks rejects one.
        timestamp: timestamp.or(Some(at)),
        applied_by: by.to_owned(),
        applied_at: applied_at.or(Some(at)),
        ..reported
    };
    Some(Task { status: Some(status), ..task.clone() })
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{ContainerStatus, task_status::RuntimeStatus};

    use super::*;

    const NOW: Timestamp = Timestamp { seconds: 1_000, nanos: 0 };

    fn status(state: TaskState, message: &str) -> TaskStatus {
        TaskStatus { state: state.into(), message: message.into(), ..Default::default() }
    }

    #[test]
    fn only_a_missing_image_of_the_swarm_gets_advice() {
        use TaskState::*;
        for (state, error, has_advice) in [
            (Rejected, "No such image: 127.0.0.1:377/shop/web", true),
            (Rejected, r#"failed to resolve reference "127.0.0.1:377/shop/web:1": refused"#, true),
            (Rejected, "No such image: nginx", false),
            (Rejected, "No such image: 127.0.0.1:3770/web", false),
            (Failed, "cannot run 127.0.0.1:377/shop/web", false),
        ] {
            let reported = TaskStatus { err: error.into(), ..status(state, "") };
            let advised = with_pull_advice(reported, || "one").err;
            assert_eq!(advised.contains("skepd runs on one"), has_advice, "{error}");
        }
    }

    #[test]
    fn a_task_takes_what_is_new_and_never_goes_back() {
        use TaskState::*;
        let table = [
            (status(Assigned, ""), status(Accepted, "m"), true),
            (status(Running, "m"), status(Running, "m"), false),
            (status(Running, "m"), status(Running, "other"), true),
            (status(Running, "m"), status(Ready, "late"), false),
            (status(Orphaned, ""), status(Running, "late"), false),
            (status(Running, ""), status(Failed, "exit 1"), true),
            (status(Complete, ""), status(Failed, "the task is gone"), false),
        ];
        for (stored, reported, expected) in table {
            let task = Task { status: Some(stored.clone()), ..Default::default() };
            let written = with_status(&task, &reported, "m1", NOW);
            assert_eq!(written.is_some(), expected, "{stored:?} {reported:?}");
            let Some(status) = written.and_then(|t| t.status) else { continue };
            assert_eq!((status.state, &status.message), (reported.state, &reported.message));
            assert_eq!((status.applied_by.as_str(), status.applied_at), ("m1", Some(NOW)));
            assert_eq!(status.timestamp, Some(NOW));
        }
    }

    #[test]
    fn the_same_report_again_is_nothing_new_though_the_stored_one_is_stamped() {
        let task = Task { status: Some(status(TaskState::Ready, "")), ..Default::default() };
        let reported = status(TaskState::Running, "started");
        let once = with_status(&task, &reported, "m1", NOW).unwrap();
        assert_eq!(with_status(&once, &reported, "m1", NOW), None);
    }

    #[test]
    fn an_interrupted_wait_does_not_replace_the_status_of_a_task_that_keeps_running() {
        use TaskState::*;
        for (stored, desired, reported, exit_code, is_written) in [
            (Running, Running, Running, -1, false),
            (Running, Running, Running, 0, true),
            (Running, Running, Failed, -1, true),
            (Running, Shutdown, Running, -1, true),
            (Starting, Running, Running, -1, true),
        ] {
            let task = Task {
                status: Some(status(stored, "")),
                desired_state: desired.into(),
                ..Default::default()
            };
            let container = ContainerStatus { exit_code, ..Default::default() };
            let runtime_status = Some(RuntimeStatus::Container(container));
            let report = TaskStatus { runtime_status, ..status(reported, "") };
            let written = with_status(&task, &report, "m1", NOW);
            assert_eq!(written.is_some(), is_written, "{stored:?} {desired:?} {report:?}");
        }
    }

    #[test]
    fn a_status_that_is_sent_again_keeps_its_times() {
        use TaskState::*;
        let later = Timestamp { seconds: 2_000, nanos: 0 };
        for (first, again, expected) in [
            (status(Running, "m"), status(Running, "m"), None),
            (status(Running, "m"), status(Running, "other"), Some(NOW)),
            (status(Shutdown, "m"), status(Failed, "m"), Some(NOW)),
            (status(Running, "m"), status(Failed, "m"), Some(later)),
        ] {
            let task = with_status(&Task::default(), &first, "m1", NOW).unwrap();
            let again = TaskStatus { timestamp: Some(later), ..again };
            let written = with_status(&task, &again, "m1", later).and_then(|task| task.status);
            let times = written.map(|status| (status.timestamp, status.applied_at));
            assert_eq!(times, expected.map(|at| (Some(at), Some(at))), "{first:?} {again:?}");
        }
    }

    #[test]
    fn of_several_reports_of_a_task_the_furthest_along_is_written() {
        let mut reports = Reports::default();
        let task = "t".parse().unwrap();
        reports.task(task, status(TaskState::Starting, "0"));
        assert!(reports.is_ready_empty());
        reports.task(task, status(TaskState::Running, "1"));
        assert!(reports.is_transient_empty());
        reports.task(task, status(TaskState::Starting, "2"));
        reports.task(task, status(TaskState::Running, "3"));
        assert_eq!(reports.len(), 1);
        assert_eq!(reports.take(10).tasks, [(task, status(TaskState::Running, "3"))]);
        assert_eq!(reports.len(), 0);
        reports.task(task, status(TaskState::Complete, "4"));
        reports.task(task, status(TaskState::Failed, "5"));
        assert_eq!(reports.take(10).tasks, [(task, status(TaskState::Complete, "4"))]);
    }

    #[test]
    fn transient_states_are_held_until_they_are_flushed() {
        let mut reports = Reports::default();
        for n in 0..3 {
            reports.task(format!("p{n}").parse().unwrap(), status(TaskState::Preparing, ""));
            reports.task(format!("s{n}").parse().unwrap(), status(TaskState::Failed, ""));
        }
        assert_eq!(reports.take(2).tasks.len(), 2, "never more than asked for");
        assert_eq!(reports.take(9).tasks.len(), 1);
        reports.flush_transient();
        assert!(reports.is_transient_empty());
        // A flushed report stays due for writing, even if another transient state replaces it.
        reports.task("p0".parse().unwrap(), status(TaskState::Starting, ""));
        assert!(reports.is_transient_empty());
        assert_eq!(reports.take(9).tasks.len(), 3);
        assert_eq!(reports.len(), 0);
    }

    #[test]
    fn what_was_not_written_comes_back_unless_something_was_reported_since() {
        let mut reports = Reports::default();
        let (a, b) = ("a".parse().unwrap(), "b".parse().unwrap());
        reports.task(a, status(TaskState::Running, "old"));
        reports.task(b, status(TaskState::Running, "old"));
        let batch = reports.take(9);
        reports.task(a, status(TaskState::Running, "new"));
        reports.put_back(batch);
        let tasks = reports.take(9).tasks;
        assert_eq!(
            tasks,
            [(a, status(TaskState::Running, "new")), (b, status(TaskState::Running, "old"))]
        );
    }

    #[test]
    fn long_texts_are_cut_between_characters() {
        let long = status(TaskState::Failed, &"ü".repeat(STATUS_TEXT_BYTES_MAX));
        let cut = bounded(long).message;
        assert!(cut.len() <= STATUS_TEXT_BYTES_MAX && cut.len() > STATUS_TEXT_BYTES_MAX - 2);
        assert!(cut.chars().all(|c| c == 'ü'));
        assert_eq!(bounded(status(TaskState::Failed, "short")), status(TaskState::Failed, "short"));
    }
}
