//! Tests that inspected objects are complete: each stored field appears, in the same place as in
//! Docker's API.

mod refused;
mod round_trip;

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::{FieldDescriptor, MessageDescriptor};
use serde_json::Value;
use skep_testkit::messages::{
    filled::{KEY, Path, last_choice, leaves, message, with, without},
    read, unexplained,
};

use super::inspect;

/// A message, the type that Docker's API has for it, and its shape.
type Shown = (&'static str, &'static str, fn(&[u8]) -> Value);

const OBJECTS: &[Shown] = &[
    ("Service", "Service", |bytes| inspect::service(&read(bytes))),
    ("Task", "Task", |bytes| inspect::task(&read(bytes))),
    ("Node", "Node", |bytes| inspect::node(&read(bytes))),
    ("Network", "Network", |bytes| inspect::network(&read(bytes))),
    ("Secret", "Secret", |bytes| inspect::secret(&read(bytes))),
    ("Config", "Config", |bytes| inspect::config(&read(bytes))),
    ("Cluster", "Cluster", |bytes| inspect::cluster(&read(bytes))),
];

/// Fields that do not show, and why: a part of the way to them. Docker shows none of them either.
const HIDDEN: &[(&str, &str)] = &[
    (".annotations.indices", "of the store's own indexes"),
    (".pull_options", "a credential"),
    (".resource_references", "names once more what the container refers to"),
    (".spec_version", "only tells the managers which tasks are out of date"),
    (".previous_spec_version", "only tells the managers which tasks are out of date"),
    (".pending_delete", "the object is about to go"),
    (".configs.family", "shows in the subnet"),
    ("network.extra", "an answer to a question, not stored"),
    ("Service.spec.networks", "shown where the task names no networks"),
    ("Service.previous_spec.networks", "shown where the task names no networks"),
    ("Task.service_annotations", "of its service, and shown there"),
    ("Task.endpoint", "of its service, and shown there"),
    ("Task.log_driver", "the one in its spec, else the swarm's default"),
    ("Node.spec.membership", "every node that has a certificate is accepted"),
    ("Node.description.fips", "no mode that we have"),
    ("Node.manager_status.raft_id", "in `skep raft`"),
    ("Node.attachment", "in `skep network inspect --verbose`"),
    ("Node.attachments", "in `skep network inspect --verbose`"),
    ("Node.certificate", "the node has it; who issued it is shown"),
    ("Node.role", "follows the role in the spec, which is shown"),
    ("Node.VXLANUDPPort", "the port of the swarm, and shown there"),
    ("Network.spec.driver_config", "shown until the managers have decided"),
    ("Network.spec.ipam", "shown until the managers have decided"),
    ("Network.extra", "an answer to a question, not stored"),
    ("Secret.spec.data", "a secret"),
    ("Secret.internal", "set by no client"),
    ("Cluster.spec.acceptance_policy", "who has a token is accepted"),
    ("Cluster.spec.ca_config.external_cas.protocol", "there is one"),
    ("Cluster.spec.ca_config.signing_ca_cert", "given with the key to bring in a root"),
    ("Cluster.spec.ca_config.signing_ca_key", "a secret"),
    ("Cluster.root_ca.ca_key", "a secret"),
    ("Cluster.root_ca.join_tokens", "secrets"),
    ("Cluster.root_ca.root_rotation", "shown as a rotation that is in progress, with its issuer"),
    ("Cluster.root_ca.last_forced_rotation", "`ForceRotate` as it was last seen"),
    ("Cluster.network_bootstrap_keys", "secrets"),
    ("Cluster.encryption_key_lamport_clock", "counts those secrets"),
    ("Cluster.blacklisted_certificates", "of nodes that are gone"),
    ("Cluster.unlock_keys", "secrets"),
    ("Cluster.fips", "no mode that we have"),
];

/// Fields of Docker's API that are not there, and why.
const MISSING: &[(&str, &str)] = &[
    (".Mounts.ClusterOptions", "has no fields, and is not stored"),
    (".Mounts.ImageOptions", "not stored by swarms"),
    ("Service.ServiceStatus", "counted for lists alone"),
    ("Network.Peers", "known to engines alone"),
    ("Network.Services", "known to engines alone"),
    ("Network.Status", "asked for by `skep network inspect`"),
    ("Secret.Spec.Data", "a secret"),
    ("Cluster.Spec.CAConfig.SigningCACert", "given with the key to bring in a root"),
    ("Cluster.Spec.CAConfig.SigningCAKey", "a secret"),
];

/// Fields that Docker's API does not have, and why.
const MORE: &[(&str, &str)] = &[
    (".ContainerSpec.PidsLimit", "where it is stored; also among the limits, as Docker has it"),
    (".Limits.GenericResources", "stored, though no client asks for it"),
    (".Networks.Addresses", "stored, though no client asks for it"),
    (".Configs.Reserved", "Docker shows it of networks, and not of their attachments"),
    ("Task.NetworksAttachments.Aliases", "the names that others find the task by"),
    ("Task.NetworksAttachments.DriverOpts", "what the network's driver was told"),
    ("Task.NetworksAttachments.Network.Name", "short for the one in the spec"),
    ("Task.Status.AppliedAt", "when a manager took the state up"),
    ("Task.Status.AppliedBy", "which manager did"),
    ("Network.ID", "what every other object has"),
    ("Network.Version", "what every other object has"),
    ("Network.CreatedAt", "what every other object has"),
    ("Network.UpdatedAt", "what every other object has"),
    ("Cluster.TLSInfo.TrustRootDigest", "what join tokens carry"),
];

/// The shapes of a message with every field set, one for each choice that a field needs. By the way
/// to the choice.
struct Shapes {
    message: MessageDescriptor,
    shape: fn(&[u8]) -> Value,
    known: BTreeMap<String, Value>,
}

impl Shapes {
    fn with(&mut self, path: &Path) -> &Value {
        let choice = last_choice(path);
        let key = text("", choice);
        self.known.entry(key).or_insert_with(|| (self.shape)(&with(&self.message, choice)))
    }
}

fn text(object: &str, path: &[FieldDescriptor]) -> String {
    let names = path.iter().map(|field| field.name().to_owned());
    [object.to_owned()].into_iter().chain(names).collect::<Vec<_>>().join(".")
}

fn shapes(name: &str, shape: fn(&[u8]) -> Value) -> Shapes {
    Shapes { message: message(name), shape, known: BTreeMap::new() }
}

#[test]
fn every_field_that_is_stored_shows() {
    let mut hidden = BTreeSet::new();
    for (name, _, shape) in OBJECTS {
        let mut shapes = shapes(name, *shape);
        for path in leaves(&shapes.message) {
            if shape(&without(&shapes.message, &path)) == *shapes.with(&path) {
                hidden.insert(text(name, &path));
            }
        }
    }
    let unexplained = unexplained(&hidden, HIDDEN);
    assert!(unexplained.is_empty(), "{unexplained:#?}");
}

/// The fields of each type of Docker's API, with their types.
type Types = BTreeMap<&'static str, Vec<(&'static str, Option<&'static str>)>>;

fn docker_types() -> Types {
    let mut types = Types::new();
    let mut current = "";
    let lines = include_str!("docker-api.txt").lines().filter(|line| !line.starts_with('#'));
    for word in lines.flat_map(str::split_whitespace) {
        match word.strip_suffix(':') {
            Some(name) => current = name,
            None => types.entry(current).or_default().push(match word.split_once('=') {
                Some((field, of)) => (field, Some(of)),
                None => (word, None),
            }),
        }
    }
    types
}

fn docker_paths(types: &Types, of: &str, path: &str, paths: &mut BTreeSet<String>) {
    for (field, of) in &types[of] {
        let path = format!("{path}.{field}");
        match of {
            Some(of) => docker_paths(types, of, &path, paths),
            None => {
                paths.insert(path);
            }
        }
    }
}

fn json_paths(value: &Value, path: &str, paths: &mut BTreeSet<String>) {
    match value {
        Value::Object(fields) if !fields.is_empty() && !fields.contains_key(KEY) => {
            for (name, value) in fields {
                json_paths(value, &format!("{path}.{name}"), paths);
            }
        }
        Value::Array(items) if items.iter().any(Value::is_object) => {
            items.iter().for_each(|item| json_paths(item, path, paths));
        }
        _ => {
            paths.insert(path.to_owned());
        }
    }
}

#[test]
fn every_field_stands_where_docker_has_it() {
    let types = docker_types();
    let (mut theirs, mut ours) = (BTreeSet::new(), BTreeSet::new());
    for (name, of, shape) in OBJECTS {
        docker_paths(&types, of, name, &mut theirs);
        let mut shapes = shapes(name, *shape);
        for path in leaves(&shapes.message) {
            shapes.with(&path);
        }
        shapes.known.values().for_each(|value| json_paths(value, name, &mut ours));
    }
    let missing = unexplained(&theirs.difference(&ours).cloned().collect(), MISSING);
    let more = unexplained(&ours.difference(&theirs).cloned().collect(), MORE);
    assert!(missing.is_empty() && more.is_empty(), "missing: {missing:#?}\nmore: {more:#?}");
}
