//! A change of an object, as Docker's clients see it.

use std::collections::BTreeMap;

use serde::{Serialize, Serializer};
use skep_docker_json::words;
use skep_proto::{
    canary::step_message,
    leaving,
    moves::TaskMove,
    pairing,
    prost_types::Timestamp,
    sticky::pinned_node,
    swarmkit::{
        Annotations, Meta, Node, Service, Task, WatchActionKind, object::Object as Of,
        service_spec::Mode, watch_message::Event,
    },
};

/// A change of any kind of object, in Docker's terms.
#[derive(Clone, Debug, PartialEq)]
pub struct ObjectEvent {
    pub kind: &'static str,
    pub action: &'static str,
    pub id: String,
    pub attributes: BTreeMap<String, String>,
    /// The time of the change. It is unknown for a removal, whose object carries the time of its
    /// last update.
    pub at: Option<Timestamp>,
}

impl ObjectEvent {
    /// Converts a change in the stream. Returns `None` for unknown kinds from later versions.
    pub fn from_watch(event: &Event) -> Option<ObjectEvent> {
        let action = match event.action() {
            WatchActionKind::WatchActionCreate => "create",
            WatchActionKind::WatchActionUpdate => "update",
            WatchActionKind::WatchActionRemove => "remove",
            WatchActionKind::WatchActionUnknown => return None,
        };

        let object = event.object.as_ref().and_then(|o| o.object.as_ref())?;
        let ObjectIdentity { kind, mut id, name, meta } = identity(object);
        // Skip Skep's own records: a running deployment stores its progress twice a second.
        if matches!(object, Of::Resource(_) | Of::Extension(_)) && skep_records::is_reserved(name) {
            return None;
        }

        let mut attributes = BTreeMap::new();
        if !name.is_empty() {
            attributes.insert("name".to_owned(), name.to_owned());
        } else if let Of::Task(task) = object
            && task.service_annotations.is_some()
        {
            attributes.insert("name".to_owned(), skep_objects::names::task(task));
        }

        match (object, event.old_object.as_ref().and_then(|old| old.object.as_ref())) {
            (Of::Node(new), Some(Of::Node(old))) => attributes.extend(node_changes(old, new)),
            (Of::Service(new), Some(Of::Service(old))) => {
                attributes.extend(service_changes(old, new));
            }
            (Of::Task(new), old) if action != "remove" => {
                let old =
                    old.and_then(|old| if let Of::Task(old) = old { Some(old) } else { None });
                attributes.extend(task_move(old, new).map(|moves| ("move".to_owned(), moves)));
                let leaving = leaving::delay(new).filter(|_| !old.is_some_and(leaving::is_leaving));
                attributes.extend(leaving.map(|delay| ("leaving".to_owned(), delay.to_owned())));
                if old.and_then(pinned_node) != pinned_node(new) {
                    let node = pinned_node(new)
                        .map_or_else(|| "released".to_owned(), |node| node.to_string());
                    attributes.insert("sticky".to_owned(), node);
                }
            }
            _ => {}
        }

        // A paired daemon contributes only the role to the node that clients see.
        if let Of::Node(node) = object
            && let Some(engine) = pairing::label(node, pairing::ENGINE_LABEL)
        {
            attributes.get("role.new")?;
            id = engine;
        }

        let at = meta.as_ref().and_then(|m| m.updated_at).filter(|_| action != "remove");
        Some(ObjectEvent { kind, action, id: id.to_owned(), attributes, at })
    }
}

/// Serializes the event in Docker's format.
impl Serialize for ObjectEvent {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let at = self.at.unwrap_or_default();
        Shape {
            kind: self.kind,
            action: self.action,
            actor: Actor { id: &self.id, attributes: &self.attributes },
            scope: "swarm",
            time: at.seconds,
            time_nano: super::unix_nanos(at),
        }
        .serialize(serializer)
    }
}

#[derive(Serialize)]
struct Shape<'e> {
    #[serde(rename = "Type")]
    kind: &'e str,
    #[serde(rename = "Action")]
    action: &'e str,
    #[serde(rename = "Actor")]
    actor: Actor<'e>,
    scope: &'e str,
    time: i64,
    #[serde(rename = "timeNano")]
    time_nano: i64,
}

#[derive(Serialize)]
struct Actor<'e> {
    #[serde(rename = "ID")]
    id: &'e str,
    #[serde(rename = "Attributes")]
    attributes: &'e BTreeMap<String, String>,
}

/// What identifies an object in an event.
struct ObjectIdentity<'o> {
    kind: &'static str,
    id: &'o str,
    name: &'o str,
    meta: &'o Option<Meta>,
}

fn identity(object: &Of) -> ObjectIdentity<'_> {
    fn name(annotations: Option<&Annotations>) -> &str {
        annotations.map_or("", |a| &a.name)
    }
    macro_rules! with_spec {
        ($kind:literal, $object:expr) => {{
            let annotations = $object.spec.as_ref().and_then(|s| s.annotations.as_ref());
            ($kind, &$object.id, name(annotations), &$object.meta)
        }};
    }

    let (kind, id, name, meta) = match object {
        Of::Node(node) => {
            let hostname = node.description.as_ref().map_or("", |d| &d.hostname);
            ("node", &node.id, hostname, &node.meta)
        }
        Of::Service(service) => with_spec!("service", service),
        Of::Network(network) => with_spec!("network", network),
        Of::Task(task) => ("task", &task.id, name(task.annotations.as_ref()), &task.meta),
        Of::Cluster(cluster) => with_spec!("cluster", cluster),
        Of::Secret(secret) => with_spec!("secret", secret),
        Of::Resource(resource) => {
            ("resource", &resource.id, name(resource.annotations.as_ref()), &resource.meta)
        }
        Of::Extension(extension) => {
            ("extension", &extension.id, name(extension.annotations.as_ref()), &extension.meta)
        }
        Of::Config(config) => with_spec!("config", config),
        Of::Volume(volume) => with_spec!("volume", volume),
    };
    ObjectIdentity { kind, id, name, meta }
}

/// Returns the attributes of a node that changed, with their old and new values.
fn node_changes(old: &Node, new: &Node) -> BTreeMap<String, String> {
    let role =
        |n: &Node| words::role(n.spec.as_ref().map(|s| s.desired_role()).unwrap_or_default());
    let leader = |n: &Node| match n.manager_status.as_ref() {
        Some(status) if status.leader => "true",
        _ => "false",
    };
    let table = [
        ("state", words::node_state(old), words::node_state(new)),
        ("availability", words::availability(old), words::availability(new)),
        ("role", role(old), role(new)),
        ("leader", leader(old), leader(new)),
        ("reachability", words::reachability(old), words::reachability(new)),
    ];
    changes(table.map(|(what, old, new)| (what, old.to_owned(), new.to_owned())))
}

/// Returns the move that this change plans for a task, or for which a new task was created, such as
/// `drain,from=NODE`.
fn task_move(old: Option<&Task>, new: &Task) -> Option<String> {
    let planned = TaskMove::planned(new);
    let task_move = match old {
        Some(old) => planned.filter(|_| TaskMove::planned(old).is_none()),
        None => TaskMove::made(new),
    };
    task_move.map(|task_move| task_move.to_string())
}

/// Returns the attributes of a service that changed, with their old and new values.
fn service_changes(old: &Service, new: &Service) -> BTreeMap<String, String> {
    let image = |service: &Service| {
        let container = service.task_spec().and_then(|task| task.container());
        container.map(|container| container.image.clone()).unwrap_or_default()
    };
    let replicas = |service: &Service| match service.spec.as_ref().and_then(|s| s.mode.as_ref()) {
        Some(Mode::Replicated(replicated)) => replicated.replicas.to_string(),
        _ => String::new(),
    };
    let update = |service: &Service| {
        let state = service.update_status.as_ref().map(|status| status.state());
        state.map(words::update_state).unwrap_or_default().to_owned()
    };
    let canary = |service: &Service| step_message(service).unwrap_or_default().to_owned();
    changes([
        ("image", image(old), image(new)),
        ("replicas", replicas(old), replicas(new)),
        ("updatestate", update(old), update(new)),
        ("canary", canary(old), canary(new)),
    ])
}

fn changes<const N: usize>(table: [(&str, String, String); N]) -> BTreeMap<String, String> {
    let changed = table.into_iter().filter(|(_, old, new)| old != new);
    let both = |(what, old, new)| [(format!("{what}.old"), old), (format!("{what}.new"), new)];
    // A value that was not there is left out.
    changed.flat_map(both).filter(|(_, value)| !value.is_empty()).collect()
}
