//! Round-trip tests: any spec that is converted to JSON and read again equals the original message.

use std::fmt::Debug;

use prost::Message;
use rand::{SeedableRng as _, rngs::StdRng};
use serde::Serialize;
use skep_proto::{
    interned::Interned,
    swarmkit::{
        self, ClusterSpec, GlobalService, NodeSpec, SecretSpec, service_spec::Mode,
        task_spec::Runtime,
    },
};
use skep_testkit::messages::{filled::message, random, read};

use crate::{self as shapes, json};

const SPECS: u64 = 100;

/// Sends `SPECS` messages there and back.
fn check<M: Message + Default + PartialEq + Debug>(
    name: &str,
    prepare: fn(&mut M),
    show: fn(&M) -> Vec<u8>,
    take: fn(&[u8]) -> M,
) {
    let descriptor = message(name);
    for seed in 0..SPECS {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut spec: M = read(&random::message(&mut rng, &descriptor));
        prepare(&mut spec);
        let json = show(&spec);
        let back = take(&json);
        assert!(
            back == spec,
            "seed {seed}\n{}\nbefore: {spec:#?}\nafter: {back:#?}",
            String::from_utf8_lossy(&json)
        );
    }
}

fn text(shape: impl Serialize) -> Vec<u8> {
    serde_json::to_vec(&shape).unwrap()
}

#[test]
fn a_service_comes_back_as_it_was() {
    check::<swarmkit::ServiceSpec>(
        "ServiceSpec",
        |spec| {
            // A plugin runs on all nodes: others are refused.
            if matches!(spec.task.as_ref().unwrap().runtime, Some(Runtime::Generic(_))) {
                spec.mode = Some(Mode::Global(GlobalService {}));
            }
        },
        |spec| text(shapes::ServiceSpec::from(spec)),
        |json| json::read::<shapes::ServiceSpec>(json).unwrap().try_into().unwrap(),
    );
}

#[test]
fn a_node_comes_back_as_it_was() {
    check::<NodeSpec>(
        "NodeSpec",
        |_| {},
        |spec| text(shapes::NodeSpec::from(spec)),
        |json| json::read::<shapes::NodeSpec>(json).unwrap().try_into().unwrap(),
    );
}

#[test]
fn a_swarm_comes_back_as_it_was() {
    check::<ClusterSpec>(
        "ClusterSpec",
        |_| {},
        |spec| text(shapes::SwarmSpec::from(spec)),
        |json| json::read::<shapes::SwarmSpec>(json).unwrap().try_into().unwrap(),
    );
}

#[test]
fn a_secret_comes_back_without_its_data() {
    check::<SecretSpec>(
        "SecretSpec",
        |_| {},
        |spec| text(shapes::SecretSpec::from(spec)),
        |json| json::read::<shapes::SecretSpec>(json).unwrap().into(),
    );
}

#[test]
fn a_config_comes_back_as_it_was() {
    check::<swarmkit::ConfigSpec>(
        "ConfigSpec",
        |_| {},
        |spec| text(shapes::ConfigSpec::from(spec)),
        |json| json::read::<shapes::ConfigSpec>(json).unwrap().into(),
    );
}

#[test]
fn a_network_can_be_made_of_what_is_shown() {
    check::<swarmkit::NetworkSpec>(
        "NetworkSpec",
        |_| {},
        |spec| {
            let network = swarmkit::Network { spec: Some(spec.clone()), ..Default::default() };
            text(shapes::Network::from(&network))
        },
        |json| json::read::<shapes::NetworkCreate>(json).unwrap().into(),
    );
}

#[test]
fn what_a_client_sends_back_unchanged_replaces_no_task() {
    let container = swarmkit::ContainerSpec {
        image: "web".into(),
        // Neither is shown.
        pull_options: Some(Default::default()),
        healthcheck: Some(swarmkit::HealthConfig { retries: 3, ..Default::default() }),
        ..Default::default()
    };
    let task: Interned<_> =
        swarmkit::TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() }
            .into();
    let stored = swarmkit::ServiceSpec { task: Some(task.clone()), ..Default::default() };
    let sent = text(shapes::ServiceSpec::from(&stored));
    let again = |image: &str| {
        let mut sent: shapes::ServiceSpec = json::read(&sent).unwrap();
        sent.task_template.container_spec.as_mut().unwrap().image = image.to_owned().into();
        sent.mode.global = Some(shapes::Empty {});
        sent.replacing(&stored).unwrap()
    };
    assert_eq!(again("web").mode, Some(Mode::Global(GlobalService {})));
    assert!(Interned::ptr_eq(&again("web").task.unwrap(), &task));
    assert_ne!(again("web:2").task.unwrap(), task);
}
