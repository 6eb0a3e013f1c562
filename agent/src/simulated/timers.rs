//! Timers for all simulated tasks of a process: a heap of deadlines, and a single future that waits
//! for the earliest. A waiting task takes an entry here, not a timer of the runtime.

use std::{
    cmp::Reverse,
    collections::BinaryHeap,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use skep_proto::ids::TaskId;
use tokio::{
    sync::Notify,
    time::{Instant, sleep_until},
};

use super::node::SimulatedNode;

/// Wakes nodes for their tasks. Clones share the heap, which holds at most a few entries per task.
#[derive(Clone, Default)]
pub struct Timers {
    inner: Arc<Inner>,
}

#[derive(Default)]
struct Inner {
    heap: Mutex<BinaryHeap<Reverse<Entry>>>,
    earlier: Notify,
}

struct Entry {
    due: Instant,
    node: Weak<SimulatedNode>,
    task: TaskId,
}

impl Timers {
    /// Wakes the node for this task at `due`.
    pub(super) fn at(&self, due: Instant, node: Weak<SimulatedNode>, task: TaskId) {
        let mut heap = self.inner.heap.lock();
        let first = heap.peek().is_none_or(|Reverse(first)| due < first.due);
        heap.push(Reverse(Entry { due, node, task }));
        drop(heap);
        if first {
            self.inner.earlier.notify_one();
        }
    }

    /// Runs the timers for as long as it is polled. One such future is enough for all nodes.
    pub async fn run(&self) {
        loop {
            let next = self.inner.heap.lock().peek().map(|Reverse(first)| first.due);
            let earlier = self.inner.earlier.notified();
            match next {
                None => earlier.await,
                Some(due) if due > Instant::now() => tokio::select! {
                    () = sleep_until(due) => {}
                    () = earlier => {}
                },
                Some(_) => self.wake(),
            }
        }
    }

    fn wake(&self) {
        let now = Instant::now();
        while let Some(entry) = self.take(now) {
            if let Some(node) = entry.node.upgrade() {
                node.wake(entry.task, now);
            }
        }
    }

    fn take(&self, now: Instant) -> Option<Entry> {
        let mut heap = self.inner.heap.lock();
        heap.peek().is_some_and(|Reverse(first)| first.due <= now).then(|| heap.pop())?.map(|r| r.0)
    }
}

impl PartialEq for Entry {
    fn eq(&self, other: &Entry) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Entry {}

impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Entry) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Entry {
    fn cmp(&self, other: &Entry) -> std::cmp::Ordering {
        (self.due, self.task).cmp(&(other.due, other.task))
    }
}
