//! Limits how many nodes have been sent new tasks, and have not reported on them yet.
//!
//! A fixed rate of messages can be more than the managers handle. The reports then queue up, until
//! the calls of nodes time out, and all those nodes connect again. With this limit, messages leave
//! only as fast as reports arrive.

use std::{
    collections::VecDeque,
    sync::{Arc, Weak},
    time::Duration,
};

use parking_lot::Mutex;
use skep_objects::task::state;
use skep_proto::swarmkit::{
    AssignmentsMessage, TaskState, assignment::Item, assignment_change::AssignmentAction,
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::sessions::Session;

/// Two cores handle their reports within a second.
pub const UNANSWERED_MAX: usize = 1_000;
/// A node that has not reported after this time no longer counts. It may be frozen.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// The permit of a session, while its node owes a report.
pub type Owed = Mutex<Option<OwnedSemaphorePermit>>;

/// See the module.
#[derive(Debug)]
pub struct Unanswered {
    permits: Arc<Semaphore>,
    /// When each message was sent, the oldest first.
    sent: Mutex<VecDeque<(Duration, Weak<Session>)>>,
}

impl Default for Unanswered {
    fn default() -> Unanswered {
        Unanswered { permits: Arc::new(Semaphore::new(UNANSWERED_MAX)), sent: Mutex::default() }
    }
}

impl Unanswered {
    /// Waits until one more message may be sent. Safe to drop.
    pub fn permit(&self) -> impl Future<Output = Option<OwnedSemaphorePermit>> + use<> {
        let permits = self.permits.clone();
        async { permits.acquire_owned().await.ok() }
    }

    /// Keeps the permit until the node reports.
    pub fn add(&self, session: &Arc<Session>, permit: OwnedSemaphorePermit, now: Duration) {
        if session.owed.lock().replace(permit).is_none() {
            self.sent.lock().push_back((now, Arc::downgrade(session)));
        }
    }

    /// Frees the permits of the nodes that have taken too long.
    pub fn expire(&self, now: Duration) {
        let mut sent = self.sent.lock();
        let expired = sent.partition_point(|(at, _)| *at + ANSWER_TIMEOUT <= now);
        for session in sent.drain(..expired).filter_map(|(_, session)| session.upgrade()) {
            session.owed.lock().take();
        }
    }
}

/// Whether a node answers this message with a report.
pub fn has_new_task(message: &AssignmentsMessage) -> bool {
    let updates =
        message.changes.iter().filter(|change| change.action() == AssignmentAction::Update);
    let mut items = updates.filter_map(|change| change.assignment.as_ref()?.item.as_ref());
    items.any(|item| matches!(item, Item::Task(task) if state(task) == TaskState::Assigned as i32))
}
