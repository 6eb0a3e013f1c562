//! Hides the labels that Skep maintains from Docker's clients, and restores them in updates.
//!
//! Tools such as Ansible compare all labels with the wanted ones, and would report a change in
//! each run.

use skep_objects::{
    labels::{self, HOST_NAMES, STICKY_BY_DEFAULT},
    task::host_names,
};
use skep_proto::swarmkit;
use skep_records::is_reserved;

use crate::shapes::{ClusterInfo, Node, Service};

/// Removes the labels that begin with `skep.`. `skep_records::settings::keep_labels` restores
/// them.
pub fn hide_in_cluster(cluster: &mut ClusterInfo<'_>) {
    if let Some(labels) = &mut cluster.spec.labels {
        labels.to_mut().retain(|key, _| !is_reserved(key));
    }
}

/// Removes the labels that begin with `skep.`.
pub fn hide_in_node(node: &mut Node<'_>) {
    if node.spec.labels.keys().any(|key| is_reserved(key)) {
        node.spec.labels.to_mut().retain(|key, _| !is_reserved(key));
    }
}

/// Adds the hidden labels of the stored node that a client's spec lacks.
pub fn restore_in_node(stored: &swarmkit::Node, spec: &mut swarmkit::NodeSpec) {
    let annotations = stored.spec.iter().flat_map(|spec| &spec.annotations);
    let hidden = annotations.flat_map(|all| &all.labels).filter(|(key, _)| is_reserved(key));
    let labels = &mut spec.annotations.get_or_insert_default().labels;
    for (key, value) in hidden {
        labels.entry(key.clone()).or_insert_with(|| value.clone());
    }
}

/// Removes the labels that the leader owns. Skep's other labels are settings of the user.
pub fn hide_in_service(service: &mut Service<'_>) {
    for spec in [Some(&mut service.spec), service.previous_spec.as_mut()].into_iter().flatten() {
        for label in [HOST_NAMES, STICKY_BY_DEFAULT] {
            if spec.labels.contains_key(label) {
                spec.labels.to_mut().remove(label);
            }
        }
    }
}

/// Adds the hidden labels to a client's spec. A stock or previous leader would not keep them,
/// and an operator's update must differ from the stored spec only in its scale.
pub fn restore_in_service(stored: &swarmkit::Service, spec: &mut swarmkit::ServiceSpec) {
    if let Some(stored) = &stored.spec {
        host_names::keep_label(stored, spec);
        labels::copy_if_absent(stored, spec, STICKY_BY_DEFAULT);
    }
}
