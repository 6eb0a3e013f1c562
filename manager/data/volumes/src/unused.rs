//! Finds the volumes that former services have left, for `skep volume prune`.

use std::collections::BTreeSet;

use futures::{StreamExt as _, stream};
use skep_objects::labels::{COMPOSE_PROJECT, STACK};
use skep_placement::{copies, existing, pins, sticky_slots};
use skep_proto::{
    skep::{ProjectRecord, UnusedVolume, UnusedVolumes, VolumeFacts, VolumeOperation},
    swarmkit::{Node, Service},
};
use skep_records::volumes::{self, hostname};
use skep_store::{By, Tables};

use crate::{
    Volumes,
    error::{Result, refuse},
    mounted_names::MountedNames,
};

/// The volumes that nodes are asked about at a time.
const INSPECTIONS_MAX: usize = 8;

/// A volume that nothing in the swarm uses, according to the store.
pub struct Candidate {
    name: String,
    node_id: String,
    hostname: String,
    /// The sticky service that has pinned this copy, or the one that a move has made of it.
    service_name: Option<String>,
    is_pinned: bool,
    is_node_removed: bool,
}

/// The mounts and operations that make a volume count as used.
pub struct Uses {
    mounted: MountedNames,
    operations: Vec<VolumeOperation>,
}

impl Uses {
    pub fn of(tables: &Tables) -> Uses {
        let mut operations = volumes::operations(tables);
        operations.retain(|operation| !operation.has_ended());
        Uses { mounted: MountedNames::of(tables), operations }
    }

    /// Fails if a service, a task or an operation may need the volume.
    pub fn check(&self, tables: &Tables, name: &str, node_id: &str) -> Result<Candidate> {
        if self.mounted.contains(name) {
            return refuse(format!("a service or a task mounts volume {name}"));
        }
        let pins = pins::of_volume(tables, name)?;
        if self.operations.iter().any(|operation| operation.concerns(name))
            || pins.iter().any(|pin| pin.lock.is_some())
        {
            return refuse(format!("volume {name} is busy with an operation"));
        }
        let pin = pins.iter().find(|pin| pin.node_id == node_id);
        let is_old = copies::is_old(tables, name, node_id)?;
        let owner = pin.or(pins.first().filter(|_| is_old)).map(|pin| pin.service_name.clone());
        let is_node_removed = tables.get_text::<Node>(node_id).is_none();
        let former_hostname = pin.filter(|_| is_node_removed).map(|pin| pin.hostname.as_str());
        Ok(Candidate {
            name: name.to_owned(),
            node_id: node_id.to_owned(),
            hostname: former_hostname.unwrap_or(hostname(tables, node_id)).to_owned(),
            service_name: owner.filter(|name| !name.is_empty()),
            is_pinned: pin.is_some(),
            is_node_removed,
        })
    }
}

impl Candidate {
    /// Decides from the node's answer whether the volume is unused. Returns `None` if a container
    /// uses it, or if it is not known to come from a service of this stack. An empty `stack` means
    /// any service.
    fn judge(self, answer: Result<VolumeFacts>, stack: &str) -> Option<UnusedVolume> {
        let problem = answer.as_ref().err().map(ToString::to_string).unwrap_or_default();
        let facts = answer.unwrap_or_default();
        if !facts.other_containers.is_empty()
            || !facts.stopped_containers.is_empty()
            || facts.labels.contains_key(COMPOSE_PROJECT)
        {
            return None;
        }
        let label = facts.labels.get(STACK);
        // The pin is all that is left of a volume on a removed node.
        let is_known = label.is_some()
            || self.service_name.is_some()
            || self.is_pinned && self.is_node_removed;
        let is_of_stack = match label {
            Some(label) => label == stack,
            None => self.service_name.iter().chain([&self.name]).all(|name| is_in(stack, name)),
        };
        let owner = self.service_name.or(label.cloned()).unwrap_or_default();
        (is_known && (stack.is_empty() || is_of_stack)).then_some(UnusedVolume {
            name: self.name,
            node_id: self.node_id,
            hostname: self.hostname,
            size_bytes: facts.exists.then_some(facts.size_bytes),
            owner,
            problem,
        })
    }
}

impl Volumes {
    /// Lists the unused volumes that have a pin, and their other copies. If `stack` is given, also
    /// lists unused volumes that only have the stack's label.
    pub async fn unused(&self, stack: &str) -> Result<UnusedVolumes> {
        let wanted = stack.to_owned();
        let found = self.compute(move |tables| candidates(tables, &wanted)).await??;
        let asked = Vec::from_iter(found.into_iter().map(|one| self.ask_node(one, stack)));
        let answers: Vec<_> = stream::iter(asked).buffered(INSPECTIONS_MAX).collect().await;
        let volumes = Vec::from_iter(answers.into_iter().flatten());
        let service_names = removed_services(&self.store.view(), &volumes, stack);
        Ok(UnusedVolumes { volumes, service_names })
    }

    /// Inspects the candidate on its node. Returns `None` if the answer shows that it must not be
    /// removed.
    pub(crate) async fn ask_node(&self, candidate: Candidate, stack: &str) -> Option<UnusedVolume> {
        let answer = if candidate.is_node_removed {
            Ok(VolumeFacts::default())
        } else {
            self.inspect(&candidate.node_id, &candidate.name).await
        };
        candidate.judge(answer, stack)
    }
}

fn candidates(tables: &Tables, stack: &str) -> Result<Vec<Candidate>> {
    let mut keys = existing::keys(tables);
    keys.retain(|[name, _]| pins::is_pinned(tables, name) || is_in(stack, name));
    let external = external_volumes(tables)?;
    keys.retain(|[name, _]| !external.contains(name));
    let uses = Uses::of(tables);
    let mut found = Vec::from_iter(
        keys.iter().filter_map(|[name, node_id]| uses.check(tables, name, node_id).ok()),
    );
    // Only the pin says which service an old copy is from, so it is removed last.
    found.sort_by_cached_key(|candidate| (candidate.name.clone(), candidate.is_pinned));
    Ok(found)
}

/// Returns the volumes that any project has declared as external in its last deployment.
pub fn external_volumes(tables: &Tables) -> Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for record in skep_records::list::<ProjectRecord>(tables, &[]) {
        names.extend(record?.external_volumes);
    }
    Ok(names)
}

/// Returns the removed sticky services that have no pins other than those of the `pruned` volumes.
/// While a pin remains, its slot record leads a new service of the same name to the data.
pub fn removed_services(tables: &Tables, pruned: &[UnusedVolume], stack: &str) -> Vec<String> {
    let pruned = BTreeSet::from_iter(pruned.iter().map(|volume| (&volume.name, &volume.node_id)));
    let (mut with_pins, mut with_pruned) = (BTreeSet::new(), BTreeSet::new());
    for pin in pins::all(tables) {
        // An unreadable pin may be of any service.
        let Ok(pin) = pin else { return Vec::new() };
        let is_pruned = pruned.contains(&(&pin.name, &pin.node_id));
        let owners = if is_pruned { &mut with_pruned } else { &mut with_pins };
        owners.insert(pin.service_name.to_lowercase());
    }
    let slots = sticky_slots::readable(tables);
    let mut names = BTreeSet::from_iter(slots.map(|slot| slot.service_name));
    // The name alone does not tell the stack shop from the stack shop_eu.
    names.retain(|name| {
        is_removed(tables, name)
            && !with_pins.contains(&name.to_lowercase())
            && (stack.is_empty() || with_pruned.contains(&name.to_lowercase()))
    });
    names.into_iter().collect()
}

pub fn is_removed(tables: &Tables, service_name: &str) -> bool {
    tables.find_one::<Service>(By::Name(service_name.to_owned())).is_none()
}

/// Returns whether `name` starts with the stack's name and `_`, as the names of its objects do.
fn is_in(stack: &str, name: &str) -> bool {
    name.strip_prefix(stack).is_some_and(|rest| rest.starts_with('_'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_is_unused_only_if_a_service_or_stack_made_it_and_no_container_has_it() {
        let labelled = |key: &str, value: &str| VolumeFacts {
            labels: [(key.to_owned(), value.to_owned())].into(),
            ..Default::default()
        };
        let running = VolumeFacts { other_containers: vec!["c".into()], ..Default::default() };
        let stopped = VolumeFacts { stopped_containers: vec!["c".into()], ..Default::default() };

        for (service, facts, stack, expected) in [
            (Some("shop_db"), VolumeFacts::default(), "", true),
            (Some("shop_db"), VolumeFacts::default(), "shop", true),
            (Some("shop_db"), VolumeFacts::default(), "blog", false),
            (Some("shop_db"), labelled(COMPOSE_PROJECT, "shop"), "", false),
            (Some("shop_db"), running, "", false),
            (Some("shop_db"), stopped, "", false),
            (Some("shop_eu_db"), labelled(STACK, "shop_eu"), "shop", false),
            (None, labelled(STACK, "shop"), "shop", true),
            (None, VolumeFacts::default(), "", false),
            (None, VolumeFacts::default(), "shop", false),
        ] {
            let candidate = Candidate {
                name: "shop_eu_data".into(),
                node_id: "n1".into(),
                hostname: "n1".into(),
                service_name: service.map(str::to_owned),
                is_pinned: true,
                is_node_removed: false,
            };

            let found = candidate.judge(Ok(facts.clone()), stack);
            assert_eq!(found.is_some(), expected, "{service:?} {stack} {facts:?}");
        }
    }
}
