//! The links of daemons and the loops that send commands over them, in virtual time.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt as _, stream, stream::BoxStream};
use skep_api::{Caller, caller::CallerKind};
use skep_objects::{
    labels::LOCAL_PORTS,
    node::clones::{self, Machine},
};
use skep_proto::{
    codec::SmallBufferCodec,
    pairing::{DAEMON_LABEL, ENGINE_LABEL, labels_mut},
    skep::{LocalPort, LocalPorts, NodeCommand, NodeReport, node_links_server::NodeLinks as _},
    swarmkit::{Node, Service, Task, TaskState, TaskStatus},
};
use skep_resource_usage::Reports;
use skep_store::{
    Object, Store,
    solo::{Solo, lead_alone},
};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Request, Status, Streaming, codec::EncodeBody};

use crate::{containers::Links, local_ports, reserved_subnets};

pub const ORIGINAL: &str = "192.0.2.7";
const OTHER: &str = "192.0.2.8";
pub const MINUTE: Duration = Duration::from_secs(60);

pub type Commands = BoxStream<'static, Result<NodeCommand, Status>>;

/// A leader, and one machine with the nodes `engine` and `daemon`.
pub struct Leader {
    pub store: Store,
    reports: Reports,
    pub links: Links,
    _solo: Solo,
}

impl Leader {
    pub async fn new() -> Leader {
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

    pub async fn create(&self, object: impl Object) {
        self.store.update(|tx| tx.create(object)).await.unwrap();
    }

    pub async fn change<T: Object>(&self, id: &str, change: impl FnOnce(&mut T)) {
        let id = T::Id::from(id.parse().unwrap());
        self.store.update(|tx| tx.modify::<T>(&id, change)).await.unwrap();
    }

    /// Opens the daemon's link from this address.
    pub async fn link(&self, ip: &str) -> Result<Commands, Code> {
        let linked = self.links.link(from_daemon(ip, Vec::new())).await;
        linked.map(tonic::Response::into_inner).map_err(|status| status.code())
    }
}

/// Builds a call of the daemon whose stream has these messages, and then stays open.
pub fn from_daemon<T>(ip: &str, messages: Vec<T>) -> Request<Streaming<T>>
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
pub async fn next(commands: &mut Commands) -> Option<NodeCommand> {
    timeout(MINUTE, commands.next()).await.ok().map(|command| command.unwrap().unwrap())
}

/// Builds a task of the service `web` on the engine.
pub fn task(id: &str, state: TaskState, desired: TaskState) -> Task {
    Task {
        id: id.into(),
        service_id: "web".into(),
        node_id: "engine".into(),
        desired_state: desired.into(),
        status: Some(TaskStatus { state: state.into(), ..Default::default() }),
        ..Default::default()
    }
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
    let moved = Task { node_id: "other".into(), ..task("new", Running, Running) };
    for (case, tasks, is_open) in [
        ("running", vec![task("old", Running, Running)], true),
        ("being replaced", vec![stopping.clone(), successor.clone()], true),
        ("between two tasks", vec![task("old", Shutdown, Shutdown), successor], true),
        ("gone from the node", vec![task("old", Shutdown, Shutdown), moved], false),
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
async fn the_older_service_comes_first_in_the_list_of_a_node_whatever_its_id() {
    let leader = Leader::new().await;
    for name in ["live", "copy"] {
        let mut service = Service { id: name.into(), ..Default::default() };
        let annotations = service.spec.get_or_insert_default().annotations.get_or_insert_default();
        annotations.name = name.into();
        annotations.labels.insert(LOCAL_PORTS.into(), "127.0.0.1:8080:80".into());
        leader.create(service).await;
        let running = task(name, TaskState::Running, TaskState::Running);
        leader.create(Task { service_id: name.into(), ..running }).await;
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    }
    let mut commands = leader.link(ORIGINAL).await.unwrap();
    let report = NodeReport { local_ports: Some(LocalPorts::default()), ..Default::default() };
    leader.reports.put("daemon".into(), report);
    let Leader { store, reports, links, .. } = &leader;
    tokio::spawn(local_ports::run(store.clone(), reports.clone(), links.clone()));

    let sent = next(&mut commands).await.unwrap().local_ports.unwrap().ports;

    assert_eq!(Vec::from_iter(sent.iter().map(|port| port.service_id.as_str())), ["live", "copy"]);
}

#[tokio::test(start_paused = true)]
async fn a_node_gets_the_named_ipv4_subnets_until_it_reports_them() {
    use skep_proto::{
        skep::{ProjectRecord, project_record::adoption::Subnet},
        swarmkit::{IpamConfig, IpamOptions, Network},
    };

    let leader = Leader::new().await;
    for (name, subnet, is_named) in [
        ("kept", "172.19.0.0/16", true),
        ("pool", "10.0.1.0/24", false),
        ("six", "fd00::/64", true),
    ] {
        let configs = vec![IpamConfig { subnet: subnet.into(), ..Default::default() }];
        let ipam = Some(IpamOptions { configs, driver: None });
        let mut network = Network { id: name.into(), ipam: ipam.clone(), ..Default::default() };
        let spec = network.spec.get_or_insert_default();
        spec.annotations.get_or_insert_default().name = name.into();
        spec.ipam = ipam.filter(|_| is_named);
        leader.create(network).await;
    }
    let mut commands = leader.link(ORIGINAL).await.unwrap();
    let Leader { store, reports, links, .. } = &leader;
    let report = |digest| {
        let report = NodeReport { reserved_subnets_digest: Some(digest), ..Default::default() };
        reports.put("daemon".into(), report);
    };
    report(0);
    tokio::spawn(reserved_subnets::run(store.clone(), reports.clone(), links.clone()));

    let sent = next(&mut commands).await.unwrap().reserved_subnets.unwrap();
    assert_eq!(sent.subnets, ["172.19.0.0/16"]);

    report(sent.digest);
    assert!(next(&mut commands).await.is_none());

    // A project that is down has no network.
    let mut record = ProjectRecord { stack: "blog".into(), ..Default::default() };
    let kept = Subnet { subnet: "172.20.0.0/16".into(), ..Default::default() };
    record.adoption.get_or_insert_default().subnets.push(kept);
    store.update(|tx| skep_records::save(tx, &record)).await.unwrap();
    report(sent.digest);
    let sent = next(&mut commands).await.unwrap().reserved_subnets.unwrap();
    assert_eq!(sent.subnets, ["172.19.0.0/16", "172.20.0.0/16"]);
}
