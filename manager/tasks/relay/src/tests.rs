//! The relay between a worker and the real dispatcher, in virtual time.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use parking_lot::Mutex;
use skep_api::{Caller, CallerKind, caller::WORKER_UNIT};
use skep_dispatcher::{DispatcherConfig, DispatcherService};
use skep_proto::{
    skep::sessions_server::SessionsServer,
    swarmkit::{
        AssignmentsMessage, AssignmentsRequest, HeartbeatRequest, Node, SessionMessage,
        SessionRequest, Task, TaskState, TaskStatus, UpdateTaskStatusRequest,
        assignments_message::Type, dispatcher_client::DispatcherClient,
        dispatcher_server::DispatcherServer, update_task_status_request::TaskStatusUpdate,
    },
};
use skep_raft_group::testing::TestGroup;
use skep_store::solo::{Solo, lead_alone};
use tokio::{
    task::JoinHandle,
    time::{Instant, sleep},
};
use tonic::{Code, Status, Streaming, service::Routes};
use tower::ServiceExt as _;

use super::*;
use crate::stream::{ELECTION_WAIT_MAX, Kind, resumable};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq)]
enum Leaders {
    Skep,
    Stock,
}

/// The nodes `a` and `b`, and the task `t` on `a`.
struct Swarm {
    relay: Relay,
    store: Store,
    group: Arc<TestGroup>,
    dispatcher: DispatcherService,
    leading: JoinHandle<()>,
    /// The methods that have reached the leader.
    calls: Arc<Mutex<Vec<String>>>,
    _solo: Solo,
}

impl Swarm {
    async fn new(leaders: Leaders) -> Swarm {
        let store = Store::system();
        let solo = lead_alone(&store);
        for id in ["a", "b"] {
            let node = Node { id: id.into(), ..Default::default() };
            store.update(|tx| tx.create(node)).await.unwrap();
        }

        let group = Arc::new(TestGroup::of(&["manager"]));
        let dispatcher = DispatcherService::new(DispatcherConfig {
            plugins: Default::default(),
            daemons: None,
            store: store.clone(),
            group: group.clone(),
            node_id: "manager".parse().unwrap(),
            clock: skep_ca::Clock::manual(std::time::UNIX_EPOCH),
            seed: 1,
            metrics: Default::default(),
        });

        let mut routes = Routes::new(DispatcherServer::new(dispatcher.clone()));
        if leaders == Leaders::Skep {
            routes = routes.add_service(SessionsServer::new(dispatcher.clone()));
        }
        let calls = Arc::<Mutex<Vec<String>>>::default();
        let seen = calls.clone();
        let gateway = Gateway::new(routes.map_request(move |request: Request<Body>| {
            seen.lock().extend(request.uri().path().rsplit('/').next().map(str::to_owned));
            request
        }));

        let own = OwnManager { node_id: "manager".into(), listen: ([0, 0, 0, 0], 2377).into() };
        let relay = Relay::new(own, gateway.clone(), store.clone(), CancellationToken::new());
        relay.set_term(Term { number: 1, is_own: false });
        let (running, of) = (relay.clone(), group.clone());
        tokio::spawn(async move { running.run(&*of, gateway).await });

        let leading = tokio::spawn(skep_dispatcher::run(dispatcher.clone()));
        let swarm = Swarm { relay, store, group, dispatcher, leading, calls, _solo: solo };
        swarm.assign("t").await;
        swarm
    }

    async fn assign(&self, id: &str) {
        let status = Some(status(TaskState::Assigned));
        let task = Task { id: id.into(), node_id: "a".into(), status, ..Default::default() };
        self.store.update(|tx| tx.create(task)).await.unwrap();
    }

    async fn change_leader(&mut self) {
        self.leading.abort();
        sleep(SECOND).await;
        self.leading = tokio::spawn(skep_dispatcher::run(self.dispatcher.clone()));
        self.relay.set_term(Term { number: self.relay.term().number + 1, is_own: false });
    }

    async fn connect(&self, node: &str) -> Worker {
        let caller = caller(node);
        let identify = move |mut request: Request<Body>| {
            request.extensions_mut().insert(caller.clone());
            request
        };
        let mut client =
            DispatcherClient::new(Gateway::new(self.relay.clone().map_request(identify)));
        let mut messages = client.session(SessionRequest::default()).await.unwrap().into_inner();
        let id = messages.message().await.unwrap().unwrap().session_id;
        let request = AssignmentsRequest { session_id: id.clone() };
        let mut assignments = client.assignments(request).await.unwrap().into_inner();
        assignments.message().await.unwrap().unwrap();
        self.take_calls();
        Worker { client, id, messages, assignments }
    }

    fn take_calls(&self) -> Vec<String> {
        std::mem::take(&mut self.calls.lock())
    }

    fn state(&self) -> TaskState {
        self.store.view().get_text::<Task>("t").unwrap().status.as_ref().unwrap().state()
    }

    /// How many statuses of `a` the relay has.
    fn kept(&self) -> usize {
        let session = self.relay.0.sessions.of(&caller("a")).unwrap();
        session.reports.lock().missing_from(&Store::system().view()).unwrap().len()
    }
}

fn caller(node: &str) -> Caller {
    Caller {
        node_id: node.into(),
        units: [WORKER_UNIT.to_owned()].into(),
        kind: CallerKind::Certificate,
        ..Caller::anonymous("192.0.2.7:4711")
    }
}

fn status(state: TaskState) -> TaskStatus {
    TaskStatus { state: state.into(), ..Default::default() }
}

struct Worker {
    client: DispatcherClient<Gateway>,
    id: String,
    messages: Streaming<SessionMessage>,
    assignments: Streaming<AssignmentsMessage>,
}

impl Worker {
    async fn heartbeat(&mut self) -> Result<(), Code> {
        let answer = self.client.heartbeat(HeartbeatRequest { session_id: self.id.clone() }).await;
        answer
            .map(|answer| assert!(answer.get_ref().period.unwrap().seconds >= 4))
            .map_err(|e| e.code())
    }

    async fn report(&mut self, task: &str, status: TaskStatus) {
        let updates = vec![TaskStatusUpdate { task_id: task.into(), status: Some(status) }];
        let request = UpdateTaskStatusRequest { session_id: self.id.clone(), updates };
        self.client.update_task_status(request).await.unwrap();
    }

    /// The session's ID in the message that follows the last one of a leader.
    async fn resumed(&mut self) -> Result<String, Code> {
        self.messages.message().await.unwrap().unwrap();
        let message = self.messages.message().await.map_err(|status| status.code())?;
        Ok(message.unwrap().session_id)
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_outlives_its_leaders_and_its_assignments_have_no_gap() {
    let mut swarm = Swarm::new(Leaders::Skep).await;
    let mut worker = swarm.connect("a").await;
    let mut last = "1".to_owned();
    for tasks in 1..=3 {
        swarm.change_leader().await;
        assert_eq!(worker.heartbeat().await, Ok(()), "before it is resumed");
        assert_eq!(worker.resumed().await.as_ref(), Ok(&worker.id));
        let all = worker.assignments.message().await.unwrap().unwrap();
        assert_eq!(
            (all.r#type(), all.changes.len(), all.applies_to),
            (Type::Complete, tasks, last)
        );
        swarm.assign(&format!("t{tasks}")).await;
        let one = worker.assignments.message().await.unwrap().unwrap();
        assert_eq!((one.r#type(), one.applies_to), (Type::Incremental, all.results_in));
        last = one.results_in;
    }
    drop(worker);
    assert!(swarm.relay.0.sessions.of(&caller("a")).is_none());
}

#[tokio::test(start_paused = true)]
async fn a_report_that_the_last_leader_answered_and_did_not_write_is_not_lost() {
    let mut swarm = Swarm::new(Leaders::Skep).await;
    let mut worker = swarm.connect("a").await;
    worker.report("t", status(TaskState::Starting)).await;
    worker.report("t", status(TaskState::Accepted)).await;
    swarm.change_leader().await;
    assert_eq!(swarm.state(), TaskState::Assigned);
    worker.resumed().await.unwrap();
    sleep(SECOND).await;
    assert_eq!((swarm.state(), swarm.kept()), (TaskState::Starting, 0));
}

#[tokio::test(start_paused = true)]
async fn a_report_of_an_unknown_task_is_kept_while_the_store_may_be_behind() {
    let swarm = Swarm::new(Leaders::Skep).await;
    let mut worker = swarm.connect("a").await;
    swarm.group.set_leads(false);
    worker.report("unknown", status(TaskState::Running)).await;
    sleep(5 * SECOND).await;
    assert_eq!(swarm.kept(), 1);
    swarm.group.set_leads(true);
    sleep(2 * SECOND).await;
    assert_eq!(swarm.kept(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_session_with_more_reports_than_are_kept_is_not_resumed() {
    let mut swarm = Swarm::new(Leaders::Skep).await;
    let mut worker = swarm.connect("a").await;
    worker.report("t", TaskStatus { err: "x".repeat(3 << 20), ..status(TaskState::Failed) }).await;
    swarm.change_leader().await;
    assert_eq!(worker.resumed().await, Err(Code::Aborted));
}

#[tokio::test(start_paused = true)]
async fn a_worker_is_let_go_without_a_new_leader_and_at_once_by_a_manager_that_stops() {
    let swarm = Swarm::new(Leaders::Skep).await;
    let (mut a, mut b) = (swarm.connect("a").await, swarm.connect("b").await);
    swarm.leading.abort();
    let start = Instant::now();
    assert_eq!((a.resumed().await, start.elapsed()), (Err(Code::Aborted), ELECTION_WAIT_MAX));
    swarm.relay.0.stop.cancel();
    assert_eq!((b.resumed().await, start.elapsed()), (Err(Code::Aborted), ELECTION_WAIT_MAX));
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_broke_within_a_message_ends() {
    let mut swarm = Swarm::new(Leaders::Skep).await;
    let _worker = swarm.connect("a").await;
    let session = swarm.relay.0.sessions.of(&caller("a")).unwrap();
    let mut trailers = http::HeaderMap::new();
    Status::unavailable("broke").add_header(&mut trailers).unwrap();
    let half = bytes::Bytes::from_static(&[0, 0, 0, 0, 2, 8]);
    let frames = stream::iter([Frame::data(half), Frame::trailers(trailers.clone())]);
    let body = Body::new(StreamBody::new(frames.map(Ok::<_, Status>)));
    let body = resumable(swarm.relay.clone(), Kind::Assignments, session, body);
    swarm.change_leader().await;
    assert_eq!(body.collect().await.unwrap().trailers(), Some(&trailers));
    assert_eq!(swarm.take_calls(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn heartbeats_share_a_call_and_each_has_its_own_answer() {
    let swarm = Swarm::new(Leaders::Skep).await;
    let (mut a, mut b) = (swarm.connect("a").await, swarm.connect("b").await);
    for _ in 0..20 {
        assert_eq!(tokio::join!(a.heartbeat(), b.heartbeat()), (Ok(()), Ok(())));
        assert_eq!(swarm.take_calls(), ["Heartbeats"]);
        sleep(5 * SECOND).await;
    }
    a.id = b.id.clone();
    assert_eq!(tokio::join!(a.heartbeat(), b.heartbeat()), (Err(Code::InvalidArgument), Ok(())));
    assert_eq!(swarm.take_calls(), ["Heartbeats", "Heartbeat"]);
}

#[tokio::test(start_paused = true)]
async fn a_stock_leader_gets_single_heartbeats_and_new_sessions() {
    let mut swarm = Swarm::new(Leaders::Stock).await;
    let mut worker = swarm.connect("a").await;
    assert_eq!((worker.heartbeat().await, worker.heartbeat().await), (Ok(()), Ok(())));
    assert_eq!(swarm.take_calls(), ["Heartbeats", "Heartbeat", "Heartbeat"]);
    swarm.change_leader().await;
    assert_eq!(worker.resumed().await, Err(Code::Aborted));
}
