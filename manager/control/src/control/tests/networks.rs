//! Networks.

use skep_proto::{
    network_status::{self, SubnetStatus},
    prost_types::Any,
    swarmkit::{
        CreateNetworkRequest, Driver, Endpoint, EndpointSpec, GetNetworkRequest, IpamConfig,
        IpamOptions, ListNetworksRequest, Network, NetworkAttachment, NetworkAttachmentConfig,
        NetworkSpec, Node, PortConfig, RemoveNetworkRequest, Task, TaskState, TaskStatus,
        endpoint::VirtualIp, list_networks_request::Filters,
    },
};

use super::*;

fn spec(name: &str) -> NetworkSpec {
    NetworkSpec { annotations: named(name), ..Default::default() }
}

fn by_id(id: &str) -> RemoveNetworkRequest {
    RemoveNetworkRequest { network_id: id.into(), ..Default::default() }
}

fn by_name(name: &str) -> RemoveNetworkRequest {
    RemoveNetworkRequest { name: name.into(), ..Default::default() }
}

async fn create(h: &Harness, spec: NetworkSpec) -> String {
    done!(h, create_network, CreateNetworkRequest { spec: Some(spec) }).network.unwrap().id
}

#[tokio::test]
async fn a_network_is_found_by_id_and_by_name() {
    let h = Harness::new();
    let id = create(&h, spec("front")).await;
    let get = |id: &str, name: &str| GetNetworkRequest {
        network_id: id.into(),
        name: name.into(),
        ..Default::default()
    };

    for request in [get(&id, ""), get("", "front"), get(&id, "other")] {
        assert_eq!(done!(h, get_network, request).network.unwrap().id, id);
    }

    assert_eq!(
        refused!(h, get_network, get("", "back")),
        says(Code::NotFound, "network back not found")
    );
    assert_eq!(
        refused!(h, get_network, get("", "")),
        says(Code::InvalidArgument, "the id of the network must be provided")
    );

    create(&h, spec("back")).await;
    let filters = Filters { names: vec!["back".into()], ..Default::default() };
    let listed = done!(
        h,
        list_networks,
        ListNetworksRequest { filters: Some(filters), ..Default::default() }
    );
    assert_eq!(listed.networks.len(), 1);

    assert_eq!(
        refused!(h, create_network, CreateNetworkRequest { spec: Some(spec("back")) }),
        says(Code::AlreadyExists, "network back already exists")
    );

    done!(h, remove_network, by_name("back"));
    done!(h, remove_network, by_id(&id));
    assert_eq!(h.store.view().count::<Network>(), 0);
}

#[tokio::test]
async fn there_is_one_ingress_network_which_stays_while_ports_need_it() {
    let h = Harness::new();
    let ingress = |name: &str| NetworkSpec { ingress: true, ..spec(name) };
    let id = create(&h, ingress("ingress")).await;
    assert_eq!(
        refused!(h, create_network, CreateNetworkRequest { spec: Some(ingress("second")) }),
        says(Code::AlreadyExists, &format!("the ingress network ({id}) already exists"))
    );
    let port = PortConfig { target_port: 80, ..Default::default() };
    let endpoint = Some(EndpointSpec { ports: vec![port], ..Default::default() });
    h.put(service("s", ServiceSpec { endpoint, ..service_spec("web") })).await;
    assert_eq!(
        refused!(h, remove_network, by_id(&id)),
        says(
            Code::FailedPrecondition,
            "ingress network cannot be removed because service web depends on it"
        )
    );
    let web = "s".parse().unwrap();
    h.store.update(|tx| tx.remove::<Service>(&web)).await.unwrap();
    done!(h, remove_network, by_id(&id));
    create(&h, ingress("second")).await;
}

#[tokio::test]
async fn a_network_asks_only_for_what_it_can_have() {
    let h = Harness::new();
    let with = |name: &str, subnets: &[&str], vni: &str| {
        let config = |subnet: &&str| IpamConfig { subnet: (*subnet).into(), ..Default::default() };
        let configs = subnets.iter().map(config).collect();
        let options =
            [("com.docker.network.driver.overlay.vxlanid_list".to_owned(), vni.to_owned())];
        let options = options.into_iter().filter(|(_, vni)| !vni.is_empty()).collect();
        NetworkSpec {
            ipam: Some(IpamOptions { driver: None, configs }),
            driver_config: Some(Driver { name: "overlay".into(), options }),
            ..spec(name)
        }
    };
    // No addresses are given yet: what it asks for counts.
    let first = create(&h, with("first", &["10.1.0.0/16"], "5000")).await;
    for (spec, text) in [
        (
            with("n", &["10.1.2.0/24"], ""),
            format!("network n: subnet 10.1.2.0/24 overlaps 10.1.0.0/16 of network {first}; choose another subnet"),
        ),
        (with("n", &["10.2.0.0/32"], ""), "network n: 10.2.0.0/32 has no address beside the gateway; choose a larger one".to_owned()),
        (
            with("n", &[], "5000"),
            format!("network n: VXLAN id 5000 is in use by network {first}; name another, or none"),
        ),
        (
            with("n", &[], "abc"),
            "network n: VXLAN id \"abc\" cannot be read; create it again with one that can, or with none".to_owned(),
        ),
    ] {
        let request = CreateNetworkRequest { spec: Some(spec) };
        assert_eq!(refused!(h, create_network, request), says(Code::InvalidArgument, &text));
    }
    create(&h, with("second", &["10.2.0.0/16"], "5001")).await;
}

#[tokio::test]
async fn a_network_in_use_by_a_service_or_a_running_task_cannot_be_removed() {
    let h = Harness::new();
    let id = create(&h, spec("front")).await;
    let attached = || TaskSpec {
        networks: vec![NetworkAttachmentConfig { target: id.clone(), ..Default::default() }],
        ..container("nginx")
    };
    h.put(service("s", ServiceSpec { task: Some(attached().into()), ..service_spec("web") })).await;

    let task = |task_id: &str, state: TaskState, desired: TaskState| Task {
        id: task_id.into(),
        spec: Some(attached().into()),
        desired_state: desired.into(),
        status: Some(TaskStatus { state: state.into(), ..Default::default() }),
        ..Default::default()
    };
    h.put(task("runs", TaskState::Running, TaskState::Running)).await;
    h.put(task("stops", TaskState::Running, TaskState::Shutdown)).await;
    h.put(task("ended", TaskState::Failed, TaskState::Running)).await;

    assert_eq!(
        refused!(h, remove_network, by_id(&id)),
        says(Code::FailedPrecondition, "network front is in use by service web, task runs")
    );

    let (web, runs) = ("s".parse().unwrap(), "runs".parse().unwrap());
    h.store
        .update(|tx| {
            tx.remove::<Service>(&web)?;
            tx.remove::<Task>(&runs)
        })
        .await
        .unwrap();
    done!(h, remove_network, by_id(&id));
}

#[tokio::test]
async fn predefined_networks_are_not_for_users() {
    let h = Harness::new();
    let labels = [("com.docker.swarm.predefined".to_owned(), "true".to_owned())].into();
    let annotations = Some(Annotations { name: "host".into(), labels, ..Default::default() });
    let spec_of = NetworkSpec { annotations, ..Default::default() };
    h.put(Network { id: "h".into(), spec: Some(spec_of.clone()), ..Default::default() }).await;
    assert_eq!(
        refused!(h, remove_network, by_id("h")),
        says(Code::FailedPrecondition, "host is a pre-defined network and cannot be removed")
    );
    assert_eq!(
        refused!(h, create_network, CreateNetworkRequest { spec: Some(spec_of) }).0,
        Code::PermissionDenied
    );
    assert_eq!(
        refused!(h, create_network, CreateNetworkRequest { spec: Some(spec("bridge")) }),
        says(
            Code::PermissionDenied,
            "bridge is the name of a predefined network; choose another name"
        )
    );
}

/// A network that has these subnets: subnet, range, gateway.
fn allocated(id: &str, subnets: &[(&str, &str, &str)]) -> Network {
    let config = |(subnet, range, gateway): &(&str, &str, &str)| IpamConfig {
        subnet: (*subnet).into(),
        range: (*range).into(),
        gateway: (*gateway).into(),
        ..Default::default()
    };
    let options = [("com.docker.network.driver.overlay.vxlanid_list".into(), "4097,4098".into())];
    Network {
        id: id.into(),
        spec: Some(spec(id)),
        driver_state: Some(Driver { name: "overlay".into(), options: options.into() }),
        ipam: Some(IpamOptions { driver: None, configs: subnets.iter().map(config).collect() }),
        ..Default::default()
    }
}

fn attached(network: &str, address: &str) -> NetworkAttachment {
    NetworkAttachment {
        network: Some(Network { id: network.into(), ..Default::default() }.into()),
        addresses: vec![address.into()],
        ..Default::default()
    }
}

/// Returns each subnet in a network's status, with its used and available addresses.
fn status_of(network: &Network) -> Option<Vec<(String, u64, u64)>> {
    let text = |status: SubnetStatus| {
        let (address, prefix) = status.subnet;
        (format!("{address}/{prefix}"), status.in_use, status.available)
    };
    let subnets = network_status::read_answer(network.extra.as_ref()).unwrap()?;
    Some(subnets.into_iter().map(text).collect())
}

#[tokio::test]
async fn a_network_comes_with_its_addresses_in_use_when_they_are_asked_for() {
    let h = Harness::new();
    h.put(allocated("back", &[("10.0.1.0/24", "", "10.0.1.1")])).await;
    let virtual_ips = vec![VirtualIp { network_id: "back".into(), addr: "10.0.1.2/24".into() }];
    let endpoint = Some(Endpoint { virtual_ips, ..Default::default() }.into());
    h.put(Service { endpoint, ..service("s", service_spec("web")) }).await;
    let task = |id: &str, address: &str, state: TaskState| Task {
        id: id.into(),
        networks: vec![attached("back", address)],
        desired_state: state.into(),
        status: Some(TaskStatus { state: state.into(), ..Default::default() }),
        ..Default::default()
    };
    h.put(task("runs", "10.0.1.3/24", TaskState::Running)).await;
    h.put(task("ended", "10.0.1.9/24", TaskState::Shutdown)).await;
    let attachments = vec![attached("back", "10.0.1.4/24")];
    h.put(Node { id: "n".into(), attachments, ..Default::default() }).await;
    // The gateway lies outside of the range, and every engine takes an address of IPv6.
    let subnets = [("10.1.0.0/16", "10.1.2.0/29", "10.1.0.1"), ("fd00::/64", "", "fd00::1")];
    h.put(allocated("wide", &subnets)).await;
    h.put(Network { id: "new".into(), spec: Some(spec("new")), ..Default::default() }).await;

    let get =
        |appdata| GetNetworkRequest { network_id: "back".into(), appdata, ..Default::default() };
    let back = done!(h, get_network, get(Some(network_status::question()))).network.unwrap();
    // Gateway, virtual address, task, load balancer, and the two of any subnet.
    assert_eq!(status_of(&back), Some(vec![("10.0.1.0/24".to_owned(), 6, 250)]));
    let plain = done!(h, get_network, get(None)).network.unwrap();
    assert_eq!(plain, Network { extra: None, ..back });
    let unknown = Any { type_url: "example.com/other".into(), value: vec![0xff] };
    assert_eq!(done!(h, get_network, get(Some(unknown))).network, Some(plain));
    let broken = Any { value: vec![0xff], ..network_status::question() };
    let (code, text) = refused!(h, get_network, get(Some(broken)));
    assert_eq!(code, Code::InvalidArgument);
    assert!(text.starts_with("appdata cannot be read: "), "{text}");

    let list = |appdata| ListNetworksRequest { filters: None, appdata };
    let listed = done!(h, list_networks, list(Some(network_status::question()))).networks;
    let status = listed.iter().map(|network| (network.id.as_str(), status_of(network)));
    let wide = [("10.1.0.0/16", 3, 8), ("fd00::/64", 3, u64::MAX - 2)];
    let wide = wide.map(|(subnet, in_use, free)| (subnet.to_owned(), in_use, free));
    assert_eq!(
        status.collect::<Vec<_>>(),
        [
            ("back", Some(vec![("10.0.1.0/24".to_owned(), 6, 250)])),
            ("new", None),
            ("wide", Some(wide.to_vec())),
        ]
    );
    let listed = done!(h, list_networks, list(None)).networks;
    assert!(listed.iter().all(|network| network.extra.is_none()));
}
