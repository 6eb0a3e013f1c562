//! The networks on which the proxy reaches the sites of one project each.
//!
//! The proxy is on all of them from its start, so a new site changes nothing for it. A network
//! belongs to the stack that has a service on it. Nothing else is stored.

use skep_input::InvalidValue;
use skep_proto::{
    skep::ProjectNetwork,
    swarmkit::{Network, NetworkAttachmentConfig, Service, ServiceSpec, Task},
};
use skep_store::{By, Tables};
use twox_hash::XxHash3_64;

use crate::{
    containers,
    dns_names::attachments,
    host_paths, https,
    labels::{self, STACK},
    names, proxy,
    task::has_ended,
};

const PREFIX: &str = "skep-proxy_project-";

/// Returns the name of the network with this number, counted from 1.
pub fn name(number: u32) -> String {
    format!("{PREFIX}{number}")
}

/// Returns whether this is the name of a project network: the reserved prefix followed by a number.
pub fn is_name(name: &str) -> bool {
    name.strip_prefix(PREFIX).is_some_and(|number| number.parse::<u32>().is_ok())
}

/// Returns the network that a stack has, or else a free one. `None` without Skep's proxy.
pub fn of_stack(tables: &Tables, stack: &str) -> Option<ProjectNetwork> {
    let proxy = containers::service(tables, proxy::SERVICE)?.spec.as_ref()?;
    let all = attachments(proxy).filter_map(|config| tables.get_text::<Network>(&config.target));
    let mut all = Vec::from_iter(all.filter(|network| is_name(names::network(network))));

    // Each stack begins its search at another network, so that first deployments at the same time
    // rarely choose the same one.
    let first = XxHash3_64::oneshot(stack.as_bytes()) % all.len().max(1) as u64;
    all.rotate_left(first as usize);
    let own =
        all.iter().find(|network| stacks_on(tables, network).any(|other| other == Some(stack)));
    let free = || all.iter().find(|network| is_free(tables, network));
    let name = own.or_else(free).map_or("", |network| names::network(network));
    Some(ProjectNetwork { name: name.to_owned(), count: all.len() as u32, has_proxy: true })
}

/// Puts a service of a stack on that network if it has a site, and no network of the proxy.
/// `target` gives the network's ID or name. A service whose site was unreachable before stays as it
/// is, so that an unrelated update does not restart it. A rollback to a release of 0.7 does not
/// return a site to the shared network.
pub fn join(
    tables: &Tables,
    current: Option<&ServiceSpec>,
    spec: &mut ServiceSpec,
    target: fn(&Network) -> &str,
) {
    let is_on_own = |spec| attachments(spec).any(|config| is_name(name_of(tables, config)));
    if current.is_some_and(is_on_own) && is_shared_unasked(tables, spec) {
        let task = spec.task.get_or_insert_default();
        task.networks.retain(|config| name_of(tables, config) != proxy::STACK);
    }

    if !lacks_network(tables, spec) || current.is_some_and(|spec| lacks_network(tables, spec)) {
        return;
    }
    let chosen = labels::text(spec, STACK).and_then(|stack| of_stack(tables, stack));
    let Some(network) = chosen.and_then(|it| tables.find_one::<Network>(By::Name(it.name))) else {
        return;
    };

    let config = NetworkAttachmentConfig { target: target(network).into(), ..Default::default() };
    match spec.task.as_mut() {
        Some(task) if spec.networks.is_empty() => task.networks.push(config),
        _ => spec.networks.push(config),
    }
}

/// Whether the spec has a site, and is neither on a network of the proxy nor on that of the host.
fn lacks_network(tables: &Tables, spec: &ServiceSpec) -> bool {
    let mut names = attachments(spec).map(|config| name_of(tables, config));
    https::is_routed(spec) && !names.any(|name| name == "host" || proxy::is_network(name))
}

/// Whether `skep up` has put a site on the shared network, for want of one for its project. A
/// service whose file names that network has an alias there.
pub fn is_shared_unasked(tables: &Tables, spec: &ServiceSpec) -> bool {
    let is_unasked = |config: &NetworkAttachmentConfig| {
        name_of(tables, config) == proxy::STACK && config.aliases.is_empty()
    };
    host_paths::is_compose(spec) && https::is_routed(spec) && attachments(spec).any(is_unasked)
}

/// Returns the name of an attachment's network, whether the attachment has its ID or its name.
fn name_of<'t>(tables: &'t Tables, config: &'t NetworkAttachmentConfig) -> &'t str {
    let network = tables.get_text::<Network>(&config.target);
    network.map_or(&config.target, |network| names::network(network))
}

/// Whether the spec, with networks by name, moves from the proxy's shared network to one of these.
pub fn leaves_shared(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    let is_on_shared = |spec| attachments(spec).any(|config| config.target == proxy::STACK);
    is_on_shared(old) && !is_on_shared(new) && attachments(new).any(|it| is_name(&it.target))
}

/// Fails if the spec joins such a network while it belongs to another stack.
pub fn check(tables: &Tables, spec: &ServiceSpec) -> Result<(), InvalidValue> {
    let stack = labels::text(spec, STACK);
    if stack == Some(proxy::STACK) {
        return Ok(());
    }
    for config in attachments(spec) {
        let Some(network) = tables.get_text::<Network>(&config.target) else { continue };
        let name = names::network(network);
        if is_name(name) && stacks_on(tables, network).any(|other| other != stack) {
            return Err(InvalidValue::new(format!(
                "network {name} belongs to another project; run 'skep up', which chooses a free one"
            )));
        }
    }
    Ok(())
}

/// Returns the stacks of the services on a network, apart from the proxy.
fn stacks_on<'t>(tables: &'t Tables, network: &Network) -> impl Iterator<Item = Option<&'t str>> {
    let by = network.id.parse().ok().map(By::ReferencedNetwork);
    let services = by.into_iter().flat_map(|by| tables.find::<Service>(by));
    services.map(|service| labels::stack(service)).filter(|stack| *stack != Some(proxy::STACK))
}

/// Returns whether no stack and no task other than the proxy's uses the network. Tasks are checked
/// too, because those of a removed project may still run.
fn is_free(tables: &Tables, network: &Network) -> bool {
    let is_of_proxy = |task: &Task| {
        let mut labels = task.service_annotations.iter().map(|service| &service.labels);
        labels.any(|all| all.get(STACK).is_some_and(|stack| stack == proxy::STACK))
    };
    let by = network.id.parse().ok().map(By::ReferencedNetwork);
    let mut tasks = by.into_iter().flat_map(|by| tables.find::<Task>(by));
    stacks_on(tables, network).next().is_none()
        && tasks.all(|task| has_ended(task) || is_of_proxy(task))
}
