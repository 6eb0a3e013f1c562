//! The dispatcher's state for one leadership. The next leader starts afresh.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use rand::{SeedableRng, rngs::StdRng};
use skep_ca::Clock;
use skep_objects::{
    cluster,
    node::{has_no_engine, runs_tasks},
};
use skep_proto::{
    ids::{NodeId, SessionId},
    swarmkit::{Node, NodeDescription, node_status::State},
};
use skep_raft_group::RaftGroup;
use skep_secret_drivers::DriverSecrets;
use skep_store::{Store, Tables};
use skep_work::Activity;
use tokio::{
    sync::{Notify, mpsc, oneshot, watch},
    time::{Instant, sleep},
};
use tonic::Status;

use super::{
    DispatcherConfig, DispatcherMetrics,
    clones::{self, empty_session, listing::ListedClones},
    listening_time::ListeningTime,
    liveness::{HeartbeatDeadline, Liveness},
    local_engine::is_new_local_engine,
    node_state::NodeChange,
    node_writes::{NodeWrite, WriteError},
    rate::MessageRate,
    session_message::ClusterInfo,
    sessions::{End, Session, Sessions},
    status_reports::Reports,
    storm::Storm,
    task_ends::HeldEnds,
    timing::{
        FORMER_SESSION_PERIODS, GOSSIP_PORT_RELEASE_DELAY, GRACE_PERIODS, HEARTBEAT_JITTER,
        NODE_WRITES_QUEUED_MAX, RECONNECT_TIMEOUT, Registrations, UNKNOWN_GRACE_PERIODS,
        configured_period, jittered, overdue_after, period_for, to_slot,
    },
    unanswered::Unanswered,
};

/// One leadership of this manager.
pub(super) struct Leadership {
    pub store: Store,
    pub group: Arc<dyn RaftGroup>,
    /// The ID of this manager's node, which is recorded in the status reports that it writes.
    pub own_node: String,
    pub clock: Clock,
    pub sessions: Sessions,
    pub registering: clones::RegistrationLocks,
    pub listed_clones: ListedClones,
    pub driver_secrets: DriverSecrets,
    pub liveness: Mutex<Liveness>,
    pub reports: Mutex<Reports>,
    /// Notified when `reports` gets an entry.
    pub reported: Notify,
    pub held_ends: HeldEnds,
    pub cluster_info: watch::Sender<Arc<ClusterInfo>>,
    pub metrics: DispatcherMetrics,
    /// Limits the rate of assignment messages.
    pub message_rate: MessageRate,
    pub unanswered: Unanswered,
    pub listening_time: ListeningTime,
    /// The heartbeat period when the leadership began.
    pub first_period: Duration,
    /// See
    /// [`DispatcherService::set_duplicate_swarm`](super::DispatcherService::set_duplicate_swarm).
    pub has_duplicate_swarm: AtomicBool,
    began: Instant,
    registrations: Mutex<HashMap<NodeId, Registrations>>,
    storm: Mutex<Storm>,
    period_ms: AtomicU64,
    rng: Mutex<StdRng>,
    writes: mpsc::Sender<NodeWrite>,
    over: AtomicBool,
}

impl Leadership {
    /// Starts from the store: nodes are unknown until they register, except for those that are
    /// down.
    pub fn begin(config: &DispatcherConfig) -> (Arc<Leadership>, mpsc::Receiver<NodeWrite>) {
        let (writes, queue) = mpsc::channel(NODE_WRITES_QUEUED_MAX);
        let view = config.store.view();
        let leadership = Leadership {
            store: config.store.clone(),
            group: config.group.clone(),
            own_node: config.node_id.to_string(),
            clock: config.clock.clone(),
            sessions: Sessions::default(),
            registering: Default::default(),
            listed_clones: ListedClones::new(&view),
            driver_secrets: DriverSecrets::default(),
            liveness: Mutex::new(initial_liveness(&view)),
            reports: Mutex::default(),
            reported: Notify::new(),
            held_ends: HeldEnds::default(),
            cluster_info: watch::Sender::default(),
            metrics: config.metrics.clone(),
            message_rate: MessageRate::default(),
            unanswered: Unanswered::default(),
            listening_time: ListeningTime::default(),
            first_period: period_of(&view),
            has_duplicate_swarm: AtomicBool::new(false),
            began: Instant::now(),
            registrations: Mutex::default(),
            storm: Mutex::default(),
            period_ms: AtomicU64::new(0),
            rng: Mutex::new(StdRng::seed_from_u64(config.seed)),
            writes,
            over: AtomicBool::new(false),
        };

        leadership.publish_cluster_info(&view);
        (Arc::new(leadership), queue)
    }

    /// Returns for how long this manager has been able to receive heartbeats since the leadership
    /// began.
    pub fn listened(&self) -> Duration {
        self.listening_time.now()
    }

    /// Returns the time since the leadership began.
    pub fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// Publishes cluster and membership information to all sessions.
    pub fn publish_cluster_info(&self, tables: &Tables) {
        self.adjust_period(tables);
        let cluster = cluster::get(tables).map(|cluster| &**cluster);
        let cluster_info = ClusterInfo::of(cluster, &self.group.members());
        self.cluster_info.send_if_modified(|current| {
            let differs = **current != cluster_info;
            if differs {
                *current = Arc::new(cluster_info);
            }
            differs
        });
    }

    /// Sets the heartbeat period for the cluster's present settings and size.
    pub fn adjust_period(&self, tables: &Tables) {
        let period_ms = u64::try_from(period_of(tables).as_millis()).unwrap_or(u64::MAX).max(1);
        self.period_ms.store(period_ms, Ordering::Relaxed);
    }

    /// Registers a node. When this returns, the store has the node as ready, and an earlier session
    /// has ended.
    pub async fn register(
        &self,
        node: NodeId,
        description: Option<NodeDescription>,
        addr: String,
    ) -> Result<Arc<Session>, Status> {
        let (new_local_engine, runs_tasks, has_engine) = match self.store.view().get::<Node>(&node)
        {
            Some(node) => {
                self.check_duplicate_swarm(node)?;
                let described = description.as_ref();
                let members = self.group.members();
                let new = is_new_local_engine(node, described, &addr, &members);
                (new, runs_tasks(node, described), !has_no_engine(described))
            }
            None => {
                let hostname =
                    description.as_ref().map_or("", |description| description.hostname.as_str());
                tracing::warn!(failing = Activity::NodeUnknown.id(), subject = %node, hostname, addr, "a node that is not part of this swarm asks for a session");
                return Err(Status::unknown("node not found"));
            }
        };

        self.count_registration(node)?;
        self.count_for_storm();

        // Extend the node's deadline before the write, which can take a while.
        let grace = self.period() * UNKNOWN_GRACE_PERIODS;
        {
            let mut liveness = self.liveness.lock();
            liveness.registering(node, self.listened(), grace);
            liveness.set_runs_tasks(&node, runs_tasks);
        }

        self.sessions.end(&node, End::Superseded);
        self.write(node, Some(NodeChange::Ready { description, addr })).await?;
        if new_local_engine {
            sleep(GOSSIP_PORT_RELEASE_DELAY).await;
        }

        self.unless_over(self.open_session(node, has_engine))
    }

    /// Refuses a node that may work for a second swarm with the same ID. Assignments from here
    /// would stop its tasks.
    fn check_duplicate_swarm(&self, node: &Node) -> Result<(), Status> {
        let is_new = node.description.is_none() || node.id == self.own_node;
        if self.has_duplicate_swarm.load(Ordering::Relaxed) && !node.is_ready() && !is_new {
            return Err(Status::unavailable(
                "this swarm was restored from a backup, and the original one still runs",
            ));
        }
        Ok(())
    }

    /// Opens a session. A node that gave up its call may register twice at the same time, so the
    /// session that is open and the one whose heartbeats are watched must change together.
    fn open_session(&self, node: NodeId, has_engine: bool) -> Arc<Session> {
        let (now, period) = (self.listened(), self.period());
        let heartbeat =
            HeartbeatDeadline::until(now + overdue_after(period), now + GRACE_PERIODS * period);
        let id = SessionId::random(&mut *self.rng.lock());
        let session = Session::new(node, id, heartbeat.clone(), has_engine);
        session.registered_at.get_or_init(tokio::time::Instant::now);
        let mut liveness = self.liveness.lock();
        liveness.live(node, id, heartbeat);
        self.sessions.open(session.clone());
        session
    }

    /// Resumes the node's session with this ID, which an earlier leader opened.
    ///
    /// A resumed session shows only that the node is still connected to a manager. Until its next
    /// heartbeat, the node has the same deadline as nodes that have not registered.
    pub fn resume(&self, node: NodeId, id: &str, addr: &str) -> Result<Arc<Session>, Status> {
        let view = self.store.view();
        let stored = view.get::<Node>(&node).ok_or(End::NotRegistered)?;
        // Another machine may have got the identity since, and a clone never had it.
        let stored_addr = stored.status.as_ref().map_or("", |status| &status.addr);
        if id == empty_session::ID || !stored_addr.is_empty() && stored_addr != addr {
            return Err(End::Superseded.into());
        }

        let mut liveness = self.liveness.lock();
        let Some(id) = id.parse().ok().filter(|_| self.may_resume(&node, &liveness)) else {
            return self.sessions.check(&node, id);
        };
        let (now, period) = (self.listened(), self.period());
        let heartbeat = HeartbeatDeadline::until(
            now + overdue_after(period),
            UNKNOWN_GRACE_PERIODS * self.first_period,
        );
        let has_engine = !has_no_engine(stored.description.as_ref());
        let session = Session::new(node, id, heartbeat.clone(), has_engine);
        // The last leader had the first one.
        session.port.heartbeat();
        session.is_unconfirmed.store(true, Ordering::Relaxed);
        liveness.live(node, id, heartbeat);
        self.sessions.open(session.clone());
        drop(liveness);
        self.count_for_storm();
        self.metrics.resumed_sessions.inc();
        self.unless_over(session)
    }

    /// Undoes [`resume`](Self::resume), unless the node has registered since.
    pub fn drop_resumed(&self, session: &Session) {
        let mut liveness = self.liveness.lock();
        if liveness.session_of(&session.node) == Some(session.id) {
            liveness.unknown(session.node, UNKNOWN_GRACE_PERIODS * self.first_period);
        }
        self.sessions.end_only(&session.node, &session.id, End::NotRegistered);
    }

    fn may_resume(&self, node: &NodeId, liveness: &Liveness) -> bool {
        self.now() < FORMER_SESSION_PERIODS * self.first_period && liveness.is_unknown(node)
    }

    /// Ends a new session if the leadership has ended meanwhile.
    fn unless_over(&self, session: Arc<Session>) -> Result<Arc<Session>, Status> {
        // `end` sets this flag before it ends the sessions, so one of the two ends this session.
        if self.over.load(Ordering::SeqCst) {
            self.sessions.end(&session.node, End::Stopped);
            return Err(End::Stopped.into());
        }
        Ok(session)
    }

    /// Returns the node's session, or `None` if the node may be waiting for its turn to resume one.
    /// Refusing its call in that case would make it reconnect.
    pub fn session_or_former(
        &self,
        node: &NodeId,
        id: &str,
    ) -> Result<Option<Arc<Session>>, Status> {
        self.sessions.check(node, id).map(Some).or_else(|_| {
            let may_resume = self.may_resume(node, &self.liveness.lock());
            // The session may have been resumed since the first check.
            if may_resume { Ok(None) } else { self.sessions.check(node, id).map(Some) }
        })
    }

    /// Extends the session, and returns the time until the next heartbeat.
    pub fn heartbeat(&self, node: &NodeId, session: &str) -> Result<Duration, Status> {
        if session == empty_session::ID {
            return Ok(self.period());
        }
        let Some(session) = self.session_or_former(node, session)? else {
            return Ok(self.period());
        };
        let period = jittered(self.period(), HEARTBEAT_JITTER, &mut *self.rng.lock());
        let period = to_slot(self.now(), period);
        let now = self.listened();
        session.heartbeat.extend(now + overdue_after(period), now + GRACE_PERIODS * period);
        session.count_heartbeat(now + period);
        if session.is_unconfirmed.swap(false, Ordering::Relaxed) {
            // Its deadline is earlier now.
            let mut liveness = self.liveness.lock();
            if liveness.session_of(node) == Some(session.id) {
                liveness.live(*node, session.id, session.heartbeat.clone());
            }
        }
        Ok(period)
    }

    /// Writes a change of a node and waits for the commit. Without a change it only confirms that
    /// this manager still leads and has all acknowledged writes.
    pub async fn write(&self, node: NodeId, change: Option<NodeChange>) -> Result<(), WriteError> {
        let (done, result) = oneshot::channel();
        let write = NodeWrite { node, change, done: Some(done) };
        self.writes.send(write).await.map_err(|_| WriteError::Over)?;
        result.await.map_err(|_| WriteError::Over)?
    }

    /// Queues a change of a node for writing.
    pub async fn write_later(&self, node: NodeId, change: NodeChange) {
        let write = NodeWrite { node, change: Some(change), done: None };
        // Fails only after the leadership has ended.
        let _ = self.writes.send(write).await;
    }

    /// Ends the session of a node that was removed from the cluster, and drops all state about it.
    pub fn removed(&self, node: &NodeId) {
        self.sessions.end(node, End::NotRegistered);
        self.liveness.lock().forget(node);
        self.registrations.lock().remove(node);
        self.registering.forget(node);
    }

    /// Ends all sessions and accepts no more.
    pub fn end(&self) {
        self.over.store(true, Ordering::SeqCst);
        self.sessions.end_all(End::Stopped);
        // The next leader counts them.
        self.metrics.held_nodes.set(0);
    }

    /// Returns when the reconnect storm ends unless more nodes register, or `None` if there is no
    /// storm.
    pub fn storm_end(&self) -> Option<Duration> {
        self.storm.lock().end(self.now())
    }

    fn count_for_storm(&self) {
        self.storm.lock().count(self.now());
        if self.storm_end().is_none() {
            return;
        }
        let (now, mut liveness) = (self.listened(), self.liveness.lock());
        if !liveness.are_deadlines_extended(now) {
            tracing::info!(
                "hundreds of nodes register at once; none is marked as down until that ends"
            );
        }
        liveness.extend_deadlines(now + RECONNECT_TIMEOUT);
    }

    /// Returns the current heartbeat period.
    pub fn period(&self) -> Duration {
        Duration::from_millis(self.period_ms.load(Ordering::Relaxed))
    }

    fn count_registration(&self, node: NodeId) -> Result<(), Status> {
        let now = self.now();
        let mut registrations = self.registrations.lock();
        let allowed = match registrations.get_mut(&node) {
            Some(earlier) => earlier.another(now),
            None => {
                registrations.insert(node, Registrations::first(now));
                true
            }
        };
        if allowed {
            return Ok(());
        }
        let text = format!("node {node} exceeded rate limit count of registrations");
        Err(Status::unavailable(text))
    }
}

/// Computes the heartbeat period from the cluster's settings and size.
fn period_of(tables: &Tables) -> Duration {
    let configured = configured_period(cluster::get(tables).map(|cluster| &**cluster));
    period_for(configured, tables.count::<Node>())
}

/// Builds the liveness state of all nodes at the start of a leadership.
fn initial_liveness(tables: &Tables) -> Liveness {
    let grace = period_of(tables) * UNKNOWN_GRACE_PERIODS;
    let mut liveness = Liveness::default();
    for node in tables.all::<Node>() {
        let Ok(id) = node.id.parse() else { continue };
        match node.status.as_ref().map(|s| s.state()) {
            Some(State::Down) => liveness.down_before(id),
            _ => liveness.unknown(id, grace),
        }
        liveness.set_runs_tasks(&id, runs_tasks(node, node.description.as_ref()));
    }
    liveness
}

#[cfg(test)]
mod tests {
    use std::thread;

    use skep_raft_group::testing::TestGroup;

    use super::*;

    #[test]
    fn the_session_that_is_open_is_the_one_that_is_watched() {
        let config = DispatcherConfig {
            plugins: Default::default(),
            daemons: None,
            store: Store::system(),
            group: Arc::new(TestGroup::of(&["manager1"])),
            node_id: "manager1".parse().unwrap(),
            clock: skep_ca::Clock::manual(std::time::UNIX_EPOCH),
            seed: 1,
            metrics: DispatcherMetrics::default(),
        };
        let (leadership, _queue) = Leadership::begin(&config);
        let node: NodeId = "w".parse().unwrap();
        for _ in 0..500 {
            thread::scope(|scope| {
                for _ in 0..3 {
                    scope.spawn(|| leadership.open_session(node, false));
                }
            });
            let open = leadership.sessions.of(&node).unwrap().id;
            assert_eq!(leadership.liveness.lock().session_of(&node), Some(open));
        }
    }
}
