//! Keeps the task statuses that workers report, until this manager's store has them.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
    time::Duration,
};

use parking_lot::Mutex;
use prost::Message as _;
use skep_objects::task::is_new_status;
use skep_proto::{
    ids::TaskId,
    swarmkit::{Task, TaskStatus, update_task_status_request::TaskStatusUpdate},
};
use skep_raft_group::RaftGroup;
use skep_store::{Store, Tables};
use tokio::{
    sync::Notify,
    task::coop::consume_budget,
    time::{Instant, sleep, timeout},
};

/// The maximum size of the reports kept for one session. This holds thousands of task statuses, and
/// fits into one call.
const BYTES_MAX: usize = skep_api::MAX_MESSAGE_BYTES / 2;
/// The interval between checks for which statuses have been stored. Nearly all are stored within
/// it.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

struct Report {
    status: TaskStatus,
    received: Instant,
}

impl Report {
    fn bytes(&self) -> usize {
        size_of::<(TaskId, Report)>() + self.status.encoded_len()
    }
}

/// The latest statuses in a session that may not be stored.
#[derive(Default)]
pub struct Reports {
    by_task: HashMap<TaskId, Report>,
    bytes: usize,
    /// A report was not kept, so only a new session makes sure that it is stored.
    has_gap: bool,
}

impl Reports {
    /// Returns the reported statuses that the store lacks, which the next leader must be sent.
    /// Returns `None` if the reports have a gap.
    pub fn missing_from(&self, tables: &Tables) -> Option<Vec<TaskStatusUpdate>> {
        let missing = self.by_task.iter().filter(|(id, report)| {
            tables.get::<Task>(id).is_none_or(|task| is_new_status(task, &report.status))
        });
        let updates = missing.map(|(id, report)| TaskStatusUpdate {
            task_id: id.to_string(),
            status: Some(report.status.clone()),
        });
        (!self.has_gap).then(|| updates.collect())
    }

    fn add(&mut self, update: TaskStatusUpdate, received: Instant) {
        let (Ok(id), Some(status)) = (update.task_id.parse(), update.status) else { return };
        if self.has_gap
            || self.by_task.get(&id).is_some_and(|kept| status.state < kept.status.state)
        {
            return;
        }
        let report = Report { status, received };
        self.bytes += report.bytes();
        self.bytes -= self.by_task.insert(id, report).map_or(0, |earlier| earlier.bytes());
        if self.bytes > BYTES_MAX {
            self.give_up();
        }
    }

    fn give_up(&mut self) {
        *self = Reports { has_gap: true, ..Reports::default() };
    }

    /// Forgets what is stored, and removed tasks. `tables` has all writes from before `caught_up`;
    /// a task that was reported later may not have arrived there yet. Returns whether there is such
    /// a task.
    fn forget_stored(&mut self, tables: &Tables, caught_up: Instant) -> bool {
        let mut has_unknown = false;
        self.by_task.retain(|id, report| match tables.get::<Task>(id) {
            Some(task) => is_new_status(task, &report.status),
            None if report.received < caught_up => false,
            None => {
                has_unknown = true;
                true
            }
        });
        self.by_task.shrink_to_fit();
        self.bytes = self.by_task.values().map(Report::bytes).sum();
        has_unknown
    }
}

/// The sessions that have reports. Idle ones cost nothing.
#[derive(Default)]
pub struct Unchecked {
    sessions: Mutex<Vec<Weak<Mutex<Reports>>>>,
    added: Notify,
}

impl Unchecked {
    /// Adds to a session's reports. `None` is a report that could not be read.
    pub fn keep(&self, reports: &Arc<Mutex<Reports>>, updates: Option<Vec<TaskStatusUpdate>>) {
        let (mut kept, now) = (reports.lock(), Instant::now());
        let Some(updates) = updates else { return kept.give_up() };
        let was_empty = kept.by_task.is_empty();
        updates.into_iter().for_each(|update| kept.add(update, now));
        if was_empty && !kept.by_task.is_empty() {
            self.sessions.lock().push(Arc::downgrade(reports));
            self.added.notify_one();
        }
    }

    /// Forgets reports once they are stored. Never returns.
    pub async fn run(&self, store: &Store, group: &dyn RaftGroup) {
        let mut caught_up = Instant::now();
        loop {
            if self.sessions.lock().is_empty() {
                self.added.notified().await;
            }
            sleep(CHECK_INTERVAL).await;
            let mut has_unknown = false;
            let unchecked = std::mem::take(&mut *self.sessions.lock());
            for reports in unchecked.iter().filter_map(Weak::upgrade) {
                consume_budget().await;
                let mut kept = reports.lock();
                has_unknown |= kept.forget_stored(&store.view(), caught_up);
                if !kept.by_task.is_empty() {
                    self.sessions.lock().push(Arc::downgrade(&reports));
                }
            }
            let asked = Instant::now();
            if has_unknown && let Ok(Ok(())) = timeout(CHECK_INTERVAL, group.read_barrier()).await {
                caught_up = asked;
            }
        }
    }
}
