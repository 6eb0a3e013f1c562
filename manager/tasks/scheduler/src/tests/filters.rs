//! Each filter: who passes, and what is said of those who do not.

use skep_proto::swarmkit::{
    Driver, Endpoint, EndpointSpec, Mount, Network, NetworkAttachment, NetworkSpec, NodeRole,
    PluginDescription, PortConfig, mount::VolumeOptions,
};

use super::*;
use crate::filter::Filter;

fn with_mount(task: Task, mount: Mount) -> Task {
    with_spec(task, |spec| {
        if let Some(Runtime::Container(container)) = &mut spec.runtime {
            container.mounts.push(mount);
        }
    })
}

fn volume(driver: &str) -> Mount {
    Mount {
        r#type: 1,
        volume_options: Some(VolumeOptions {
            driver_config: Some(Driver { name: driver.into(), ..Default::default() }),
            ..Default::default()
        }),
        ..Default::default()
    }
}

fn on_network(mut task: Task, driver: &str) -> Task {
    let driver_state = Some(Driver { name: driver.into(), ..Default::default() });
    let network = Some(Network { driver_state, ..Default::default() });
    task.networks
        .push(NetworkAttachment { network: network.map(Into::into), ..Default::default() });
    task
}

fn ingress() -> Vec<NetworkAttachment> {
    let spec = Some(NetworkSpec { ingress: true, ..Default::default() });
    let network = Some(Network { spec, ..Default::default() }.into());
    vec![NetworkAttachment { network, ..Default::default() }]
}

fn logging(task: Task, driver: &str) -> Task {
    with_spec(task, |spec| {
        spec.log_driver = Some(Driver { name: driver.into(), ..Default::default() });
    })
}

fn with_plugins(id: &str, plugins: &[(&str, &str)]) -> Node {
    described(id, |description| {
        let plugins = plugins
            .iter()
            .map(|(kind, name)| PluginDescription { r#type: (*kind).into(), name: (*name).into() });
        description.engine.as_mut().unwrap().plugins = plugins.collect();
    })
}

pub(crate) fn publishing(mut task: Task, protocol: i32, port: u32) -> Task {
    let port = PortConfig {
        protocol,
        target_port: 80,
        published_port: port,
        publish_mode: 1,
        ..Default::default()
    };
    let endpoint = task.endpoint.get_or_insert_default();
    endpoint.ports.push(port);
    task
}

/// Each case has one task and one node. The task is either assigned, or gets a reason to wait.
#[test]
fn one_task_on_one_node() {
    let platform = |os: &str, architecture: &str| {
        let wanted = Platform { os: os.into(), architecture: architecture.into() };
        with_placement(task("web.1"), |placement| placement.platforms.push(wanted))
    };
    let small = |cpus, memory| reserving(task("web.1"), cpus, memory, Vec::new());
    let cluster_volume = Mount { r#type: 4, source: "data".into(), ..Default::default() };
    let no_engine = described("n", |description| description.engine = None);
    let no_resources = described("n", |description| description.resources = None);

    for (what, node, task, expected) in [
        ("a plain task", node("n"), task("web.1"), "-> n"),
        (
            "a node that is down",
            down(node("n")),
            task("web.1"),
            "1 node not available for new tasks",
        ),
        ("a drained node", drained(node("n")), task("web.1"), "1 node not available for new tasks"),
        ("all that there is", node("n"), small(4 * CPU, 8 * GIB), "-> n"),
        ("too much CPU", node("n"), small(4 * CPU + 1, 0), "insufficient resources on 1 node"),
        ("too much memory", node("n"), small(0, 8 * GIB + 1), "insufficient resources on 1 node"),
        ("nothing asked of a node that has nothing", no_resources.clone(), task("web.1"), "-> n"),
        ("a node that has nothing", no_resources, small(1, 0), "insufficient resources on 1 node"),
        ("the local driver", node("n"), with_mount(task("web.1"), volume("local")), "-> n"),
        ("no driver named", node("n"), with_mount(task("web.1"), volume("")), "-> n"),
        (
            "a driver that is not there",
            node("n"),
            with_mount(task("web.1"), volume("nfs")),
            "missing plugin on 1 node",
        ),
        (
            "a driver of another kind",
            with_plugins("n", &[("Network", "nfs")]),
            with_mount(task("web.1"), volume("nfs")),
            "missing plugin on 1 node",
        ),
        (
            "a driver",
            with_plugins("n", &[("Volume", "nfs")]),
            with_mount(task("web.1"), volume("nfs")),
            "-> n",
        ),
        (
            "a driver with a tag",
            with_plugins("n", &[("Volume", "nfs:latest")]),
            with_mount(task("web.1"), volume("nfs")),
            "-> n",
        ),
        (
            "a driver with another tag",
            with_plugins("n", &[("Volume", "nfs:2")]),
            with_mount(task("web.1"), volume("nfs")),
            "missing plugin on 1 node",
        ),
        (
            "a node that reports no engine",
            no_engine,
            with_mount(task("web.1"), volume("nfs")),
            "-> n",
        ),
        (
            "a network's driver",
            with_plugins("n", &[("Network", "overlay")]),
            on_network(task("web.1"), "overlay"),
            "-> n",
        ),
        (
            "a network without its driver",
            node("n"),
            on_network(task("web.1"), "overlay"),
            "missing plugin on 1 node",
        ),
        (
            "an engine that reports no log drivers",
            node("n"),
            logging(task("web.1"), "gelf"),
            "-> n",
        ),
        (
            "an engine with other log drivers",
            with_plugins("n", &[("Log", "syslog")]),
            logging(task("web.1"), "gelf"),
            "missing plugin on 1 node",
        ),
        (
            "no logs",
            with_plugins("n", &[("Log", "syslog")]),
            logging(task("web.1"), "none"),
            "-> n",
        ),
        (
            "log options alone",
            with_plugins("n", &[("Log", "syslog")]),
            logging(task("web.1"), ""),
            "-> n",
        ),
        (
            "a constraint that holds",
            labelled("n", &[("zone", "a")]),
            constrained(task("web.1"), &["node.labels.zone==a"]),
            "-> n",
        ),
        (
            "a constraint that does not",
            labelled("n", &[("zone", "a")]),
            constrained(task("web.1"), &["node.labels.zone==b"]),
            "scheduling constraints not satisfied on 1 node",
        ),
        (
            "constraints that do not parse",
            node("n"),
            constrained(task("web.1"), &["nonsense"]),
            "scheduling constraints not satisfied on 1 node",
        ),
        ("its platform", node("n"), platform("linux", "amd64"), "-> n"),
        (
            "another platform",
            node("n"),
            platform("windows", "amd64"),
            "unsupported platform on 1 node",
        ),
        (
            "a cluster volume",
            node("n"),
            with_mount(task("web.1"), cluster_volume),
            "cannot fulfill requested CSI volume mounts on 1 node",
        ),
    ] {
        let mut cluster = Cluster::of([node]);
        cluster.put(task);
        let expected = match expected.strip_prefix("-> ") {
            Some(node) => format!("web.1 -> {node}"),
            None => format!("web.1 waits: no suitable node ({expected})"),
        };
        assert_eq!(cluster.lines(), [expected], "{what}");
    }
}

/// Returns a node, the tasks on it, and a new task that only this filter keeps off the node. The
/// match is exhaustive, so that a new filter needs a case here.
fn rejected_only_by(filter: Filter) -> (Node, Vec<Task>, Task) {
    let on_node = |task: Task| vec![on(task, "n", TaskState::Running)];
    let task = task("web.1");
    match filter {
        Filter::Ready => (drained(node("n")), Vec::new(), task),
        Filter::Resources => (node("n"), Vec::new(), reserving(task, 5 * CPU, 0, Vec::new())),
        Filter::Plugins => (node("n"), Vec::new(), with_mount(task, volume("nfs"))),
        Filter::Constraints => (node("n"), Vec::new(), constrained(task, &["node.labels.zone==a"])),
        Filter::Platform => {
            let windows = Platform { os: "windows".into(), ..Default::default() };
            let task = with_placement(task, |placement| placement.platforms.push(windows));
            (node("n"), Vec::new(), task)
        }
        Filter::HostPorts => {
            let other = publishing(super::task("other.1"), 0, 80);
            (node("n"), on_node(other), publishing(task, 0, 80))
        }
        Filter::MaxReplicas => {
            let limited = |task| with_placement(task, |placement| placement.max_replicas = 1);
            (node("n"), on_node(limited(super::task("web.2"))), limited(task))
        }
        Filter::EngineVersion => {
            let mut old = node("n");
            let description = old.description.get_or_insert_default();
            description.engine.get_or_insert_default().engine_version = "20.10.24".into();
            let mut mount = skep_proto::swarmkit::Mount::default();
            mount.volume_options.get_or_insert_default().subpath = "public".into();
            let container =
                skep_proto::swarmkit::ContainerSpec { mounts: vec![mount], ..Default::default() };
            let mut task = task;
            task.spec.get_or_insert_default().runtime =
                Some(skep_proto::swarmkit::task_spec::Runtime::Container(container));
            (old, Vec::new(), task)
        }
        Filter::SwarmImage => {
            let image = "127.0.0.1:377/shop/web".into();
            let container = skep_proto::swarmkit::ContainerSpec { image, ..Default::default() };
            let mut task = task;
            task.spec.get_or_insert_default().runtime =
                Some(skep_proto::swarmkit::task_spec::Runtime::Container(container));
            (node("n"), Vec::new(), task)
        }
        Filter::Holder => {
            let labels = [(skep_objects::task::holder::LABEL.into(), "{}".into())].into();
            let container = skep_proto::swarmkit::ContainerSpec { labels, ..Default::default() };
            let mut task = task;
            task.spec.get_or_insert_default().runtime =
                Some(skep_proto::swarmkit::task_spec::Runtime::Container(container));
            (node("n"), Vec::new(), task)
        }
        Filter::VolumeUse => (with_csi(node("n1")), Vec::new(), mounting(task, &["busy"])),
        Filter::Ingress => (node("n"), Vec::new(), Task { networks: ingress(), ..task }),
        Filter::Volumes => {
            let volume = Mount { r#type: 4, source: "data".into(), ..Default::default() };
            (node("n"), Vec::new(), with_mount(task, volume))
        }
    }
}

#[test]
fn the_scheduler_applies_every_filter() {
    for filter in Filter::ALL {
        let (node, running, task) = rejected_only_by(filter);
        let mut cluster = Cluster::of([node]);
        cluster.put_volume(volumes::attached_to("busy", "n2"));
        running.into_iter().for_each(|task| cluster.put(task));
        cluster.put(task);
        let expected = format!("web.1 waits: no suitable node ({})", filter.status_text(1));
        assert_eq!(cluster.lines(), [expected]);
    }
}

#[test]
fn without_nodes_there_is_nothing_to_explain() {
    let mut cluster = Cluster::of([]);
    cluster.put(task("web.1"));
    assert_eq!(cluster.lines(), ["web.1 waits: no suitable node"]);
}

#[test]
fn each_node_counts_for_the_first_filter_that_it_fails_at_and_the_most_come_first() {
    let mut cluster = Cluster::of([
        drained(node("n1")),
        labelled("n2", &[("zone", "a")]),
        labelled("n3", &[("zone", "a")]),
        labelled("n4", &[("zone", "b")]),
    ]);
    cluster.put(constrained(
        reserving(task("web.1"), 5 * CPU, 0, Vec::new()),
        &["node.labels.zone==a"],
    ));
    cluster.put(constrained(task("db.1"), &["node.labels.zone==c"]));
    assert_eq!(
        cluster.lines(),
        [
            "db.1 waits: no suitable node (scheduling constraints not satisfied on 3 nodes; 1 node not available for \
             new tasks)",
            "web.1 waits: no suitable node (insufficient resources on 3 nodes; 1 node not available for new tasks)",
        ]
    );
}

#[test]
fn a_port_of_a_node_is_one_tasks() {
    let mut cluster = Cluster::of([node("n1"), node("n2")]);
    for slot in 1..=3 {
        cluster.put(publishing(task(&format!("web.{slot}")), 0, 8080));
    }
    // Another protocol, and a port of the routing mesh.
    cluster.put(publishing(task("dns.1"), 1, 8080));
    let mut ingress = task("mesh.1");
    let port = PortConfig { published_port: 8080, ..Default::default() };
    let spec = EndpointSpec { ports: vec![port.clone()], ..Default::default() };
    ingress.endpoint =
        Some(Endpoint { spec: Some(spec), ports: vec![port], ..Default::default() }.into());
    cluster.put(ingress);
    assert_eq!(
        cluster.lines(),
        [
            "web.1 -> n1",
            "web.2 -> n2",
            "dns.1 -> n1",
            "mesh.1 -> n2",
            "web.3 waits: no suitable node (host-mode port already in use on 2 nodes)",
        ]
    );
    cluster.put(on(publishing(task("web.2"), 0, 8080), "n2", TaskState::Complete));
    assert_eq!(cluster.lines(), ["web.3 -> n2"]);
}

#[test]
fn ports_that_the_allocator_has_not_settled_are_those_of_the_spec() {
    let mut asks = task("web.1");
    let port = PortConfig { published_port: 80, publish_mode: 1, ..Default::default() };
    let spec = EndpointSpec { ports: vec![port], ..Default::default() };
    asks.endpoint = Some(Endpoint { spec: Some(spec), ..Default::default() }.into());
    let mut cluster = Cluster::of([node("n1")]);
    cluster.put(on(publishing(task("old.1"), 0, 80), "n1", TaskState::Running));
    cluster.put(asks);
    assert_eq!(
        cluster.lines(),
        ["web.1 waits: no suitable node (host-mode port already in use on 1 node)"]
    );
}

#[test]
fn no_more_replicas_than_allowed_run_on_a_node() {
    let limited = |name: &str| with_placement(task(name), |placement| placement.max_replicas = 2);
    let mut cluster = Cluster::of([node("n1"), node("n2")]);
    // One that is to stop does not count, although it is still there.
    cluster.put(wanted(on(limited("web.9"), "n1", TaskState::Running), TaskState::Shutdown));
    for slot in 1..=5 {
        cluster.put(limited(&format!("web.{slot}")));
    }
    assert_eq!(
        cluster.lines(),
        [
            "web.1 -> n1",
            "web.2 -> n2",
            "web.3 -> n1",
            "web.4 -> n2",
            "web.5 waits: no suitable node (max replicas per node limit exceed)",
        ]
    );
}

#[test]
fn a_task_with_published_ports_waits_until_its_node_has_an_ingress_address() {
    let mut cluster = Cluster::of([node("n")]);
    cluster.put(Task { networks: ingress(), ..task("web.1") });
    assert!(cluster.lines()[0].contains("no address in the ingress network on 1 node"));
    cluster.put_node(Node { attachments: ingress(), ..node("n") });
    assert!(cluster.lines()[0].ends_with("-> n"));
}

#[test]
fn an_active_manager_without_an_engine_gets_no_task() {
    let mut manager = described("n", |description| {
        description.engine.get_or_insert_default().engine_version = "skep-0.3.0".into();
    });
    manager.set_role(NodeRole::Manager);
    let mut cluster = Cluster::of([manager]);
    cluster.put(task("web.1"));
    assert!(cluster.lines()[0].contains("1 node not available for new tasks"));
}
