//! Limits how many nodes have been sent new tasks, and have not reported on them yet.
//!
//! A fixed rate of messages can be more than the managers handle. The reports then queue up, until
//! the calls of nodes time out, and all those nodes connect again. With this limit, messages leave
//! only as fast as reports arrive.

use std::{collections::HashMap, time::Duration};

use parking_lot::Mutex;
use skep_objects::task::state;
use skep_proto::{
    ids::NodeId,
    swarmkit::{
        AssignmentsMessage, Task, TaskState, assignment::Item, assignment_change::AssignmentAction,
    },
};
use tokio::sync::Semaphore;

/// The maximum number of nodes that have not answered their assignments. Two cores handle this many
/// reports within a second.
pub const UNANSWERED_MAX: usize = 1_000;
/// How long a node that has not reported counts as unanswered. After that it may be frozen.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// See the module. All times are of the same clock.
#[derive(Debug)]
pub struct Unanswered {
    /// One permit for each further message that may be sent before a node answers.
    permits: Semaphore,
    /// When each node was sent the first message that it has not answered.
    since: Mutex<HashMap<NodeId, Duration>>,
}

impl Default for Unanswered {
    fn default() -> Unanswered {
        Unanswered { permits: Semaphore::new(UNANSWERED_MAX), since: Mutex::default() }
    }
}

impl Unanswered {
    /// Waits until one more message may be sent. Then call [`sent`](Self::sent) or
    /// [`release`](Self::release). Safe to drop.
    pub async fn permit(&self) {
        // The semaphore is never closed.
        if let Ok(permit) = self.permits.acquire().await {
            permit.forget();
        }
    }

    /// Uses a permit for a message that the node will answer.
    pub fn sent(&self, node: NodeId, now: Duration) {
        let mut since = self.since.lock();
        if since.contains_key(&node) {
            drop(since);
            return self.release();
        }
        since.insert(node, now);
    }

    /// Returns a permit.
    pub fn release(&self) {
        self.add_permits(1);
    }

    /// Notes a report.
    pub fn answered(&self, node: &NodeId) {
        if self.since.lock().remove(node).is_some() {
            self.release();
        }
    }

    /// Forgets the nodes that have taken too long, and replaces the permits that nobody returns: a
    /// stream stops in the middle of its wait when its peer no longer reads. Call it regularly.
    pub fn expire(&self, now: Duration) {
        self.since.lock().retain(|_, since| now < *since + ANSWER_TIMEOUT);
        self.add_permits(UNANSWERED_MAX);
    }

    fn add_permits(&self, at_most: usize) {
        let since = self.since.lock();
        let missing = UNANSWERED_MAX.saturating_sub(since.len() + self.permits.available_permits());
        self.permits.add_permits(missing.min(at_most));
    }
}

/// Returns whether the message assigns a new task, which the node will answer with a status report.
pub fn has_new_task(message: &AssignmentsMessage) -> bool {
    let updates =
        message.changes.iter().filter(|change| change.action() == AssignmentAction::Update);
    let mut items = updates.filter_map(|change| change.assignment.as_ref()?.item.as_ref());
    items.any(|item| matches!(item, Item::Task(task) if is_new(task)))
}

/// Whether the task has a node, which has not reported on it yet.
pub fn is_new(task: &Task) -> bool {
    state(task) == TaskState::Assigned as i32
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    /// Streams can stop while they wait, for example all those that pass through a frozen follower.
    #[test]
    fn streams_that_stop_while_they_wait_do_not_block_the_others() {
        let unanswered = Unanswered::default();
        while unanswered.permit().now_or_never().is_some() {}
        let waiting = || {
            let mut permit = Box::pin(unanswered.permit());
            assert!(permit.as_mut().now_or_never().is_none());
            permit
        };
        let _stopped = Vec::from_iter((0..UNANSWERED_MAX).map(|_| waiting()));
        let mut other = waiting();
        unanswered.expire(Duration::ZERO);
        assert!(other.as_mut().now_or_never().is_none());
        unanswered.expire(Duration::ZERO);
        assert!(other.now_or_never().is_some());
    }
}
