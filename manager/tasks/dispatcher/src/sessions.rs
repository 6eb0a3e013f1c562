//! The open sessions, by node.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use dashmap::DashMap;
use parking_lot::Mutex;
use skep_proto::{
    ids::{NodeId, SessionId, TaskId, VolumeId},
    swarmkit::Task,
};
use tokio::sync::{Notify, watch};
use tonic::Status;

use super::{
    assignment_queue::{AssignmentQueue, TaskChange},
    clones::Rivals,
    deferred::LoadBalancers,
    engine_probe::EnginePort,
    liveness::HeartbeatDeadline,
    rate::WaitingQueues,
};

/// Why a session is over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The node registered again.
    Superseded,
    /// The node's heartbeats stopped, or it was removed.
    NotRegistered,
    /// This manager no longer leads.
    Stopped,
}

impl From<End> for Status {
    /// Converts the reason to the status code and text that SwarmKit's agents expect.
    fn from(end: End) -> Status {
        match end {
            End::Superseded => Status::invalid_argument("session invalid"),
            End::NotRegistered => Status::not_found("node not registered"),
            End::Stopped => Status::aborted("node must disconnect"),
        }
    }
}

/// Wakes the streams of a session. They compare it with the last one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Signal {
    /// Counts changes of the node object.
    pub node: u64,
    /// The session is over.
    pub end: Option<End>,
}

/// A node's session.
#[derive(Debug)]
pub struct Session {
    /// The node.
    pub node: NodeId,
    /// The session's id.
    pub id: SessionId,
    /// When the session expires.
    pub heartbeat: Arc<HeartbeatDeadline>,
    /// Wakes those who wait for the node's next heartbeat.
    pub heartbeat_received: Notify,
    heartbeat_count: AtomicU64,
    /// When the node is to send its next heartbeat, in milliseconds of listening time.
    heartbeat_due_ms: AtomicU64,
    /// How many streams of session messages are open. There are two while the node reconnects.
    open_streams: AtomicU32,
    /// The other machines that have asked for the node's session.
    pub rivals: Mutex<Rivals>,
    /// The engine's gossip port.
    pub port: EnginePort,
    /// The manager that forwards the calls of the node, unless it is connected to the leader.
    pub forwarder: std::sync::OnceLock<Arc<str>>,
    /// When the node registered; not set for a session that was resumed from an earlier leader.
    pub registered_at: std::sync::OnceLock<tokio::time::Instant>,
    /// Whether the session was resumed, and its node has sent no heartbeat since.
    pub is_unconfirmed: AtomicBool,
    signal: watch::Sender<Signal>,
    /// The load balancers that the node knows.
    pub load_balancers: Mutex<LoadBalancers>,
    /// The queue of the stream of assignments, if there is one.
    queue: Mutex<Option<Arc<AssignmentQueue>>>,
}

impl Session {
    /// Creates a session that is not registered yet.
    pub fn new(
        node: NodeId,
        id: SessionId,
        heartbeat: Arc<HeartbeatDeadline>,
        has_engine: bool,
    ) -> Arc<Session> {
        let signal = watch::Sender::new(Signal::default());
        Arc::new(Session {
            node,
            id,
            heartbeat,
            heartbeat_received: Notify::new(),
            heartbeat_count: AtomicU64::new(0),
            heartbeat_due_ms: AtomicU64::new(0),
            open_streams: AtomicU32::new(0),
            rivals: Mutex::default(),
            port: EnginePort::new(has_engine),
            forwarder: Default::default(),
            registered_at: Default::default(),
            is_unconfirmed: AtomicBool::new(false),
            signal,
            load_balancers: Mutex::default(),
            queue: Mutex::default(),
        })
    }

    /// Records a heartbeat, and when the node is to send the next one.
    pub fn count_heartbeat(&self, next_due: Duration) {
        self.heartbeat_count.fetch_add(1, Relaxed);
        self.heartbeat_due_ms
            .store(u64::try_from(next_due.as_millis()).unwrap_or(u64::MAX), Relaxed);
        self.port.heartbeat();
        self.heartbeat_received.notify_waiters();
    }

    /// Returns the number of heartbeats received so far.
    pub fn heartbeat_count(&self) -> u64 {
        self.heartbeat_count.load(Relaxed)
    }

    /// Returns whether the time for the node's next heartbeat has come.
    pub fn is_heartbeat_due(&self, now: Duration) -> bool {
        Duration::from_millis(self.heartbeat_due_ms.load(Relaxed)) <= now
    }

    /// Whether the node is connected, and no heartbeat is missing.
    pub fn is_answering(&self, now: Duration) -> bool {
        self.open_streams.load(Relaxed) > 0 && !self.heartbeat.is_overdue(now)
    }

    /// Counts a stream of session messages as open until the result is dropped.
    pub fn open_stream(self: &Arc<Session>) -> OpenStream {
        self.open_streams.fetch_add(1, Relaxed);
        OpenStream(self.clone())
    }

    /// Subscribes to the signal that wakes the session's streams.
    pub fn signal(&self) -> watch::Receiver<Signal> {
        self.signal.subscribe()
    }

    /// Opens a queue for a new stream of assignments, which replaces an earlier one.
    pub fn open_queue(&self, waiting: &WaitingQueues) -> Arc<AssignmentQueue> {
        let queue = Arc::new(AssignmentQueue::new(waiting.clone()));
        if let Some(earlier) = self.queue.lock().replace(queue.clone()) {
            earlier.replaced();
        }
        queue
    }

    /// Stops queueing changes for this stream.
    pub fn close_queue(&self, queue: &Arc<AssignmentQueue>) {
        let mut held = self.queue.lock();
        if held.as_ref().is_some_and(|held| Arc::ptr_eq(held, queue)) {
            *held = None;
        }
    }

    fn touch(&self, touch: impl FnOnce(&AssignmentQueue)) {
        let queue = self.queue.lock().clone();
        if let Some(queue) = queue {
            touch(&queue);
        }
    }

    fn end(&self, end: End) {
        self.signal.send_modify(|signal| signal.end = Some(signal.end.unwrap_or(end)));
    }
}

/// See [`Session::open_stream`].
pub struct OpenStream(Arc<Session>);

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.0.open_streams.fetch_sub(1, Relaxed);
    }
}

/// All sessions. A node has one at most.
#[derive(Debug, Default)]
pub struct Sessions {
    by_node: DashMap<NodeId, Arc<Session>>,
}

impl Sessions {
    /// Makes this the node's session; one that it had before is over.
    pub fn open(&self, session: Arc<Session>) {
        if let Some(earlier) = self.by_node.insert(session.node, session) {
            earlier.end(End::Superseded);
        }
    }

    /// Returns the node's session if it has this ID. The errors match SwarmKit's: `NotFound` if the
    /// node has no session, and `InvalidArgument` if it has a different one.
    pub fn check(&self, node: &NodeId, session: &str) -> Result<Arc<Session>, Status> {
        match self.by_node.get(node) {
            None => Err(End::NotRegistered.into()),
            Some(held) if held.id.as_str() != session => Err(End::Superseded.into()),
            Some(held) => Ok(held.clone()),
        }
    }

    /// Returns the node's session, if it has one.
    pub fn of(&self, node: &NodeId) -> Option<Arc<Session>> {
        self.by_node.get(node).map(|session| session.clone())
    }

    /// Ends the node's session.
    pub fn end(&self, node: &NodeId, end: End) {
        if let Some((_, session)) = self.by_node.remove(node) {
            session.end(end);
        }
    }

    /// Ends the session only if it has this id.
    pub fn end_only(&self, node: &NodeId, session: &SessionId, end: End) {
        if let Some((_, session)) = self.by_node.remove_if(node, |_, held| held.id == *session) {
            session.end(end);
        }
    }

    /// Ends all sessions.
    pub fn end_all(&self, end: End) {
        let nodes: Vec<_> = self.by_node.iter().map(|entry| *entry.key()).collect();
        for node in &nodes {
            self.end(node, end);
        }
    }

    /// Notifies the node's session that the node object has changed.
    pub fn node_changed(&self, node: &NodeId) {
        if let Some(session) = self.by_node.get(node) {
            session.signal.send_modify(|signal| signal.node += 1);
        }
    }

    /// Queues a change of one of the node's tasks.
    pub fn task_changed(&self, node: &NodeId, task: TaskId, task_change: TaskChange) {
        if let Some(session) = self.by_node.get(node) {
            session.touch(|queue| queue.task(task, task_change));
        }
    }

    /// Notifies the node's session that one of its tasks has a new state, or was deleted.
    pub fn task_progressed(&self, node: &NodeId, id: TaskId, stored: Option<&Task>) {
        if let Some(session) = self.by_node.get(node) {
            session.touch(|queue| queue.task_progressed(id, stored));
        }
    }

    /// Notifies the node's session that one of its volumes has changed.
    pub fn volume_changed(&self, node: &NodeId, volume: VolumeId) {
        if let Some(session) = self.by_node.get(node) {
            session.touch(|queue| queue.volume(volume));
        }
    }

    /// Notifies all sessions that anything may have changed.
    pub fn everything_changed(&self) {
        for session in &self.by_node {
            session.signal.send_modify(|signal| signal.node += 1);
            session.touch(AssignmentQueue::everything);
        }
    }

    /// Calls `each` with every session. It must be quick, and must not add or remove sessions.
    pub fn for_each(&self, mut each: impl FnMut(&Arc<Session>)) {
        self.by_node.iter().for_each(|session| each(&session));
    }

    /// Returns the number of sessions.
    pub fn len(&self) -> usize {
        self.by_node.len()
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    fn session(node: &str, id: &str) -> Arc<Session> {
        Session::new(
            node.parse().unwrap(),
            id.parse().unwrap(),
            HeartbeatDeadline::until(Duration::ZERO, Duration::ZERO),
            false,
        )
    }

    #[test]
    fn a_node_has_one_session_and_the_later_one_counts() {
        let sessions = Sessions::default();
        let node = "n".parse().unwrap();
        let missing = sessions.check(&node, "s1").unwrap_err();
        assert_eq!((missing.code(), missing.message()), (Code::NotFound, "node not registered"));
        let first = session("n", "s1");
        let seen = first.signal();
        sessions.open(first);
        assert!(sessions.check(&node, "s1").is_ok());
        sessions.open(session("n", "s2"));
        assert_eq!(seen.borrow().end, Some(End::Superseded));
        let old = sessions.check(&node, "s1").unwrap_err();
        assert_eq!((old.code(), old.message()), (Code::InvalidArgument, "session invalid"));
        sessions.end_only(&node, &"s1".parse().unwrap(), End::NotRegistered);
        assert!(sessions.check(&node, "s2").is_ok());
    }

    #[test]
    fn the_first_reason_to_end_stands() {
        let sessions = Sessions::default();
        let held = session("n", "s");
        let seen = held.signal();
        sessions.open(held.clone());
        sessions.end_all(End::Stopped);
        held.end(End::NotRegistered);
        assert_eq!(seen.borrow().end, Some(End::Stopped));
        assert_eq!(sessions.len(), 0);
    }

    #[test]
    fn a_change_touches_the_one_node_that_it_concerns() {
        let sessions = Sessions::default();
        let (a, b) = (session("a", "s"), session("b", "s"));
        let (seen_a, seen_b) = (a.signal(), b.signal());
        sessions.open(a);
        sessions.open(b);
        sessions.node_changed(&"a".parse().unwrap());
        assert!(seen_a.has_changed().unwrap());
        assert!(!seen_b.has_changed().unwrap());
    }
}
