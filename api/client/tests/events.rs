//! Which changes in the store become events.

use skep_client::events::ObjectEvent;
use skep_proto::{
    pairing::{ENGINE_LABEL, labels_mut},
    swarmkit::{
        Annotations, Extension, Node, Object, Resource, Secret, SecretSpec, WatchActionKind,
        object::Object as Of, watch_message::Event,
    },
};

fn named(name: &str) -> Option<Annotations> {
    Some(Annotations { name: name.into(), ..Default::default() })
}

fn created(object: Of) -> Option<ObjectEvent> {
    ObjectEvent::from_watch(&Event {
        action: WatchActionKind::WatchActionCreate.into(),
        object: Some(Object { object: Some(object) }),
        old_object: None,
    })
}

#[test]
fn the_objects_of_users_have_events_and_skeps_own_records_have_none() {
    let resource = |name| Of::Resource(Resource { annotations: named(name), ..Default::default() });
    let extension =
        |name| Of::Extension(Extension { annotations: named(name), ..Default::default() });
    let spec = SecretSpec { annotations: named("skep.key"), ..Default::default() };
    let secret = Of::Secret(Secret { spec: Some(spec), ..Default::default() });

    for (object, expected) in [
        (resource("mine"), Some("resource")),
        (extension("mine"), Some("extension")),
        (secret, Some("secret")),
        (resource("skep.deployment"), None),
        (extension("skep.deployment"), None),
    ] {
        assert_eq!(created(object.clone()).map(|event| event.kind), expected, "{object:?}");
    }
}

#[test]
fn a_paired_daemon_does_not_appear_as_a_new_node() {
    let mut node = Node { id: "daemon".into(), ..Default::default() };
    assert!(created(Of::Node(node.clone())).is_some());

    labels_mut(&mut node).insert(ENGINE_LABEL.into(), "engine".into());
    assert_eq!(created(Of::Node(node)), None);
}
