//! Which networks for projects the proxy is on, and which of them a site gets.
//!
//! The proxy's spec names the first few. The leader adds networks so that some are always free, and
//! leaves the spec as it is: a new task of the proxy gets them from the allocator, and a running
//! one is connected by its node.

pub mod growth;

use skep_input::InvalidValue;
use skep_objects::{
    https::{
        project_networks::{self, is_free, is_name, lacks_network, name_of, stacks_on},
        proxy,
    },
    labels::{self, STACK},
    names,
    network::{dns_names::attachments, encryption},
    node::is_lost,
    task::{
        containers::{self, is_running, tasks_of},
        is_wanted,
    },
    volumes::spec_name,
};
use skep_proto::{
    skep::ProjectNetwork,
    swarmkit::{Network, NetworkAttachmentConfig, Node, Service, ServiceSpec, Task},
};
use skep_store::{By, Tables};
use twox_hash::XxHash3_64;

use crate::machine_routes::{self, Overlap};

/// The number of free networks that the leader keeps, so that a new site waits for none.
pub const SPARES: usize = 2;

/// The networks for projects, by their use. Each list is in the order of their numbers.
#[derive(Debug, Default)]
pub struct Pool<'t> {
    /// Those that a project has.
    pub used: Vec<&'t Network>,
    /// The free ones that a project can get.
    pub spare: Vec<&'t Network>,
    /// The free ones that hide a route, or lack the encryption that new networks get.
    pub unfit: Vec<&'t Network>,
}

impl<'t> Pool<'t> {
    /// Sorts the stored networks by their use.
    pub fn of(tables: &'t Tables) -> Pool<'t> {
        let all = project_networks::all(tables);
        let mut hiding = machine_routes::overlaps(tables, all.iter().copied());
        hiding.retain(Overlap::is_avoidable);
        let needs_encryption = encryption::is_default(tables);

        let mut pool = Pool::default();
        for network in all {
            let is_plain = !network.spec.as_ref().is_some_and(encryption::is_encrypted);
            if !is_free(tables, network) {
                pool.used.push(network);
            } else if needs_encryption && is_plain
                || hiding.iter().any(|overlap| overlap.network.id == network.id)
            {
                pool.unfit.push(network);
            } else {
                pool.spare.push(network);
            }
        }
        pool
    }

    /// Returns the networks that each task of the proxy must be on, besides those of its spec.
    pub fn served(&self) -> impl Iterator<Item = &'t Network> {
        self.used.iter().chain(self.spare.iter().take(SPARES)).copied()
    }
}

/// Returns whether this is Skep's proxy, with networks for projects. One of 0.7 has none.
pub fn has_pool(service: &Service) -> bool {
    names::service(service) == proxy::SERVICE
        && service.spec.as_ref().and_then(proxy::projects).is_some()
}

/// Returns the IDs of the networks that a new task of the service gets besides the `named` ones.
pub fn beyond_spec(
    tables: &Tables,
    service: &Service,
    named: &[NetworkAttachmentConfig],
) -> Vec<String> {
    if !has_pool(service) {
        return Vec::new();
    }
    // A network that waits for a subnet must not keep the proxy from starting.
    let is_wanted = |network: &&Network| {
        network.ipam.is_some() && named.iter().all(|config| config.target != network.id)
    };
    Pool::of(tables).served().filter(is_wanted).map(|network| network.id.clone()).collect()
}

/// Returns the network that a stack has, or else a free one that each running proxy is on. `None`
/// without Skep's proxy.
pub fn of_stack(tables: &Tables, stack: &str) -> Option<ProjectNetwork> {
    let proxy = containers::service(tables, proxy::SERVICE)?;
    let all = project_networks::all(tables);
    let count = if has_pool(proxy) { all.len() as u32 } else { 0 };
    let chosen = own(tables, stack).or_else(|| free(tables, proxy, stack)).filter(|_| count > 0);
    let name = chosen.map_or("", |network| names::network(network)).to_owned();
    Some(ProjectNetwork { name, count, has_proxy: true })
}

fn own<'t>(tables: &'t Tables, stack: &str) -> Option<&'t Network> {
    let is_own = |network: &&Network| stacks_on(tables, network).any(|other| other == Some(stack));
    project_networks::all(tables).into_iter().find(is_own)
}

fn free<'t>(tables: &'t Tables, proxy: &Service, stack: &str) -> Option<&'t Network> {
    let serves = |task: &&Task| {
        let node = tables.get_text::<Node>(&task.node_id);
        is_running(task) && is_wanted(task) && node.is_some_and(|node| !is_lost(node))
    };
    let proxies = Vec::from_iter(tasks_of(tables, proxy).filter(serves));
    let has_all_proxies = |network: &&Network| {
        proxies.iter().all(|task| project_networks::has_proxy_task(tables, network, task))
    };

    // Each stack begins its search at another network, so that first deployments at the same time
    // rarely choose the same one.
    let mut spare = Pool::of(tables).spare;
    let first = XxHash3_64::oneshot(stack.as_bytes()) % spare.len().max(1) as u64;
    spare.rotate_left(first as usize);
    spare.into_iter().find(has_all_proxies)
}

/// Takes a site off the shared network if it has a network of its own, and nobody has asked for the
/// shared one. So a rollback to a release of 0.7 does not return it there.
pub fn keep_off_shared(tables: &Tables, current: &ServiceSpec, spec: &mut ServiceSpec) {
    let is_on_own = attachments(current).any(|config| is_name(name_of(tables, config)));
    if is_on_own && project_networks::is_shared_unasked(tables, spec) {
        let task = spec.task.get_or_insert_default();
        task.networks.retain(|config| name_of(tables, config) != proxy::STACK);
    }
}

/// Puts a service of a stack on the stack's network if it has a site, and no network of the proxy.
/// `target` gives the network's ID or name. Fails if Skep's proxy has no network for it.
pub fn join(
    tables: &Tables,
    spec: &mut ServiceSpec,
    target: fn(&Network) -> &str,
) -> Result<(), InvalidValue> {
    let Some(stack) = labels::text(spec, STACK).map(str::to_owned) else { return Ok(()) };
    if !skep_objects::https::is_routed(spec) || stack == proxy::STACK {
        return Ok(());
    }

    // Another stack may have taken the network since it was chosen for this one. A service that
    // exists, of a stack that has a network, is refused for naming another.
    let is_taken = |config: &NetworkAttachmentConfig| {
        let network = tables.find_one::<Network>(By::Name(name_of(tables, config).to_owned()));
        network.is_some_and(|it| is_name(names::network(it)) && !is_free(tables, it))
            && network.is_some_and(|it| stacks_on(tables, it).all(|other| other != Some(&stack)))
    };
    let is_new = || tables.find_one::<Service>(By::Name(spec_name(spec).to_owned())).is_none();
    if attachments(spec).any(is_taken) && (is_new() || own(tables, &stack).is_none()) {
        let other =
            of_stack(tables, &stack).and_then(|it| tables.find_one::<Network>(By::Name(it.name)));
        let configs = &mut spec.task.get_or_insert_default().networks;
        if let Some((config, other)) = configs.iter_mut().find(|it| is_taken(it)).zip(other) {
            config.target = target(other).to_owned();
        }
    }

    if !lacks_network(tables, spec) {
        return Ok(());
    }
    let Some(chosen) = of_stack(tables, &stack) else { return Ok(()) };
    let Some(network) = tables.find_one::<Network>(By::Name(chosen.name)) else {
        return Err(InvalidValue::new(format!(
            "the proxy has no free network for stack {stack}: {}",
            proxy::advice_for_network(chosen.count)
        )));
    };
    let config = NetworkAttachmentConfig { target: target(network).into(), ..Default::default() };
    match spec.task.as_mut() {
        Some(task) if spec.networks.is_empty() => task.networks.push(config),
        _ => spec.networks.push(config),
    }
    Ok(())
}
