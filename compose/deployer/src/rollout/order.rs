//! Works out what each service of a rollout waits for: its dependencies, and the services that hold
//! its ports.

use std::collections::{HashMap, HashSet};

use skep_proto::{
    skep::{DependencyCondition, Deployment, StackContent},
    swarmkit::container_spec::PullOptions,
};

use super::item::{Dependency, Item, PortPublisher};
use crate::{
    Refused, content::start_order, references::container, revision::set_replicas, steps::service_of,
};

/// Returns the services that a deployment applies, each after its dependencies, and with their
/// credentials.
pub fn items(deployment: &Deployment, content: &StackContent) -> Result<Vec<Item>, Refused> {
    let left: HashSet<u32> = deployment.left.iter().copied().collect();
    let credentials: HashMap<u32, &str> = (deployment.credentials.iter())
        .flat_map(|entry| entry.services.iter().map(|index| (*index, entry.registry_auth.as_str())))
        .collect();

    let mut items: Vec<Item> = Vec::new();
    let mut positions: HashMap<String, usize> = HashMap::new();
    let mut required = HashSet::new();
    for index in start_order(&content.services)? {
        let (service, index) = (&content.services[index], index as u32);
        if left.contains(&index) {
            continue;
        }

        let mut item = Item::new(index, service.spec.clone().unwrap_or_default());
        if deployment.stopped.contains(&index) {
            set_replicas(&mut item.spec, 0);
        }
        if let Some(auth) = credentials.get(&index)
            && let Some(container) = item.spec.task.as_deref_mut().and_then(container)
        {
            container.pull_options = Some(PullOptions { registry_auth: (*auth).to_owned() });
        }

        // A dependency is optional only if no service requires it.
        for after in &service.after {
            let Some(&position) = positions.get(&after.service) else { continue };
            let (condition, awaited) = (after.condition(), &mut items[position]);
            awaited.must_complete |= condition == DependencyCondition::Completed;
            if !after.optional {
                required.insert(position);
            }
            awaited.is_optional = !required.contains(&position);
            let (is_optional, restarts) = (after.optional, after.restart);
            item.after.push(Dependency { item: position, condition, is_optional, restarts });
        }

        positions.insert(item.name().to_owned(), items.len());
        items.push(item);
    }

    // Steps come before their services, so they can be linked only now.
    for item in &mut items {
        item.step_of = service_of(&item.spec).and_then(|name| positions.get(name)).copied();
    }
    Ok(items)
}

/// Lets services wait for those that have their ports. `moves` has the names of the next and the
/// present service of each port.
pub fn add_port_moves(items: &mut [Item], moves: &[(&str, &str)]) {
    let positions: HashMap<String, usize> =
        items.iter().enumerate().map(|(at, item)| (item.name().to_owned(), at)).collect();
    let mut awaited: Vec<Vec<usize>> =
        items.iter().map(|item| item.after.iter().map(|after| after.item).collect()).collect();
    for (taker, publisher) in moves {
        let Some(&taker) = positions.get(*taker) else { continue };
        let mut must_release = false;
        // A publisher that is no item is pruned before all else.
        if let Some(&publisher) = positions.get(*publisher) {
            must_release = waits_for(&awaited, publisher, taker);
            if !must_release {
                awaited[taker].push(publisher);
            }
        }
        items[taker]
            .port_publishers
            .push(PortPublisher { name: (*publisher).to_owned(), must_release });
    }
}

/// Whether `from` waits for `to`, directly or through others.
fn waits_for(awaited: &[Vec<usize>], from: usize, to: usize) -> bool {
    let (mut open, mut seen) = (vec![from], HashSet::new());
    while let Some(at) = open.pop() {
        open.extend(awaited[at].iter().filter(|next| seen.insert(**next)));
    }
    seen.contains(&to)
}
