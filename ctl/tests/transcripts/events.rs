//! Transcripts of `skep events`.

use skep_proto::{
    prost_types::Timestamp,
    swarmkit::{
        Annotations, Config, ConfigSpec, Meta, Object, Secret, Version, WatchActionKind,
        WatchMessage, node_spec, object, watch_message,
    },
};

use crate::support::{FakeDaemon, World, worker};

fn events() -> FakeDaemon {
    let mut world = World::active();
    let old = worker("w1", "host");
    let mut new = old.clone();
    new.spec.as_mut().unwrap().set_availability(node_spec::Availability::Drain);
    let event =
        |action: WatchActionKind, object, old_object: Option<object::Object>| WatchMessage {
            events: vec![watch_message::Event {
                action: action.into(),
                object: Some(Object { object: Some(object) }),
                old_object: old_object.map(|object| Object { object: Some(object) }),
            }],
            version: Some(Version { index: 9 }),
        };
    let secret = Secret { id: "s1".into(), meta: new.meta, ..Secret::default() };
    world.events = vec![
        event(
            WatchActionKind::WatchActionUpdate,
            object::Object::Node(new),
            Some(object::Object::Node(old)),
        ),
        event(WatchActionKind::WatchActionCreate, object::Object::Secret(secret), None),
    ];
    FakeDaemon::start(world)
}

#[test]
fn events_show_what_changed() {
    let daemon = events();
    assert_eq!(
        daemon.skep(&["events", "--limit", "2"]),
        "\
2023-11-14T22:14:20Z node update w1 (availability.new=drain, availability.old=active, name=host)
2023-11-14T22:14:20Z secret create s1
"
    );
    assert_eq!(
        daemon.skep(&["events", "--limit", "1", "--format", "{{.Type}} {{.Action}} {{.Actor.ID}}"]),
        "node update w1\n"
    );
    assert_eq!(
        daemon.skep(&["events", "--limit", "1", "--format", "json", "--type", "node"]),
        "{\"Type\":\"node\",\"Action\":\"update\",\"Actor\":{\"ID\":\"w1\",\"Attributes\":\
         {\"availability.new\":\"drain\",\"availability.old\":\"active\",\"name\":\"host\"}},\
         \"scope\":\"swarm\",\"time\":1700000060,\"timeNano\":1700000060000000000}\n"
    );
}

#[test]
fn the_end_of_the_stream_is_an_error() {
    let shown = events().skep(&["events"]);
    let end =
        "! Error: the daemon closed the event stream; run the command again to continue\nexit 1\n";
    assert!(shown.ends_with(end), "{shown}");
}

/// A daemon with configs that still has the changes after version `held`. Each change is "VERSION
/// ACTION NAME", and its time is the version in Unix seconds.
fn with_history(held: u64, changes: &[&str]) -> FakeDaemon {
    let mut world = World::active();
    for node in &mut world.nodes {
        node.meta = meta(1);
    }
    world.cluster.meta = meta(1);
    world.held_changes = Some(held);
    for change in changes {
        let [version, action, name] = change.split(' ').collect::<Vec<_>>()[..] else { panic!() };
        let version = version.parse().unwrap();
        let annotations = Some(Annotations { name: name.into(), ..Annotations::default() });
        let spec = Some(ConfigSpec { annotations, ..ConfigSpec::default() });
        let config = Config { id: name.into(), meta: meta(version), spec };
        world.configs.retain(|config| config.id != name);
        let action = match action {
            "create" => WatchActionKind::WatchActionCreate,
            "update" => WatchActionKind::WatchActionUpdate,
            _ => WatchActionKind::WatchActionRemove,
        };
        if action != WatchActionKind::WatchActionRemove {
            world.configs.push(config.clone());
        }
        world.events.push(WatchMessage {
            events: vec![watch_message::Event {
                action: action.into(),
                object: Some(Object { object: Some(object::Object::Config(config)) }),
                old_object: None,
            }],
            // The version of a commit is higher than those of its objects.
            version: Some(Version { index: version + 1 }),
        });
    }
    FakeDaemon::start(world)
}

fn meta(version: u64) -> Option<Meta> {
    let at = Some(Timestamp { seconds: i64::try_from(version).unwrap(), nanos: 0 });
    Some(Meta { version: Some(Version { index: version }), created_at: at, updated_at: at })
}

const CHANGES: [&str; 6] =
    ["10 create a", "20 create b", "30 remove a", "40 update b", "50 create c", "60 remove c"];

fn since_until(daemon: &FakeDaemon, since: &str, until: &str) -> String {
    let format = "{{.time}} {{.Action}} {{.Actor.ID}}";
    daemon.skep(&["events", "--since", since, "--until", until, "--format", format])
}

#[test]
fn since_and_until_select_past_changes() {
    let daemon = with_history(0, &CHANGES);
    for (since, until, expected) in [
        (
            "0",
            "100",
            "10 create a\n20 create b\n20 remove a\n40 update b\n50 create c\n50 remove c\n",
        ),
        ("20", "40", "20 create b\n20 remove a\n40 update b\n"),
        ("1970-01-01T00:00:41Z", "1970-01-01T00:00:50Z", "50 create c\n50 remove c\n"),
        ("11", "19", ""),
    ] {
        // The fake daemon ends its streams; a real one does not.
        let shown = since_until(&daemon, since, until);
        let shown =
            shown.split_once("! Error: the daemon closed").map_or(&*shown, |(shown, _)| shown);
        assert_eq!(shown, expected, "{since} to {until}");
    }
}

#[test]
fn missing_old_changes_cause_a_warning() {
    let daemon = with_history(35, &CHANGES);
    assert_eq!(
        since_until(&daemon, "15", "45"),
        "40 update b\n! Warning: the manager no longer holds all changes since then; the first ones are missing\n"
    );
}
