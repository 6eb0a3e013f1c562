//! The owners of all addresses of a network. Pure.

use std::{collections::HashMap, net::IpAddr};

use skep_allocator::{cache, engine_load_balancer_address};
use skep_objects::{
    names,
    network::{fixed_addresses, is_ingress},
    service::spec_needs_ingress,
    task::is_alive,
};
use skep_proto::{
    skep::{AddressAssignee, AddressAssigneeKind},
    swarmkit::{Network, NetworkAttachment, Node, Service, Task, task_spec::Runtime},
};
use skep_store::Tables;

/// The owner of an address.
#[derive(Clone, Copy, Debug)]
pub enum Assignee<'a> {
    /// The subnet's gateway.
    Gateway,
    /// Kept free under this name.
    Reserved(&'a str),
    /// Used by all engines for their load balancers.
    Engines,
    /// A service, which has the address as its virtual IP.
    Service(&'a Service),
    /// A container of a service, or one that was attached by hand.
    Task(&'a Task),
    /// A node, which uses the address for its load balancer.
    Node(&'a Node),
}

/// The usage of one network.
#[derive(Debug, Default)]
pub struct Use<'a> {
    /// The owner of each address, unsorted. Invalid addresses are left out.
    pub held: Vec<(IpAddr, Assignee<'a>)>,
    /// Services that name it, or that publish ports by it.
    pub services: u64,
    /// Tasks that name it or are attached to it, and have not ended.
    pub tasks: u64,
    /// Nodes with a load balancer in it.
    pub nodes: u64,
}

/// Collects the users and the held addresses of each of these networks, by network ID.
pub fn gather<'a>(tables: &'a Tables, networks: &[&'a Network]) -> HashMap<&'a str, Use<'a>> {
    let mut uses: HashMap<&str, Use> =
        networks.iter().map(|network| (network.id.as_str(), of_network(network))).collect();
    let ingress = networks.iter().find(|network| is_ingress(network)).map(|n| n.id.as_str());
    for service in tables.all::<Service>() {
        of_service(&mut uses, service, ingress);
    }
    for task in tables.all::<Task>() {
        of_task(&mut uses, task);
    }
    for node in tables.all::<Node>() {
        for attachment in node.attachment.iter().chain(&node.attachments) {
            let Some(usage) = used(&mut uses, attachment) else { continue };
            if !skep_allocator::is_released(attachment) {
                usage.nodes += 1;
            }
            usage.held.extend(addresses(attachment).map(|address| (address, Assignee::Node(node))));
        }
    }
    uses
}

/// Gateways and reserved addresses.
fn of_network(network: &Network) -> Use<'_> {
    let mut usage = Use::default();
    for config in network.ipam.iter().flat_map(|ipam| &ipam.configs) {
        usage.held.extend(
            fixed_addresses::parse(&config.gateway).map(|address| (address, Assignee::Gateway)),
        );
        let reserved = config.reserved.iter();
        let reserved =
            reserved.filter_map(|(name, text)| Some((name, fixed_addresses::parse(text)?)));
        // Some write the gateway there as well.
        let reserved =
            reserved.filter(|(_, kept)| fixed_addresses::parse(&config.gateway) != Some(*kept));
        usage.held.extend(reserved.map(|(name, address)| (address, Assignee::Reserved(name))));
        let taken = engine_load_balancer_address(config);
        let taken = taken.filter(|taken| usage.held.iter().all(|(address, _)| address != taken));
        usage.held.extend(taken.map(|address| (address, Assignee::Engines)));
    }
    usage
}

fn of_service<'a>(
    uses: &mut HashMap<&'a str, Use<'a>>,
    service: &'a Service,
    ingress: Option<&'a str>,
) {
    let Some(spec) = &service.spec else { return };
    let named = spec.networks.iter().chain(spec.task.iter().flat_map(|task| &task.networks));
    let mut named: Vec<&str> = named.map(|network| network.target.as_str()).collect();
    named.extend(ingress.filter(|_| spec_needs_ingress(spec)));
    named.sort_unstable();
    named.dedup();
    for id in named {
        if let Some(usage) = uses.get_mut(id) {
            usage.services += 1;
        }
    }
    for ip in service.endpoint.iter().flat_map(|endpoint| &endpoint.virtual_ips) {
        let Some(usage) = uses.get_mut(ip.network_id.as_str()) else { continue };
        usage.held.extend(
            fixed_addresses::parse(&ip.addr).map(|address| (address, Assignee::Service(service))),
        );
    }
}

fn of_task<'a>(uses: &mut HashMap<&'a str, Use<'a>>, task: &'a Task) {
    let holds = cache::holds_addresses(task);
    for attachment in task.networks.iter().filter(|_| holds) {
        let Some(usage) = used(uses, attachment) else { continue };
        usage.held.extend(addresses(attachment).map(|address| (address, Assignee::Task(task))));
    }
    if !is_alive(task) {
        return;
    }
    let named = task.spec.iter().flat_map(|spec| &spec.networks).map(|n| n.target.as_str());
    let attached = task.networks.iter().filter_map(|n| Some(n.network.as_ref()?.id.as_str()));
    let mut all: Vec<&str> = named.chain(attached).collect();
    all.sort_unstable();
    all.dedup();
    for id in all {
        if let Some(usage) = uses.get_mut(id) {
            usage.tasks += 1;
        }
    }
}

fn used<'u, 'a>(
    uses: &'u mut HashMap<&'a str, Use<'a>>,
    attachment: &'a NetworkAttachment,
) -> Option<&'u mut Use<'a>> {
    uses.get_mut(attachment.network.as_ref()?.id.as_str())
}

fn addresses(attachment: &NetworkAttachment) -> impl Iterator<Item = IpAddr> + '_ {
    attachment.addresses.iter().filter_map(|text| fixed_addresses::parse(text))
}

/// Converts the assignee of an address to its API message.
pub fn told(tables: &Tables, address: IpAddr, assignee: Assignee) -> AddressAssignee {
    let mut told = AddressAssignee { address: address.to_string(), ..AddressAssignee::default() };
    match assignee {
        Assignee::Gateway => told.set_kind(AddressAssigneeKind::Gateway),
        Assignee::Reserved(name) => {
            told.set_kind(AddressAssigneeKind::Reserved);
            told.name = name.to_owned();
        }
        Assignee::Engines => {
            told.set_kind(AddressAssigneeKind::Reserved);
            told.name = "load balancers".to_owned();
        }
        Assignee::Service(service) => {
            told.set_kind(AddressAssigneeKind::Service);
            told.id.clone_from(&service.id);
            told.name = names::service(service).to_owned();
        }
        Assignee::Task(task) => {
            let container = container_id(task);
            told.set_kind(match container {
                Some(_) => AddressAssigneeKind::Container,
                None => AddressAssigneeKind::Task,
            });
            told.id.clone_from(&task.id);
            told.name = container.map_or_else(|| names::task(task), str::to_owned);
            told.node_id.clone_from(&task.node_id);
            let node = tables.get_text::<Node>(&task.node_id);
            told.hostname = node.map_or("", |node| names::hostname(node)).to_owned();
        }
        Assignee::Node(node) => {
            told.set_kind(AddressAssigneeKind::Node);
            told.id.clone_from(&node.id);
            told.name = names::hostname(node).to_owned();
        }
    }
    told
}

fn container_id(task: &Task) -> Option<&str> {
    match task.spec.as_ref()?.runtime.as_ref()? {
        Runtime::Attachment(attachment) => Some(&attachment.container_id),
        _ => None,
    }
}
