//! The links of daemons and the loops that send commands over them, in virtual time.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt as _, stream, stream::BoxStream};
use skep_api::{Caller, caller::CallerKind};
use skep_objects::{
    clones::{self, Machine},
    labels::LOCAL_PORTS,
    stop_time::ENGINE_DEFAULT,
};
use skep_proto::{
    codec::SmallBufferCodec,
    leaving::{DIRECT_STOP_LABEL, LEAVING_LABEL, has_direct_stop},
    pairing::{DAEMON_LABEL, ENGINE_LABEL, labels_mut},
    skep::{
        ContainerFrame, LocalPort, LocalPorts, NodeCommand, NodeReport, container_frame::Kind,
        node_links_server::NodeLinks as _,
    },
    swarmkit::{Node, Service, Task, TaskState, TaskStatus},
};
use skep_resource_usage::Reports;
use skep_store::{
    Object, Store,
    solo::{Solo, lead_alone},
};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::{Code, Request, Status, Streaming, codec::EncodeBody};

use crate::{containers::Links, direct_stops, local_ports};

const ORIGINAL: &str = "192.0.2.7";
const OTHER: &str = "192.0.2.8";
const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

type Commands = BoxStream<'static, Result<NodeCommand, Status>>;

/// A leader, and one machine with the nodes `engine` and `daemon`.
struct Leader {
    store: Store,
    reports: Reports,
    links: Links,
    _solo: Solo,
}

impl Leader {
    async fn new() -> Leader {
        let (store, reports) = (Store::system(), Reports::default());
        let links = Links::new(store.clone(), reports.clone(), CancellationToken::new());
        let leader = Leader { _solo: lead_alone(&store), store, reports, links };
        for (id, label, partner) in
            [("engine", DAEMON_LABEL, "daemon"), ("daemon", ENGINE_LABEL, "engine")]
        {
            let description = Some(Default::default());
            let mut node = Node { id: id.into(), description, ..Default::default() };
            node.status.get_or_insert_default().addr = ORIGINAL.into();
            labels_mut(&mut node).insert(label.into(), partner.into());
            leader.create(node).await;
        }
        leader
    }

    async fn create(&self, object: impl Object) {
        self.store.update(|tx| tx.create(object)).await.unwrap();
    }

    async fn change<T: Object>(&self, id: &str, change: impl FnOnce(&mut T)) {
        let id = T::Id::from(id.parse().unwrap());
        self.store.update(|tx| tx.modify::<T>(&id, change)).await.unwrap();
    }

    /// Opens the daemon's link from this address.
    async fn link(&self, ip: &str) -> Result<Commands, Code> {
        let linked = self.links.link(from_daemon(ip, Vec::new())).await;
        linked.map(tonic::Response::into_inner).map_err(|status| status.code())
    }

    fn run_direct_stops(&self) {
        tokio::spawn(direct_stops::run(self.store.clone(), self.links.clone()));
    }

    fn is_left_to_engine(&self) -> bool {
        !has_direct_stop(self.store.view().get_text::<Task>("t").unwrap())
    }
}

/// Builds a call of the daemon whose stream has these messages, and then stays open.
fn from_daemon<T>(ip: &str, messages: Vec<T>) -> Request<Streaming<T>>
where
    T: prost::Message + Default + 'static,
{
    let codec = SmallBufferCodec::<T, T>::default;
    let messages = stream::iter(messages).chain(stream::pending()).map(Ok);
    let body = EncodeBody::new_client(codec(), messages, None, None);
    let mut request = Request::new(Streaming::new_request(codec(), body, None, None));
    request.extensions_mut().insert(Caller {
        node_id: "daemon".into(),
        cluster_id: "cluster".into(),
        units: Arc::new([]),
        remote_addr: format!("{ip}:4711").into(),
        kind: CallerKind::Certificate,
    });
    request
}

/// Returns the next command, or `None` if there is none for a minute.
async fn next(commands: &mut Commands) -> Option<NodeCommand> {
    timeout(MINUTE, commands.next()).await.ok().map(|command| command.unwrap().unwrap())
}

/// Builds a task of the service `web` on the engine.
fn task(id: &str, state: TaskState, desired: TaskState) -> Task {
    Task {
        id: id.into(),
        service_id: "web".into(),
        node_id: "engine".into(),
        desired_state: desired.into(),
        status: Some(TaskStatus { state: state.into(), ..Default::default() }),
        ..Default::default()
    }
}

/// Builds the running task `t`, which its daemon is to stop.
fn task_to_stop() -> Task {
    let mut task = task("t", TaskState::Running, TaskState::Shutdown);
    task.annotations.get_or_insert_default().labels.insert(DIRECT_STOP_LABEL.into(), "true".into());
    task
}

#[tokio::test(start_paused = true)]
async fn a_link_from_another_address_does_not_replace_that_of_the_original() {
    let leader = Leader::new().await;
    let original = leader.link(ORIGINAL).await.unwrap();

    assert_eq!(leader.link(OTHER).await.err(), Some(Code::AlreadyExists));

    drop(original);
    let _moved = leader.link(OTHER).await.expect("the machine may have a new address");
    assert!(leader.link(ORIGINAL).await.is_ok(), "the machine with the session comes first");
}

#[tokio::test(start_paused = true)]
async fn a_known_clone_gets_no_link_even_while_the_original_has_none() {
    let leader = Leader::new().await;
    leader.change("engine", |node| clones::set_listed(node, &[Machine::new(OTHER, "")])).await;

    assert_eq!(leader.link(OTHER).await.err(), Some(Code::AlreadyExists));
    assert!(leader.link(ORIGINAL).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_port_stays_open_while_its_task_is_replaced_and_closes_when_its_service_stops() {
    use TaskState::{Pending, Running, Shutdown};
    let (stopping, successor) = (
        task("old", Running, Shutdown),
        Task { node_id: String::new(), ..task("new", Pending, Running) },
    );
    for (case, tasks, is_open) in [
        ("running", vec![task("old", Running, Running)], true),
        ("being replaced", vec![stopping.clone(), successor.clone()], true),
        ("gone from the node", vec![task("old", Shutdown, Shutdown), successor], false),
        ("being stopped", vec![stopping], false),
    ] {
        let leader = Leader::new().await;
        let mut service = Service { id: "web".into(), ..Default::default() };
        let annotations = service.spec.get_or_insert_default().annotations.get_or_insert_default();
        annotations.name = "web".into();
        annotations.labels.insert(LOCAL_PORTS.into(), "127.0.0.1:8080:80".into());
        leader.create(service).await;
        for task in tasks {
            leader.create(task).await;
        }

        // The daemon has the port of a removed service, so it gets a new list in each case.
        let mut commands = leader.link(ORIGINAL).await.unwrap();
        let (service_id, port) = ("removed".into(), "127.0.0.1:9090:90".into());
        let ports = vec![LocalPort { service_id, port, error: String::new() }];
        let report = NodeReport { local_ports: Some(LocalPorts { ports }), ..Default::default() };
        leader.reports.put("daemon".into(), report);
        let Leader { store, reports, links, .. } = &leader;
        tokio::spawn(local_ports::run(store.clone(), reports.clone(), links.clone()));

        let sent = next(&mut commands).await.unwrap().local_ports.unwrap().ports;
        let sent = Vec::from_iter(sent.iter().map(|port| port.port.as_str()));
        assert_eq!(sent, Vec::from_iter(is_open.then_some("127.0.0.1:8080:80")), "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_direct_stop_begins_only_after_the_drain_delay() {
    let leader = Leader::new().await;
    let mut commands = leader.link(ORIGINAL).await.unwrap();
    leader.run_direct_stops();
    let mut task = task_to_stop();
    task.annotations.get_or_insert_default().labels.insert(LEAVING_LABEL.into(), "90s".into());
    leader.create(task).await;
    assert_eq!(next(&mut commands).await, None, "the task is still leaving");

    let end_delay = |task: &mut Task| {
        task.annotations.get_or_insert_default().labels.remove(LEAVING_LABEL);
    };
    leader.change("t", end_delay).await;

    let command = next(&mut commands).await.unwrap();
    assert_eq!(command.stop_seconds, Some(ENGINE_DEFAULT.as_secs()));
    assert_eq!(command.call.unwrap().task_id, "t");
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_leaves_a_direct_stop_to_the_engine_if_the_daemon_has_no_link() {
    let leader = Leader::new().await;
    leader.create(task_to_stop()).await;

    leader.run_direct_stops();
    sleep(SECOND).await;

    assert!(leader.is_left_to_engine());
}

#[tokio::test(start_paused = true)]
async fn a_direct_stop_is_left_to_the_engine_unless_the_task_ends() {
    for (does_daemon_answer, does_task_end) in [(true, true), (true, false), (false, false)] {
        let leader = Leader::new().await;
        let mut commands = leader.link(ORIGINAL).await.unwrap();
        leader.create(task_to_stop()).await;
        leader.run_direct_stops();
        let call_id = next(&mut commands).await.unwrap().call_id;

        if does_daemon_answer {
            let frames = [Kind::AnswerTo(call_id), Kind::End(true)].map(ContainerFrame::from);
            assert!(leader.links.answer(from_daemon(ORIGINAL, frames.into())).await.is_ok());
        }
        sleep(SECOND).await;
        assert!(!leader.is_left_to_engine(), "the daemon and the engine get time to report");
        if does_task_end {
            let end = |task: &mut Task| {
                task.status.get_or_insert_default().set_state(TaskState::Shutdown);
            };
            leader.change("t", end).await;
        }
        sleep(MINUTE).await;

        assert_eq!(leader.is_left_to_engine(), !does_task_end, "{does_daemon_answer}");
    }
}
