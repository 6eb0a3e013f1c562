//! The body of a request to the Engine API, as each kind of spec.

use std::fmt::Debug;

use serde::{Serialize, de::DeserializeOwned};
use skep_docker_json::{self as shapes, json};
use skep_proto::swarmkit;

use crate::objects::random;

pub fn run(input: &[u8]) -> bool {
    let accepted = [
        check::<shapes::ServiceSpec, swarmkit::ServiceSpec>(input, |spec| {
            text(shapes::ServiceSpec::from(spec))
        }),
        check::<shapes::NodeSpec, swarmkit::NodeSpec>(input, |spec| {
            text(shapes::NodeSpec::from(spec))
        }),
        check::<shapes::SwarmSpec, swarmkit::ClusterSpec>(input, |spec| {
            text(shapes::SwarmSpec::from(spec))
        }),
        check::<shapes::ConfigSpec, swarmkit::ConfigSpec>(input, |spec| {
            text(shapes::ConfigSpec::from(spec))
        }),
        check::<shapes::SecretSpec, swarmkit::SecretSpec>(input, |spec| {
            text(shapes::SecretSpec::from(spec))
        }),
        check::<shapes::NetworkCreate, swarmkit::NetworkSpec>(input, network),
    ];
    accepted.contains(&true)
}

/// A client can send back what it was shown, and is then shown the same. Some fields are never
/// shown, such as keys.
fn check<Shape: DeserializeOwned, Spec: TryFrom<Shape, Error: Debug>>(
    input: &[u8],
    show: fn(&Spec) -> String,
) -> bool {
    let take = |json: &[u8]| {
        let shape = json::read::<Shape>(json).map_err(|error| error.to_string())?;
        Spec::try_from(shape).map_err(|error| format!("{error:?}"))
    };
    let Ok(spec) = take(input) else { return false };
    let shown = show(&spec);
    let again = take(shown.as_bytes()).unwrap_or_else(|error| panic!("{error}: {shown}"));
    assert_eq!(show(&again), shown);
    true
}

fn network(spec: &swarmkit::NetworkSpec) -> String {
    text(shapes::Network::from(&swarmkit::Network {
        spec: Some(spec.clone()),
        ..Default::default()
    }))
}

fn text(shape: impl Serialize) -> String {
    serde_json::to_string(&shape).unwrap()
}

pub fn seeds() -> Vec<Vec<u8>> {
    let service = |seed| {
        text(shapes::ServiceSpec::from(&random::<swarmkit::ServiceSpec>("ServiceSpec", seed)))
    };
    let others = |seed| {
        [
            text(shapes::NodeSpec::from(&random::<swarmkit::NodeSpec>("NodeSpec", seed))),
            text(shapes::SwarmSpec::from(&random::<swarmkit::ClusterSpec>("ClusterSpec", seed))),
            text(shapes::ConfigSpec::from(&random::<swarmkit::ConfigSpec>("ConfigSpec", seed))),
            network(&random("NetworkSpec", seed)),
        ]
    };
    (0..30).map(service).chain((0..3).flat_map(others)).map(Vec::from).collect()
}
