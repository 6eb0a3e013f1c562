//! Services with fixed addresses.

use skep_objects::network::fixed_addresses;
use skep_proto::swarmkit::{
    CreateServiceRequest, Endpoint, GlobalService, IpamConfig, IpamOptions, Network,
    NetworkAttachment, NetworkAttachmentConfig, NetworkSpec, Node, Task, UpdateConfig,
    UpdateServiceRequest, endpoint::VirtualIp, update_config::UpdateOrder,
};

use super::*;

fn network(id: &str, subnets: &[&str]) -> Network {
    let config = |subnet: &&str| IpamConfig { subnet: (*subnet).into(), ..Default::default() };
    let ipam = Some(IpamOptions { driver: None, configs: subnets.iter().map(config).collect() });
    let spec = Some(NetworkSpec { annotations: named(id), ipam, ..Default::default() });
    Network { id: id.into(), spec, ..Default::default() }
}

fn spec(name: &str, network: &str, address: &str) -> ServiceSpec {
    let addresses = Vec::from_iter((!address.is_empty()).then(|| address.to_owned()));
    let networks =
        vec![NetworkAttachmentConfig { target: network.into(), addresses, ..Default::default() }];
    ServiceSpec {
        task: Some(TaskSpec { networks, ..container("nginx") }.into()),
        mode: Some(Mode::Replicated(ReplicatedService { replicas: 1 })),
        ..service_spec(name)
    }
}

/// A swarm in which the service `dns` has 172.20.0.53, and others have got .2, .3 and .4.
async fn harness() -> Harness {
    let h = Harness::new();
    let lan = h.put(network("lan", &["172.20.0.0/24", "fd00::/64"])).await;
    h.put(network("auto", &[])).await;
    h.put(service("dns", spec("dns", "lan", "172.20.0.53"))).await;

    let attached = |address: &str| {
        let network = Some(Network::clone(&lan).into());
        vec![NetworkAttachment { network, addresses: vec![address.into()], ..Default::default() }]
    };
    let virtual_ips = vec![VirtualIp { network_id: "lan".into(), addr: "172.20.0.2/24".into() }];
    let endpoint = Some(Endpoint { virtual_ips, ..Default::default() }.into());
    let db = spec("db", "lan", "");
    let (networks, service_id) = (attached("172.20.0.3/24"), "db".into());
    let task = Task { id: "t".into(), service_id, networks, ..Default::default() };
    h.put(Task { spec: db.task.clone(), ..task }).await;
    h.put(Service { endpoint, ..service("db", db) }).await;
    h.put(Node { id: "n".into(), attachments: attached("172.20.0.4/24"), ..Default::default() })
        .await;
    h
}

#[tokio::test]
async fn an_address_must_be_free_and_for_one_task() {
    let h = harness().await;
    let at = |address| spec("web", "lan", address);
    let free = || at("172.20.0.9");
    let start_first =
        Some(UpdateConfig { order: UpdateOrder::StartFirst.into(), ..Default::default() });
    let labelled = |label: &str, value: &str| {
        let mut spec = free();
        spec.annotations.get_or_insert_default().labels.insert(label.into(), value.into());
        spec
    };

    for (spec, expected) in [
        (spec("web", "auto", "10.0.1.9"), "needs a network with a subnet"),
        (at("172.21.0.9"), "choose one in 172.20.0.0/24, fd00::/64"),
        (at("172.20.0.1"), "is the gateway"),
        (at("172.20.0.255"), "is reserved"),
        (at("fd00::2"), "each engine takes for itself"),
        (at("172.20.0.53"), "belongs to service dns"),
        (at("172.20.0.2"), "in use by service db"),
        (at("172.20.0.3"), "in use by task"),
        (at("172.20.0.4"), "in use by node"),
        (ServiceSpec { mode: service_spec("").mode, ..free() }, "run one replica"),
        (ServiceSpec { mode: Some(Mode::Global(GlobalService {})), ..free() }, "run one replica"),
        (ServiceSpec { update: start_first, ..free() }, "use the order stop-first"),
        (ServiceSpec { rollback: start_first, ..free() }, "use the order stop-first"),
        (labelled("skep.canary", "1"), "remove the label skep.canary"),
    ] {
        let (_, text) = refused!(h, create_service, CreateServiceRequest { spec: Some(spec) });
        assert!(text.contains(expected), "{expected}: {text}");
    }
    done!(h, create_service, CreateServiceRequest { spec: Some(free()) });
    done!(h, create_service, CreateServiceRequest { spec: Some(spec("six", "lan", "fd00::3")) });
}

#[tokio::test]
async fn an_update_without_the_address_keeps_it_while_the_service_is_on_the_network() {
    let h = harness().await;
    let update = |spec| UpdateServiceRequest {
        service_id: "dns".into(),
        service_version: version_of(&*h.get::<Service>("dns").unwrap()),
        spec: Some(spec),
        ..Default::default()
    };

    let scaled = ServiceSpec { mode: service_spec("").mode, ..spec("dns", "lan", "") };
    assert!(refused!(h, update_service, update(scaled)).1.contains("run one replica"));

    for (network, expected) in [("lan", "172.20.0.53"), ("auto", ""), ("lan", "")] {
        let service = done!(h, update_service, update(spec("dns", network, ""))).service.unwrap();
        let all = service.spec.iter().flat_map(fixed_addresses::of);
        assert_eq!(String::from_iter(all.map(|(_, address)| address.to_string())), expected);
    }
}
