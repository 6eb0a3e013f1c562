use skep_proto::{
    skep::{NodeReport, OverlayReport},
    swarmkit::{
        Driver, Network, NetworkAttachment, NetworkSpec, NodeStatus, Task, TaskState, TaskStatus,
        node_status::State,
    },
};
use skep_resource_usage::Reports;
use skep_store::{Store, View, solo::lead_alone};

use super::{super::samples::*, *};

/// The ID of a network is its name.
pub fn network(name: &str, options: &[(&str, &str)]) -> Network {
    let options = options.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
    let (annotations, ingress) = (Some(named(name)), name == "ingress");
    Network {
        id: name.into(),
        spec: Some(NetworkSpec { annotations, ingress, ..Default::default() }),
        driver_state: Some(Driver { name: "overlay".into(), options }),
        ..Default::default()
    }
}

pub fn in_state(name: &str, state: State) -> Node {
    Node { status: Some(NodeStatus { state: state.into(), ..Default::default() }), ..engine(name) }
}

/// Each node has a running task in all networks but the ingress network.
pub async fn swarm(nodes: Vec<Node>, networks: &[Network]) -> View {
    let store = Store::system();
    let _solo = lead_alone(&store);
    let attach = |network: &Network| NetworkAttachment {
        network: Some(network.clone().into()),
        addresses: vec!["10.0.0.2/24".into()],
        ..Default::default()
    };
    for network in networks {
        store.update(|tx| tx.create(network.clone())).await.unwrap();
    }
    for node in nodes {
        let task = Task {
            id: format!("task-{}", node.id),
            node_id: node.id.clone(),
            desired_state: TaskState::Running.into(),
            status: Some(TaskStatus { state: TaskState::Running.into(), ..Default::default() }),
            networks: networks.iter().filter(|one| !is_ingress(one)).map(attach).collect(),
            ..Default::default()
        };
        let node = Node { attachments: networks.iter().map(attach).collect(), ..node };
        store.update(|tx| tx.create(node)).await.unwrap();
        store.update(|tx| tx.create(task)).await.unwrap();
    }
    store.view()
}

/// From, to, the network, the kind, and the largest packet.
type Probe<'a> = (&'a str, &'a str, &'a str, Kind, u32);

async fn found(networks: &[Network], probes: &[Probe<'_>]) -> Vec<Finding> {
    let mut nodes = Vec::from(["a", "b", "c"].map(|name| in_state(name, State::Ready)));
    let engine = nodes[2].description.as_mut().unwrap().engine.get_or_insert_default();
    engine.engine_version = "29.1.3".into();
    nodes.push(in_state("down", State::Down));
    let (view, reports) = (swarm(nodes, networks).await, Reports::default());
    for name in ["a", "b", "c"] {
        let failures = probes.iter().filter(|probe| probe.0 == name);
        let failures = failures.map(|&(_, to, network, kind, packet_bytes_max)| OverlayFailure {
            network_id: network.into(),
            node_id: id(to),
            kind: kind.into(),
            packet_bytes_max,
        });
        let overlays = Some(OverlayReport { passed: 1, failures: failures.collect() });
        reports.put(id(name).into(), NodeReport { overlays, ..Default::default() });
    }
    let samples = reports.samples();
    overlays(&Facts { tables: Some(&view), samples: Some(&samples), ..facts(&[]) })
}

#[tokio::test]
async fn the_node_that_is_cut_off_comes_first() {
    let networks = [network("back", &[])];
    assert_eq!(brief(found(&networks, &[]).await), ["overlays Fine"]);
    let probes = [
        ("a", "c", "back", Kind::NotPeer, 0),
        ("b", "c", "back", Kind::NotPeer, 0),
        ("c", "a", "back", Kind::Blocked, 0),
    ];
    let expected = ["overlay-peers Problem: id-c id-a id-b"];
    assert_eq!(with_objects(found(&networks, &probes).await), expected);
}

#[tokio::test]
async fn a_node_that_is_down_is_no_fault_of_the_overlay() {
    let probes = [("a", "down", "back", Kind::NotPeer, 0)];
    assert!(found(&[network("back", &[])], &probes).await.is_empty());
}

#[tokio::test]
async fn blocked_traffic_names_what_to_open() {
    let networks = [network("back", &[]), network("safe", &[("encrypted", "")])];
    for (peer, name, expected) in [
        ("b", "back", "UDP port 4789"),
        ("b", "safe", "ESP"),
        ("c", "safe", "Engine of c passes no encrypted traffic"),
    ] {
        let found = found(&networks, &[("a", peer, name, Kind::Blocked, 0)]).await;
        assert!(found[0].remedy.text.contains(expected), "{found:?}");
    }
}

#[tokio::test]
async fn a_small_mtu_gives_the_option_with_and_without_encryption() {
    let networks = [
        network("back", &[]),
        network("front", &[]),
        network("safe", &[("encrypted", "")]),
        network("small", &[(MTU_OPTION, "1280")]),
    ];
    for (name, largest, affected) in [("back", 1230, ": back, front"), ("safe", 1204, ": safe")] {
        let found = found(&networks, &[("a", "b", name, Kind::LargeLost, largest)]).await;
        assert!(found[0].remedy.text.contains("com.docker.network.driver.mtu=1280'"), "{found:?}");
        assert!(found[0].detail.ends_with(affected), "{found:?}");
        assert_eq!(with_objects(found), ["overlay-mtu Problem: id-a id-b"]);
    }
}

#[tokio::test]
async fn an_unused_ingress_network_warns_until_another_network_has_the_option() {
    let probes = [("a", "b", "ingress", Kind::LargeLost, 1230)];
    let networks = [network("ingress", &[]), network("small", &[(MTU_OPTION, "1280")])];
    assert_eq!(brief(found(&networks[..1], &probes).await), ["overlay-mtu Warning"]);
    assert!(found(&networks, &probes).await.is_empty());
}

#[tokio::test]
async fn only_a_shared_encrypted_network_needs_protection() {
    for (names, options, expected) in [
        (&["a", "b"][..], &[("encrypted", "")][..], &["overlay-encryption Problem: id-a"][..]),
        (&["a", "b"], &[], &[]),
        (&["a"], &[("encrypted", "")], &[]),
    ] {
        let nodes = names.iter().map(|name| in_state(name, State::Ready)).collect();
        let (view, reports) = (swarm(nodes, &[network("back", options)]).await, Reports::default());
        let encryption_problem = "nft is not installed".to_owned();
        reports.put(id("a").into(), NodeReport { encryption_problem, ..Default::default() });
        let samples = reports.samples();

        let facts = Facts { tables: Some(&view), samples: Some(&samples), ..facts(&[]) };

        assert_eq!(with_objects(encryption(&facts)), expected);
    }
}

#[tokio::test]
async fn newer_engines_subtract_more_between_ipv6_addresses() {
    for (address, version, expected) in [
        ("2001:db8::1", "29.10.0", 1430),
        ("2001:db8::1", "29.9.1", 1450),
        ("192.0.2.1", "29.10.0", 1450),
    ] {
        let mut node = in_state("a", State::Ready);
        node.status.as_mut().unwrap().addr = address.into();
        let engine = node.description.as_mut().unwrap().engine.get_or_insert_default();
        engine.engine_version = version.into();

        let view = swarm(vec![node], &[network("back", &[])]).await;

        assert_eq!(overlay::all(&view)[0].packet_bytes(), expected, "{address} {version}");
    }
}
