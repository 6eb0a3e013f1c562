//! What identifies a finding across checks. Pure.

use skep_proto::skep::NotificationItem as Item;

/// The kinds of findings that are stages of one incident.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    /// A machine does not answer, or a part of it.
    Machine,
    /// A service does not serve. It is apart from the service's other problems, because those
    /// may be left for months, and must not hide it.
    Outage,
    /// Some tasks of a service are missing, or keep failing.
    Tasks,
    Other(String),
}

impl Topic {
    pub fn of(kind: &str, is_problem: bool) -> Topic {
        match kind {
            "node-down"
            | "nodes-held"
            | "engine-stopped"
            | "engine-frozen"
            | "manager-unreachable"
            | "daemon-down" => Topic::Machine,
            "service-replicas" | "site-down" if is_problem => Topic::Outage,
            "service-replicas" | "service-failures" | "sticky-slots" => Topic::Tasks,
            other => Topic::Other(other.to_owned()),
        }
    }
}

/// The topic of an item.
pub fn topic(item: &Item) -> Topic {
    Topic::of(&item.kind, item.is_problem)
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub topic: Topic,
    pub object_id: String,
}

impl Key {
    pub fn new(item: &Item, object_id: &str) -> Key {
        Key { topic: topic(item), object_id: object_id.to_owned() }
    }

    /// The key of another topic for the same object.
    pub fn with(&self, topic: Topic) -> Key {
        Key { topic, object_id: self.object_id.clone() }
    }
}

/// One key for each object of the item.
pub fn keys(item: &Item) -> Vec<Key> {
    if item.object_ids.is_empty() {
        return vec![Key::new(item, "")];
    }
    item.object_ids.iter().map(|id| Key::new(item, id)).collect()
}
