//! The names by which services find each other, and those that can lead out of a stack.
//!
//! A container looks a name up on all of its networks. So if a service outside of its stack has
//! that name on one of them, the lookup may reach that service.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use skep_proto::swarmkit::{NetworkAttachmentConfig, Service, ServiceSpec};
use skep_store::{By, Tables};

use crate::{labels, service::one_off, task::host_names, volumes::spec_name};

/// Returns the network attachments of a spec, from both its service part and its task part.
pub fn attachments(spec: &ServiceSpec) -> impl Iterator<Item = &NetworkAttachmentConfig> {
    spec.networks.iter().chain(spec.task.iter().flat_map(|task| &task.networks))
}

/// Returns the DNS names that resolve to the service on this network, in lower case.
pub fn on_network(spec: &ServiceSpec, network_id: &str) -> BTreeSet<String> {
    let mut on_network =
        attachments(spec).filter(|attachment| attachment.target == network_id).peekable();
    if on_network.peek().is_none() {
        return BTreeSet::new();
    }
    let host_names = host_names::of_spec(spec);
    let aliases = on_network.flat_map(|attachment| &attachment.aliases).map(String::as_str);
    let names = aliases.chain([spec_name(spec)]).chain(host_names.iter().map(String::as_str));
    names.filter(|name| !name.is_empty()).map(str::to_ascii_lowercase).collect()
}

/// A name of a stack that a service outside of the stack has too.
#[derive(Clone, Debug)]
pub struct Conflict<'t> {
    /// The conflicting DNS name, in lower case.
    pub name: String,
    /// The network on which `other` has the name.
    pub network_id: &'t str,
    /// A service of the stack that may look the name up.
    pub client: &'t ServiceSpec,
    /// The service outside of the stack.
    pub other: &'t ServiceSpec,
}

/// Returns the DNS name conflicts of the stored services: one for each stack, name and network.
pub fn conflicts(tables: &Tables) -> Vec<Conflict<'_>> {
    let specs = tables.all::<Service>().filter_map(|service| service.spec.as_ref());
    let mut swarm = Swarm::new(tables, &[]);
    network_ids(specs).into_iter().flat_map(|id| swarm.conflicts_on(id)).collect()
}

/// Returns the DNS name conflicts that these specs would add. Each spec replaces the service of the
/// same name.
pub fn new_conflicts<'t>(tables: &'t Tables, specs: &[&'t ServiceSpec]) -> Vec<Conflict<'t>> {
    let stored = |spec: &ServiceSpec| {
        let service = tables.find_one::<Service>(By::Name(spec_name(spec).to_owned()));
        service.and_then(|service| service.spec.as_ref())
    };
    let is_changed =
        |spec: &&ServiceSpec| stored(spec).is_none_or(|old| !has_same_names(old, spec));
    let changed = Vec::from_iter(specs.iter().copied().filter(is_changed));
    let mut before = Swarm::new(tables, &[]);
    let mut after = Swarm::new(tables, &changed);

    // A new name also concerns the other networks of the services that can look it up.
    let stacks = BTreeSet::from_iter(changed.iter().filter_map(|spec| stack(spec)));
    let mut concerned = network_ids(changed.iter().copied());
    for id in concerned.clone() {
        let network = after.network(id);
        let members = network.members.iter().copied();
        let clients = members.filter(|spec| stack(spec).is_some_and(|name| stacks.contains(name)));
        concerned.extend(network_ids(clients));
    }

    let mut added = Vec::new();
    for id in concerned {
        let found = after.conflicts_on(id);
        if found.is_empty() {
            continue;
        }
        let key = |conflict: &Conflict<'t>| (stack(conflict.client), conflict.name.clone());
        let known = BTreeSet::from_iter(before.conflicts_on(id).iter().map(key));
        let had_name = |conflict: &Conflict<'_>| {
            stored(conflict.other).is_some_and(|old| on_network(old, id).contains(&conflict.name))
        };
        let is_new =
            |conflict: &Conflict<'t>| !known.contains(&key(conflict)) || !had_name(conflict);
        added.extend(found.into_iter().filter(is_new));
    }
    added
}

fn has_same_names(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    let ids = network_ids([old, new].into_iter());
    stack(old) == stack(new) && ids.iter().all(|id| on_network(old, id) == on_network(new, id))
}

fn network_ids<'t>(specs: impl Iterator<Item = &'t ServiceSpec>) -> BTreeSet<&'t str> {
    specs.flat_map(attachments).map(|attachment| attachment.target.as_str()).collect()
}

fn stack(spec: &ServiceSpec) -> Option<&str> {
    labels::text(spec, labels::STACK).filter(|stack| !stack.is_empty())
}

/// The services on a network, the planned ones first.
struct Network<'t> {
    members: Vec<&'t ServiceSpec>,
    by_name: BTreeMap<String, Vec<&'t ServiceSpec>>,
}

/// The stored services, some of which are replaced by planned specs.
struct Swarm<'t> {
    tables: &'t Tables,
    planned: BTreeMap<&'t str, &'t ServiceSpec>,
    networks: BTreeMap<&'t str, Rc<Network<'t>>>,
}

impl<'t> Swarm<'t> {
    fn new(tables: &'t Tables, planned: &[&'t ServiceSpec]) -> Swarm<'t> {
        let planned = planned.iter().map(|spec| (spec_name(spec), *spec)).collect();
        Swarm { tables, planned, networks: BTreeMap::new() }
    }

    fn network(&mut self, id: &'t str) -> Rc<Network<'t>> {
        let Swarm { tables, planned, networks } = self;
        let read = || {
            let services = id
                .parse()
                .into_iter()
                .flat_map(|id| tables.find::<Service>(By::ReferencedNetwork(id)));
            let stored = services.filter_map(|service| service.spec.as_ref());
            let kept = stored.filter(|spec| !planned.contains_key(spec_name(spec)));
            let mut members = Vec::from_iter(planned.values().copied().chain(kept));
            members.retain(|spec| attachments(spec).any(|attachment| attachment.target == id));
            let mut by_name = BTreeMap::<_, Vec<_>>::new();
            for spec in &members {
                for name in on_network(spec, id) {
                    by_name.entry(name).or_default().push(*spec);
                }
            }
            Rc::new(Network { members, by_name })
        };
        networks.entry(id).or_insert_with(read).clone()
    }

    /// Returns the conflicts in which the other service is on this network.
    fn conflicts_on(&mut self, network_id: &'t str) -> Vec<Conflict<'t>> {
        let shared = self.network(network_id);
        if shared.members.windows(2).all(|pair| stack(pair[0]) == stack(pair[1])) {
            return Vec::new();
        }
        // The clients of each stack, by their networks. A one-off job has those of its service.
        let mut clients = BTreeMap::<&str, BTreeMap<&str, Vec<&ServiceSpec>>>::new();
        for &client in shared.members.iter().filter(|spec| one_off::purpose(spec).is_none()) {
            let Some(stack) = stack(client) else { continue };
            for attachment in attachments(client) {
                let on_network = clients.entry(attachment.target.as_str()).or_default();
                on_network.entry(stack).or_default().push(client);
            }
        }
        let mut found = BTreeMap::new();
        for (id, by_stack) in clients {
            for (name, owners) in &self.network(id).by_name {
                let Some(namesakes) = shared.by_name.get(name) else { continue };
                for owner in owners {
                    let Some(own_stack) = stack(owner) else { continue };
                    // A service that looks up its own name is rare, and such names are common.
                    let mut of_stack = by_stack.get(own_stack).into_iter().flatten();
                    let client = of_stack.find(|client| spec_name(client) != spec_name(owner));
                    let other = namesakes.iter().find(|other| stack(other) != Some(own_stack));
                    if let (Some(client), Some(other)) = (client, other) {
                        let conflict = Conflict { name: name.clone(), network_id, client, other };
                        found.entry((own_stack, name.clone())).or_insert(conflict);
                    }
                }
            }
        }
        found.into_values().collect()
    }
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{Annotations, TaskSpec};
    use skep_store::{Store, solo::lead_alone};

    use super::*;

    /// `STACK_KEY` and its networks. On those with a `+`, its key is an alias.
    fn spec(text: &str) -> ServiceSpec {
        let (name, networks) = text.split_once(' ').unwrap();
        let (stack, key) = name.split_once('_').unwrap_or(("", name));
        let attachment = |word: &str| NetworkAttachmentConfig {
            target: word.replace('+', ""),
            aliases: Vec::from_iter(word.ends_with('+').then(|| key.to_uppercase())),
            ..Default::default()
        };
        let networks = networks.split(' ').map(attachment).collect();
        let labels = [(labels::STACK.to_owned(), stack.to_owned())].into();
        ServiceSpec {
            annotations: Some(Annotations { name: name.into(), labels, ..Default::default() }),
            task: Some(TaskSpec { networks, ..Default::default() }.into()),
            ..Default::default()
        }
    }

    /// Counts the conflicts that the planned services add, and those that the stored ones already
    /// have.
    async fn counts(stored: &[&str], planned: &[&str]) -> (usize, usize) {
        let store = Store::system();
        let _leader = lead_alone(&store);
        for (id, text) in stored.iter().enumerate() {
            let service =
                Service { id: id.to_string(), spec: Some(spec(text)), ..Default::default() };
            store.update(|tx| tx.create(service)).await.unwrap();
        }
        let planned = Vec::from_iter(planned.iter().map(|text| spec(text)));
        let view = store.view();
        (new_conflicts(&view, &Vec::from_iter(&planned)).len(), conflicts(&view).len())
    }

    const CONFLICT: [&str; 3] = ["shop_db proxy+", "team_web proxy inner+", "team_db inner+"];

    #[tokio::test]
    async fn whichever_service_comes_last_adds_the_conflict() {
        for last in 0..3 {
            let mut stored = CONFLICT.to_vec();
            let planned = stored.remove(last);
            assert_eq!(counts(&stored, &[planned]).await, (1, 0), "{planned}");
        }
        assert_eq!(counts(&CONFLICT[..1], &CONFLICT[1..]).await, (1, 0));
        assert_eq!(counts(&CONFLICT[1..], &["db proxy"]).await, (1, 0), "outside of any stack");
    }

    #[tokio::test]
    async fn only_a_further_service_with_the_name_adds_to_a_conflict() {
        assert_eq!(counts(&CONFLICT, &CONFLICT).await, (0, 1));
        assert_eq!(counts(&CONFLICT, &["team_api proxy inner+"]).await, (0, 1));
        assert_eq!(counts(&CONFLICT, &["blog_db proxy+"]).await, (1, 1));
    }

    #[tokio::test]
    async fn stacks_behind_one_proxy_may_have_the_same_names() {
        let shop = ["shop_web proxy+ a+", "shop_db a+"];
        assert_eq!(counts(&shop, &["team_web proxy+ b+", "team_db b+"]).await, (0, 0));
    }
}
