//! The networks on which the proxy reaches the sites of one project each.
//!
//! A network belongs to the stack that has a service on it. Nothing else is stored.
//! `skep_records::proxy_networks` chooses among them.

use skep_input::InvalidValue;
use skep_proto::swarmkit::{
    Network, NetworkAttachmentConfig, Service, ServiceSpec, Task, task_spec::Runtime,
};
use skep_store::{By, Tables};

use crate::{
    https::{self, proxy},
    labels::{self, STACK},
    names,
    network::dns_names::attachments,
    task::{has_ended, is_attachment},
    volumes::host_paths,
};

const PREFIX: &str = "skep-proxy_project-";

/// Returns the name of the network with this number, counted from 1.
pub fn name(number: u32) -> String {
    format!("{PREFIX}{number}")
}

/// Returns whether this is the name of a project network: the reserved prefix followed by a number.
pub fn is_name(name: &str) -> bool {
    number(name).is_some()
}

/// Returns the number in such a name.
pub fn number(name: &str) -> Option<u32> {
    name.strip_prefix(PREFIX)?.parse().ok()
}

/// Returns all such networks, by their number.
pub fn all(tables: &Tables) -> Vec<&Network> {
    let found = tables.find::<Network>(By::NamePrefix(PREFIX.to_owned())).map(|it| &**it);
    let mut all = Vec::from_iter(found.filter(|network| is_name(names::network(network))));
    all.sort_by_key(|network| number(names::network(network)));
    all
}

/// Returns the attachments that hold addresses for the proxies in a network that was created after
/// their start. The network is not attachable, so it has no other attachments.
pub fn late_attachments<'t>(tables: &'t Tables, network: &Network) -> Vec<&'t Task> {
    tasks_on(tables, network).filter(|task| is_attachment(task)).collect()
}

/// Returns the ID of the proxy's task for which such an attachment was made.
pub fn proxy_task_id(attachment: &Task) -> Option<&str> {
    match attachment.spec.as_ref()?.runtime.as_ref()? {
        Runtime::Attachment(spec) => Some(&spec.container_id),
        _ => None,
    }
}

/// Returns whether a task of the proxy is on the network from its start, or is connected later.
pub fn has_proxy_task(tables: &Tables, network: &Network, proxy: &Task) -> bool {
    let is_its = |late: &&Task| proxy_task_id(late) == Some(&proxy.id) && !has_ended(late);
    let mut from_start = proxy.networks.iter().filter_map(|it| it.network.as_ref());
    from_start.any(|joined| joined.id == network.id)
        || late_attachments(tables, network).iter().any(is_its)
}

/// Whether the spec has a site, and is neither on a network of the proxy nor on that of the host.
pub fn lacks_network(tables: &Tables, spec: &ServiceSpec) -> bool {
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
pub fn name_of<'t>(tables: &'t Tables, config: &'t NetworkAttachmentConfig) -> &'t str {
    let network = tables.get_text::<Network>(&config.target);
    network.map_or(&config.target, |network| names::network(network))
}

/// Whether the spec, with networks by name, moves from the proxy's shared network to one of these.
pub fn leaves_shared(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    let is_on_shared = |spec| attachments(spec).any(|config| config.target == proxy::STACK);
    is_on_shared(old) && !is_on_shared(new) && attachments(new).any(|it| is_name(&it.target))
}

/// Gives `wanted` the network that the service has in `own`, since the leader may have chosen
/// another than the deployment. Both specs have their networks by name.
pub fn keep_own(wanted: &mut ServiceSpec, own: &ServiceSpec) {
    let Some(own) = attachments(own).find(|config| is_name(&config.target)) else { return };
    let is_other =
        |config: &NetworkAttachmentConfig| is_name(&config.target) && config.target != own.target;
    if https::is_routed(wanted)
        && labels::text(wanted, STACK) != Some(proxy::STACK)
        && attachments(wanted).any(is_other)
    {
        let configs = wanted.task.get_or_insert_default().networks.iter_mut();
        configs.filter(|config| is_other(config)).for_each(|it| it.target.clone_from(&own.target));
    }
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
pub fn stacks_on<'t>(
    tables: &'t Tables,
    network: &Network,
) -> impl Iterator<Item = Option<&'t str>> + use<'t> {
    let by = network.id.parse().ok().map(By::ReferencedNetwork);
    let services = by.into_iter().flat_map(|by| tables.find::<Service>(by));
    services.map(|service| labels::stack(service)).filter(|stack| *stack != Some(proxy::STACK))
}

/// Returns whether no stack and no task other than the proxy's uses the network. Tasks are checked
/// too, because those of a removed project may still run.
pub fn is_free(tables: &Tables, network: &Network) -> bool {
    let is_of_proxy = |task: &Task| {
        let mut labels = task.service_annotations.iter().map(|service| &service.labels);
        labels.any(|all| all.get(STACK).is_some_and(|stack| stack == proxy::STACK))
    };
    stacks_on(tables, network).next().is_none()
        && tasks_on(tables, network)
            .all(|task| has_ended(task) || is_of_proxy(task) || is_attachment(task))
}

/// Returns the tasks whose spec names the network.
fn tasks_on<'t>(tables: &'t Tables, network: &Network) -> impl Iterator<Item = &'t Task> + use<'t> {
    let by = network.id.parse().ok().map(By::ReferencedNetwork);
    by.into_iter().flat_map(|by| tables.find::<Task>(by)).map(|task| &**task)
}
