//! The keys that identify a finding across checks, and the aspects that describe its extent. This
//! module does no I/O.

use std::collections::BTreeSet;

use skep_diagnosis::{Extent, Id};
use skep_proto::skep::NotificationItem as Item;

/// The kind of an item about an update that has succeeded. It is neither a problem nor a warning.
pub const IMAGE_UPDATED: &str = "image-updated";

/// The kinds of findings that are stages of one incident.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    /// A machine does not answer, or a part of it.
    Machine,
    /// A service does not serve. It is apart from the service's other problems, because those
    /// may be left for months, and must not hide it.
    Outage,
    /// Some requests to a service fail.
    Requests,
    /// Some tasks of a service are missing, or keep failing.
    Tasks,
    Other(Id),
}

impl Topic {
    pub fn of(kind: &Id, is_outage: bool) -> Topic {
        match kind {
            Id::NodeDown
            | Id::NodesHeld
            | Id::EngineStopped
            | Id::EngineFrozen
            | Id::ManagerUnreachable
            | Id::DaemonDown => Topic::Machine,
            Id::ServiceReplicas | Id::SiteDown if is_outage => Topic::Outage,
            Id::SiteDown => Topic::Requests,
            Id::ServiceReplicas | Id::ServiceFailures | Id::StickySlots => Topic::Tasks,
            other => Topic::Other(other.clone()),
        }
    }
}

/// Parses the stored ID of an item's finding. That of a newer version is kept as `Id::Other`.
pub fn kind(item: &Item) -> Id {
    item.kind.as_str().into()
}

/// Returns the topic of an item.
pub fn topic(item: &Item) -> Topic {
    let kind = kind(item);
    let is_outage = if kind == Id::SiteDown { item.is_down } else { item.is_problem };
    Topic::of(&kind, is_outage)
}

/// One statement about a finding. Each begins and ends on its own, so a finding has become worse
/// when it has an aspect that it did not have.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Aspect {
    Exists,
    IsProblem,
    /// The finding has at least this level.
    Level(u32),
    /// The finding affects this part of its object.
    Part(String),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub topic: Topic,
    /// The ID of the affected object. Empty for a finding without objects.
    pub object_id: String,
    pub aspect: Aspect,
}

impl Key {
    /// Returns the key of a finding of another topic for the same object.
    pub fn with(&self, topic: Topic) -> Key {
        Key { topic, object_id: self.object_id.clone(), aspect: Aspect::Exists }
    }

    /// Returns the key of another aspect of the same finding.
    pub fn at(&self, aspect: Aspect) -> Key {
        Key { topic: self.topic.clone(), object_id: self.object_id.clone(), aspect }
    }
}

/// Returns a key for each object of the item. An item without objects gets one key with an empty
/// ID.
pub fn keys(item: &Item) -> Vec<Key> {
    let key = |id: &str| Key { topic: topic(item), object_id: id.into(), aspect: Aspect::Exists };
    if item.object_ids.is_empty() {
        return vec![key("")];
    }
    item.object_ids.iter().map(|id| key(id)).collect()
}

/// Returns the keys of all aspects that the item has for the object of `key`.
pub fn aspects_of(item: &Item, key: &Key) -> BTreeSet<Key> {
    let mut aspects = vec![Aspect::Exists];
    aspects.extend(item.is_problem.then_some(Aspect::IsProblem));
    aspects.extend((1..=level(item, &key.topic)).map(Aspect::Level));
    // A service that is down has no part that works.
    if key.topic != Topic::Outage {
        let parts = item.parts.iter().filter(|part| part.object_id == key.object_id);
        aspects.extend(parts.map(|part| Aspect::Part(part.name.clone())));
    }
    aspects.into_iter().map(|aspect| key.at(aspect)).collect()
}

/// Returns the aspects whose end is an improvement. The part of a paused update is left out: it is
/// the update's version, and a service has only one update, so the next one that fails takes its
/// place.
pub fn lasting_aspects(item: &Item, key: &Key) -> BTreeSet<Key> {
    let mut aspects = aspects_of(item, key);
    aspects.retain(|key| kind(item) != Id::ServiceUpdate || !matches!(key.aspect, Aspect::Part(_)));
    aspects
}

/// Returns the keys of all aspects of the item.
pub fn aspects(item: &Item) -> Vec<Key> {
    keys(item).iter().flat_map(|key| aspects_of(item, key)).collect()
}

/// Returns how bad an item is within its topic. For a machine's failure and for an outage, the kind
/// of finding gives the stage.
fn level(item: &Item, topic: &Topic) -> u32 {
    match (topic, kind(item)) {
        (Topic::Machine, Id::NodeDown | Id::NodesHeld) => 2,
        (Topic::Machine, Id::EngineStopped | Id::EngineFrozen)
        | (Topic::Outage, Id::ServiceReplicas) => 1,
        (Topic::Machine | Topic::Outage, _) => 0,
        _ => item.level.min(Extent::LEVEL_MAX),
    }
}

/// Returns the item with only the selected objects, or `None` if none is selected.
pub fn select(item: &Item, is_selected: impl Fn(&Key) -> bool) -> Option<Item> {
    let selected = keys(item).into_iter().filter(is_selected).map(|key| key.object_id);
    let selected = BTreeSet::from_iter(selected);
    (!selected.is_empty()).then(|| {
        let mut item = item.clone();
        item.object_ids.retain(|id| selected.contains(id));
        item.parts.retain(|part| selected.contains(&part.object_id));
        item
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_id_of_a_newer_version_is_a_topic_of_its_own() {
        let of = |id: &str| topic(&Item { kind: id.into(), ..Default::default() });
        assert_eq!(of("new-check"), Topic::Other(Id::Other("new-check".into())));
        assert_eq!(of("node-down"), Topic::Machine);
    }
}
