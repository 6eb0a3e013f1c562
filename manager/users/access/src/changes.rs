//! Summarizes an update for the audit log: the names of the changed fields, without values that may
//! be secret.

use std::collections::BTreeSet;

use serde_json::Value;
use skep_proto::{
    role_constraint::Form,
    swarmkit::{Annotations, Cluster, Node, ServiceSpec, UpdateClusterRequest, UpdateNodeRequest},
};
use skep_store::Tables;

use crate::{
    operate::{comparable, with_scale_of},
    spec::{login, replicas},
};

/// Describes the changes from one service spec to another, separated by commas.
pub fn of_service(mut old: ServiceSpec, new: &ServiceSpec) -> String {
    old.task.iter_mut().for_each(|task| Form::Role.apply_to_task(task));
    let mut changes = Vec::new();
    if old.mode != new.mode {
        changes.push(format!("{} replicas", replicas(new)));
    }
    let restarts = |spec: &ServiceSpec| spec.task.as_ref().map(|task| task.force_update);
    if restarts(&old) != restarts(new) {
        changes.push("restart".to_owned());
    }
    let login = |spec: &ServiceSpec| login(&spec.container()?.pull_options.as_ref()?.registry_auth);
    if login(new).is_some() && login(new) != login(&old) {
        changes.push("registry login".to_owned());
    }
    let old = with_scale_of(&old, new);
    if old != *new {
        add_fields(&comparable(&old), &comparable(new), &mut changes);
    }
    // A record has a limited length, and the image's name can be long.
    changes.sort_by_key(|change| change.starts_with("Image "));
    changes.join(", ")
}

fn add_fields(old: &Value, new: &Value, changes: &mut Vec<String>) {
    let objects = [old, new].into_iter().filter_map(Value::as_object);
    let names: BTreeSet<&String> = objects.flat_map(|fields| fields.keys()).collect();
    for name in names.into_iter().filter(|name| old[name] != new[name]) {
        match name.as_str() {
            "TaskTemplate" | "ContainerSpec" => add_fields(&old[name], &new[name], changes),
            "Image" => changes.push(format!("Image {}", new[name].as_str().unwrap_or_default())),
            _ => changes.push(name.clone()),
        }
    }
}

pub(crate) fn of_node(tables: &Tables, request: &UpdateNodeRequest) -> String {
    let old = tables.get_text::<Node>(&request.node_id).and_then(|node| node.spec.as_ref());
    let Some((old, new)) = old.zip(request.spec.as_ref()) else { return String::new() };
    let changes = [
        (old.desired_role != new.desired_role, new.desired_role().as_str_name()),
        (old.availability != new.availability, new.availability().as_str_name()),
        (old.membership != new.membership, new.membership().as_str_name()),
    ];
    with_labels(&changes, [&old.annotations, &new.annotations])
}

pub(crate) fn of_cluster(tables: &Tables, request: &UpdateClusterRequest) -> String {
    let old =
        tables.get_text::<Cluster>(&request.cluster_id).and_then(|cluster| cluster.spec.as_ref());
    let Some((old, new)) = old.zip(request.spec.as_ref()) else { return String::new() };
    let rotation = request.rotation.unwrap_or_default();
    let [mut old_ca, new_ca] = [old, new].map(|spec| spec.ca_config.clone().unwrap_or_default());
    // Replies omit these, so clients do not send them back.
    (old_ca.signing_ca_cert, old_ca.signing_ca_key) = Default::default();
    let changes = [
        (rotation.worker_join_token, "worker token"),
        (rotation.manager_join_token, "manager token"),
        (rotation.manager_unlock_key, "unlock key"),
        (old.orchestration != new.orchestration, "orchestration"),
        (old.raft != new.raft, "raft"),
        (old.dispatcher != new.dispatcher, "dispatcher"),
        (old_ca != new_ca, "certificates"),
        (old.task_defaults != new.task_defaults, "task defaults"),
        (old.encryption_config != new.encryption_config, "autolock"),
    ];
    with_labels(&changes, [&old.annotations, &new.annotations])
}

/// Lists the changes that apply, and the keys of the labels that differ.
fn with_labels(changes: &[(bool, &str)], annotations: [&Option<Annotations>; 2]) -> String {
    let [old, new] = annotations.map(|annotations| annotations.clone().unwrap_or_default().labels);
    let keys: BTreeSet<&String> =
        old.keys().chain(new.keys()).filter(|key| old.get(*key) != new.get(*key)).collect();
    let fields =
        changes.iter().filter(|(applies, _)| *applies).map(|(_, name)| name.to_lowercase());
    Vec::from_iter(fields.chain(keys.iter().map(|key| format!("label {key}")))).join(", ")
}
