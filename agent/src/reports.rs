//! The last status of each task, and which statuses were not sent yet.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
};

use parking_lot::Mutex;
use skep_proto::{
    ids::TaskId,
    swarmkit::{TaskStatus, update_task_status_request::TaskStatusUpdate},
};
use tokio::sync::Notify;

/// Maximum statuses per call: far below the managers' limit of 4 MiB, and enough to start all of a
/// node's tasks at once.
const REPORTS_PER_CALL_MAX: usize = 1_000;

/// Accepts task statuses from an executor. Clones share them. Holds at most one status per task.
#[derive(Clone, Debug, Default)]
pub struct Reporter {
    inner: Arc<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    statuses: Mutex<Statuses>,
    news: Notify,
    /// Volumes that were unmounted. A manager asks again if their report is lost.
    unpublished: Mutex<BTreeSet<String>>,
}

#[derive(Debug, Default)]
struct Statuses {
    latest: HashMap<TaskId, TaskStatus>,
    unsent: BTreeSet<TaskId>,
}

impl Reporter {
    /// Reports a task's status. It replaces an unsent one.
    pub fn report(&self, task: TaskId, status: TaskStatus) {
        let mut statuses = self.inner.statuses.lock();
        if statuses.latest.get(&task) == Some(&status) {
            return;
        }
        statuses.latest.insert(task, status);
        statuses.unsent.insert(task);
        drop(statuses);
        self.inner.news.notify_one();
    }

    /// Reports that a cluster volume is no longer mounted.
    pub fn volume_unpublished(&self, id: &str) {
        self.inner.unpublished.lock().insert(id.to_owned());
        self.inner.news.notify_one();
    }

    /// Takes the reports about volumes.
    pub(crate) fn take_unpublished(&self) -> BTreeSet<String> {
        std::mem::take(&mut self.inner.unpublished.lock())
    }

    /// Drops the statuses of a task that was removed from this node.
    pub(crate) fn forget(&self, task: &TaskId) {
        let mut statuses = self.inner.statuses.lock();
        statuses.latest.remove(task);
        statuses.unsent.remove(task);
    }

    /// Removes all other tasks.
    pub(crate) fn forget_others(&self, tasks: &HashSet<TaskId>) {
        let mut statuses = self.inner.statuses.lock();
        statuses.latest.retain(|task, _| tasks.contains(task));
        statuses.unsent.retain(|task| tasks.contains(task));
    }

    /// Marks all statuses to be sent again, after a new registration.
    pub(crate) fn mark_all_unsent(&self) {
        let mut statuses = self.inner.statuses.lock();
        statuses.unsent = statuses.latest.keys().copied().collect();
        drop(statuses);
        self.inner.news.notify_one();
    }

    /// Waits for unsent reports, and takes those about tasks. If sending fails, call
    /// [`Reporter::mark_all_unsent`].
    pub(crate) async fn next(&self) -> Vec<TaskStatusUpdate> {
        loop {
            let updates = self.take();
            if !updates.is_empty() || !self.inner.unpublished.lock().is_empty() {
                return updates;
            }
            self.inner.news.notified().await;
        }
    }

    fn take(&self) -> Vec<TaskStatusUpdate> {
        let mut statuses = self.inner.statuses.lock();
        let mut updates = Vec::new();
        while updates.len() < REPORTS_PER_CALL_MAX
            && let Some(task) = statuses.unsent.pop_first()
        {
            let status = statuses.latest.get(&task).cloned();
            updates.push(TaskStatusUpdate { task_id: task.to_string(), status });
        }
        updates
    }
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::TaskState;

    use super::*;

    fn task(name: &str) -> TaskId {
        name.parse().unwrap()
    }

    fn status(state: TaskState) -> TaskStatus {
        TaskStatus { state: state.into(), ..Default::default() }
    }

    fn sent(reporter: &Reporter) -> Vec<(String, TaskState)> {
        reporter.take().into_iter().map(|u| (u.task_id, u.status.unwrap().state())).collect()
    }

    #[test]
    fn each_state_is_sent_once_and_all_again_after_a_new_registration() {
        let reporter = Reporter::default();
        reporter.report(task("a"), status(TaskState::Starting));
        reporter.report(task("a"), status(TaskState::Running));
        reporter.report(task("b"), status(TaskState::Running));
        let both = [("a".to_owned(), TaskState::Running), ("b".to_owned(), TaskState::Running)];
        assert_eq!(sent(&reporter), both);
        assert_eq!(sent(&reporter), []);
        reporter.report(task("a"), status(TaskState::Running));
        assert_eq!(sent(&reporter), [], "nothing new");
        reporter.mark_all_unsent();
        assert_eq!(sent(&reporter), both);
        reporter.forget_others(&HashSet::from([task("b")]));
        reporter.mark_all_unsent();
        assert_eq!(sent(&reporter), both[1..]);
        reporter.forget(&task("b"));
        reporter.mark_all_unsent();
        assert_eq!(sent(&reporter), []);
    }
}
