//! The networks of a deployment. A network cannot be changed, so one that differs is replaced,
//! together with its services, or stays as it is.

use std::{collections::BTreeSet, sync::Arc};

use ipnet::IpNet;
use skep_objects::{
    https::proxy,
    labels::{self, COMPOSE},
    network::encryption::{self, is_encrypted},
    node::is_down,
    task::{has_ended, is_attachment},
    volumes::spec_name,
};
use skep_proto::{
    skep::{ChangeAction, NetworkChange},
    swarmkit::{Network, NetworkSpec, Node, Service, ServiceSpec, Task},
};
use skep_records::machine_routes;
use skep_store::{By, Tables};

use crate::{
    Refused,
    names::STACK_LABEL,
    swarm::{name_of, stack_of},
};

/// Returns the network name in a spec, or an empty string if there is none.
pub fn name(spec: &NetworkSpec) -> &str {
    spec.annotations.as_ref().map_or("", |annotations| &annotations.name)
}

/// The limits within which a deployment may replace a network.
pub struct Scope<'s> {
    pub stack: &'s str,
    /// Whether `skep up` has made the stack, so that its services keep their data when they are
    /// created again.
    pub is_project: bool,
    /// The services that the deployment applies or removes.
    pub services: BTreeSet<&'s str>,
}

impl<'s> Scope<'s> {
    /// Returns the scope of a deployment that applies these specs, and removes these services.
    pub fn new(
        stack: &'s str,
        specs: impl IntoIterator<Item = &'s ServiceSpec>,
        removed: impl IntoIterator<Item = &'s Arc<Service>>,
    ) -> Scope<'s> {
        let specs = Vec::from_iter(specs);
        let is_project = specs.iter().any(|spec| labels::text(spec, COMPOSE).is_some());
        let applied = specs.into_iter().map(spec_name);
        let removed = removed.into_iter().map(|service| name_of(&**service));
        Scope { stack, is_project, services: applied.chain(removed).collect() }
    }
}

/// Returns the networks to create, those to replace, and those that stay although they differ.
pub fn changes(
    tables: &Tables,
    wanted: &[NetworkSpec],
    scope: &Scope<'_>,
) -> Result<Vec<NetworkChange>, Refused> {
    let mut changes = Vec::new();
    let mut subnets: Vec<(IpNet, &str)> = Vec::new();
    for written in wanted {
        let live = tables.find_one::<Network>(By::Name(name(written).to_owned()));
        let old = live.and_then(|live| live.spec.as_ref());
        let spec = with_encryption(tables, written, old);
        let action = match live.zip(old) {
            None => {
                add_subnets(written, &mut subnets)?;
                ChangeAction::Create
            }
            Some((live, _)) if name_of(&**live) != name(written) => {
                return Err(Refused(format!(
                    "network {} exists, and differs from {} only in case; use one spelling",
                    name_of(&**live),
                    name(written)
                )));
            }
            Some((live, _)) if is_due_for_proxy(tables, scope, live) => ChangeAction::Replace,
            Some((_, old)) if without_stack(old) == without_stack(&spec) => continue,
            Some((live, old)) => decide(tables, scope, live, old, written, &spec)?,
        };
        // Clients warn that a network with `old` stays as it is.
        let old = old.filter(|_| action == ChangeAction::Keep).cloned();
        changes.push(NetworkChange { action: action.into(), old, new: Some(spec) });
    }
    Ok(changes)
}

/// Returns the services on a network.
pub fn users<'t>(tables: &'t Tables, network: &Network) -> Vec<&'t Arc<Service>> {
    let by = network.id.parse().ok().map(By::ReferencedNetwork);
    by.into_iter().flat_map(|by| tables.find::<Service>(by)).collect()
}

/// Returns the tasks on a network that have not ended.
pub fn live_tasks<'t>(tables: &'t Tables, network: &Network) -> Vec<&'t Arc<Task>> {
    let by = network.id.parse().ok().map(By::ReferencedNetwork);
    by.into_iter().flat_map(|by| tables.find::<Task>(by)).filter(|task| !has_ended(task)).collect()
}

/// A network that is encrypted stays so until the swarm opts out, whatever its machines are now.
fn with_encryption(
    tables: &Tables,
    written: &NetworkSpec,
    old: Option<&NetworkSpec>,
) -> NetworkSpec {
    let mut spec = written.clone();
    let stays = old.is_some_and(is_encrypted) && encryption::setting(tables) != Some(false);
    if stays || encryption::is_default(tables) {
        encryption::encrypt(&mut spec);
    }
    spec
}

/// Returns whether a deployment of the proxy replaces this network for its subnet, which hides a
/// route of a machine. Other stacks have `down` for that, but the proxy would lose its options.
fn is_due_for_proxy(tables: &Tables, scope: &Scope<'_>, live: &Network) -> bool {
    scope.stack == proxy::STACK
        && machine_routes::hides_route(tables, live)
        && obstacle(tables, scope, live).is_none()
}

/// Decides whether a network that differs is replaced. Refuses a file whose restriction would have
/// no effect.
fn decide(
    tables: &Tables,
    scope: &Scope<'_>,
    live: &Network,
    old: &NetworkSpec,
    written: &NetworkSpec,
    spec: &NetworkSpec,
) -> Result<ChangeAction, Refused> {
    let restricts = |new: &NetworkSpec| {
        new.internal && !old.internal || is_encrypted(new) && !is_encrypted(old)
    };
    let is_due = if scope.is_project {
        works_differently(old, spec)
    } else {
        restricts(spec) || scope.stack == proxy::STACK && is_encrypted(old) != is_encrypted(spec)
    };
    if !is_due {
        return Ok(ChangeAction::Keep);
    }

    match obstacle(tables, scope, live) {
        None => check_subnets(tables, live, spec).map(|()| ChangeAction::Replace),
        Some(why) if restricts(written) => Err(Refused(format!(
            "network {} must be replaced to become internal or encrypted, but {why}. Or give it \
             another 'name'",
            name(spec)
        ))),
        Some(_) => Ok(ChangeAction::Keep),
    }
}

/// Labels do not count, and neither do subnets that the file leaves open.
fn works_differently(old: &NetworkSpec, new: &NetworkSpec) -> bool {
    let flags = |spec: &NetworkSpec| (spec.internal, spec.attachable, spec.ipv6_enabled);
    let options = |spec: &NetworkSpec| spec.driver_config.clone().unwrap_or_default().options;
    let has_other_subnets = subnets_of(new).any(|subnet| subnets_of(old).all(|it| it != subnet));
    flags(old) != flags(new) || options(old) != options(new) || has_other_subnets
}

/// Says why the deployment cannot take everything off the network.
fn obstacle(tables: &Tables, scope: &Scope<'_>, live: &Network) -> Option<String> {
    let users = users(tables, live);
    if stack_of(live).is_some_and(|stack| stack != scope.stack) {
        return Some("it belongs to another stack; change it there".to_owned());
    }
    if let Some(other) = users.iter().find(|user| !scope.services.contains(name_of(&****user))) {
        return Some(if stack_of(&***other) == Some(scope.stack) {
            format!("service {} is on it; deploy all services, or remove it", name_of(&***other))
        } else {
            "another stack has a service on it; take that off first".to_owned()
        });
    }
    // Created again, a service of a stack file could get a node that lacks its data.
    if !scope.is_project && scope.stack != proxy::STACK && !users.is_empty() {
        return Some(format!("services are on it; run 'skep stack rm {}' first", scope.stack));
    }

    let tasks = live_tasks(tables, live);
    if tasks.iter().any(|task| is_attachment(task)) {
        return Some("a container that is no task is on it; disconnect that first".to_owned());
    }
    let is_on_down_node = |task: &&Arc<Task>| {
        tables.get_text::<Node>(&task.node_id).is_some_and(|node| is_down(node))
    };
    tasks
        .iter()
        .any(is_on_down_node)
        .then(|| "a node with one of its tasks is down; start or remove that node first".to_owned())
}

/// Checks that the replacement for `live` overlaps no other network. The managers would refuse it
/// only after its services have been removed.
fn check_subnets(tables: &Tables, live: &Network, spec: &NetworkSpec) -> Result<(), Refused> {
    let mut taken = Vec::new();
    for other in tables.all::<Network>().filter(|other| other.id != live.id) {
        let configs = other.ipam.iter().flat_map(|ipam| &ipam.configs);
        let subnets = configs.filter_map(|config| config.subnet.parse().ok());
        taken.extend(subnets.map(|subnet| (subnet, name_of(&**other))));
    }
    add_subnets(spec, &mut taken)
}

fn subnets_of(spec: &NetworkSpec) -> impl Iterator<Item = &str> {
    spec.ipam.iter().flat_map(|ipam| &ipam.configs).map(|config| config.subnet.as_str())
}

/// Stacks can share a network by its name.
fn without_stack(spec: &NetworkSpec) -> NetworkSpec {
    let mut spec = spec.clone();
    spec.annotations.get_or_insert_default().labels.remove(STACK_LABEL);
    spec
}

/// Adds the subnets of a new network to `subnets`, and refuses one that overlaps. The managers
/// compare a new network only with existing ones, not with other planned ones.
fn add_subnets<'s>(
    spec: &'s NetworkSpec,
    subnets: &mut Vec<(IpNet, &'s str)>,
) -> Result<(), Refused> {
    let configs = spec.ipam.iter().flat_map(|ipam| &ipam.configs);
    let asked = configs.filter_map(|config| config.subnet.parse::<IpNet>().ok());
    // A subnet such as 0.0.0.0/26 gives only a size.
    for subnet in asked.filter(|subnet| !subnet.addr().is_unspecified()) {
        let overlaps =
            |(other, _): &&(IpNet, &str)| other.contains(&subnet) || subnet.contains(other);
        if let Some((_, other)) = subnets.iter().find(overlaps) {
            return Err(Refused(format!(
                "subnet {subnet} of network {} overlaps with network {other}; change one of them",
                name(spec)
            )));
        }
        subnets.push((subnet, name(spec)));
    }
    Ok(())
}
