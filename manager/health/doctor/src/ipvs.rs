//! Nodes without IPVS, on which ingress ports and virtual IPs do not work.

use std::collections::BTreeMap;

use skep_diagnosis::{Finding, Id, Risk, Severity, finding::shortened, title};
use skep_objects::{
    https::proxy,
    names,
    node::ipvs,
    service::needs_ingress,
    task::containers::{is_running, tasks_of},
};
use skep_proto::{
    skep::{IpvsSupport, ServiceHealth, service_health::Level},
    swarmkit::{Network, Node, Service, Task},
};
use skep_store::{By, Tables};

use super::{Facts, objects};

const CHANGE_SERVICES: &str = "For a project, run 'skep up' again. If that changes nothing, or \
    for a stack file, give these services 'endpoint_mode: dnsrr' under 'deploy', and their ports \
    'mode: host'. Each replaces their tasks.";
const LOAD_MODULE: &str = "Or load the module ip_vs there (in a container, on its host), and \
    restart Docker, which stops its containers.";

/// Reports, in one finding, the nodes that lack IPVS while something on them needs it.
pub fn missing(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let mut nodes = ipvs::nodes_for_tasks(tables);
    nodes.retain(|node| ipvs::is_missing_on(node));
    if nodes.is_empty() {
        return Vec::new();
    }

    let all = tables.all::<Service>().map(|service| &**service);
    let running = Vec::from_iter(all.filter(|service| tasks_of(tables, service).any(is_running)));
    let mut services = BTreeMap::new();
    nodes.retain(|node| {
        let unreachable = unreachable_from(tables, node, &running);
        services.extend(unreachable.iter().map(|service| (names::service(service), *service)));
        !unreachable.is_empty()
    });
    if nodes.is_empty() {
        return Vec::new();
    }

    let what = format!(
        "the kernel of {} lacks IPVS, so the ingress ports and virtual IPs of {} do not work there",
        shortened(&Vec::from_iter(nodes.iter().map(|node| names::hostname(node)))),
        shortened(&Vec::from_iter(services.keys().copied()))
    );
    let finding = Finding::new(Id::Ipvs, Severity::Problem, title!("the kernel lacks IPVS"), what)
        .parts(services.keys().copied())
        .advice(Risk::StopsTasks, CHANGE_SERVICES)
        .advice(Risk::StopsTasks, LOAD_MODULE);
    vec![finding.objects(objects::nodes(&nodes))]
}

/// Returns those of the `running` services that need IPVS on this node.
fn unreachable_from<'t>(tables: &Tables, node: &Node, running: &[&'t Service]) -> Vec<&'t Service> {
    let on_node = node.id.parse().into_iter().flat_map(|id| tables.find::<Task>(By::Node(id)));
    let mut clients = BTreeMap::<&str, Vec<&str>>::new();
    for task in on_node.filter(|task| is_running(task)) {
        for network in task.networks.iter().filter_map(|attachment| attachment.network.as_deref()) {
            clients.entry(&network.id).or_default().push(&task.service_id);
        }
    }

    // The proxy connects to the addresses of tasks.
    let name = |id: &str| tables.get_text::<Network>(id).map(|network| names::network(network));
    clients.retain(|id, _| !name(id).is_some_and(proxy::is_network));

    let needs_ipvs = |service: &&Service| {
        // A network of a single engine, such as that of the host, has no virtual IPs.
        let addresses = || service.endpoint.iter().flat_map(|endpoint| &endpoint.virtual_ips);
        let has_client = |id: &str| {
            addresses().any(|address| address.network_id == id)
                && clients.get(id).is_some_and(|all| all.iter().any(|other| *other != service.id))
        };
        service.spec.as_ref().is_some_and(|spec| ipvs::is_needed_by(spec, has_client))
    };
    running.iter().copied().filter(needs_ipvs).collect()
}

/// Records in the health of a running service that nodes cannot serve its ingress ports.
pub fn add_to_health(health: &mut ServiceHealth, service: &Service, support: IpvsSupport) {
    if support.nodes_without == 0 || health.running_tasks == 0 || !needs_ingress(service) {
        return;
    }
    health.ingress_without_ipvs = Some(support);
    if ipvs::is_missing_everywhere(support) && health.level() != Level::Problem {
        health.set_level(Level::Problem);
        "ports need IPVS".clone_into(&mut health.summary);
    }
}

#[cfg(test)]
mod tests {
    use skep_proto::{
        pairing::{NO_IPVS_LABEL, labels_mut},
        swarmkit::{
            Endpoint, EndpointSpec, NetworkAttachment, NetworkAttachmentConfig, NetworkSpec,
            PortConfig, ServiceSpec, TaskState, TaskStatus, endpoint::VirtualIp,
            endpoint_spec::ResolutionMode,
        },
    };
    use skep_store::{Store, solo::lead_alone};

    use super::*;
    use crate::{health_with_sites, samples::*};

    /// Stores a service with a running task. `text` is `NAME NODE NETWORK vip|dnsrr|ingress`.
    async fn add_service(store: &Store, text: &str) {
        let [name, node, network, kind] = Vec::from_iter(text.split(' '))[..] else { panic!() };
        let mode = if kind == "dnsrr" { ResolutionMode::Dnsrr } else { ResolutionMode::Vip };
        let ports = Vec::from_iter((kind == "ingress").then(PortConfig::default));
        let spec = ServiceSpec {
            annotations: Some(named(name)),
            networks: vec![NetworkAttachmentConfig { target: id(network), ..Default::default() }],
            endpoint: Some(EndpointSpec { mode: mode.into(), ports }),
            ..Default::default()
        };
        let virtual_ips = vec![VirtualIp { network_id: id(network), ..Default::default() }];
        let endpoint = Some(Endpoint { virtual_ips, ..Default::default() }.into());
        let service = Service { id: id(name), spec: Some(spec), endpoint, ..Default::default() };
        store.update(|tx| tx.create(service)).await.unwrap();

        let network = Some(Network { id: id(network), ..Default::default() }.into());
        let task = Task {
            id: name.into(),
            service_id: id(name),
            node_id: id(node),
            desired_state: TaskState::Running.into(),
            status: Some(TaskStatus { state: TaskState::Running.into(), ..Default::default() }),
            networks: vec![NetworkAttachment { network, ..Default::default() }],
            ..Default::default()
        };
        store.update(|tx| tx.create(task)).await.unwrap();
    }

    #[tokio::test]
    async fn a_node_without_ipvs_is_a_problem_only_while_something_on_it_needs_that() {
        for (nodes, services, is_problem, has_dead_port) in [
            ("lxc", &["web lxc own vip"][..], false, false),
            ("lxc", &["web lxc own dnsrr", "db lxc own dnsrr"], false, false),
            ("lxc", &["web lxc own dnsrr", "db lxc own vip"], true, false),
            ("lxc", &["web lxc skep-proxy vip", "api lxc skep-proxy vip"], false, false),
            ("lxc", &["web lxc own ingress"], true, true),
            ("lxc vm", &["web vm own ingress"], true, false),
            ("lxc vm", &["web vm own dnsrr", "db lxc own vip"], false, false),
            ("lxc vm", &["web lxc own dnsrr", "db vm own vip"], true, false),
            ("vm", &["web vm own ingress", "db vm own vip"], false, false),
        ] {
            let store = Store::system();
            let _leader = lead_alone(&store);
            let annotations = Some(named(proxy::STACK));
            let spec = Some(NetworkSpec { annotations, ..Default::default() });
            let of_proxy = Network { id: id(proxy::STACK), spec, ..Default::default() };
            store.update(|tx| tx.create(of_proxy)).await.unwrap();
            for name in nodes.split(' ') {
                let mut node = engine(name);
                if name == "lxc" {
                    labels_mut(&mut node).insert(NO_IPVS_LABEL.into(), "true".into());
                }
                store.update(|tx| tx.create(node)).await.unwrap();
            }
            for service in services {
                add_service(&store, service).await;
            }

            let view = store.view();
            let facts = Facts { tables: Some(&view), ..facts(&[]) };
            let expected = Vec::from_iter(is_problem.then_some("ipvs Problem: id-lxc"));
            assert_eq!(with_objects(missing(&facts)), expected, "{nodes}: {services:?}");
            let mut all = health_with_sites(&facts).unwrap().into_iter();
            let is_dead = |health: ServiceHealth| {
                health.ingress_without_ipvs.is_some_and(ipvs::is_missing_everywhere)
            };
            assert_eq!(all.any(is_dead), has_dead_port, "{nodes}: {services:?}");
        }
    }
}
