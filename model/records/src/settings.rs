//! The settings of the swarm that SwarmKit has no fields for.
//!
//! Older managers and command lines read and write them as labels of the cluster. So the leader
//! keeps the labels equal to the object, and takes a changed label as a changed setting. Labels
//! that a client has dropped by replacing all of them are restored.

use std::{collections::BTreeMap, time::Duration};

use skep_input::duration::duration_text;
use skep_objects::{
    cluster::{
        self, PROMETHEUS_URL_LABEL, STICKY_DEFAULT_LABEL, SWARM_CRONJOB_LABEL, dead_manager_after,
    },
    labels::boolean,
};
use skep_proto::{
    dead_managers::DEAD_AFTER_LABEL,
    lost_nodes::{AT_ONCE_LABEL, LostNodeLimits, NodeShare, PER_MINUTE_LABEL},
    skep::{ClusterSettings, NodeLimit, node_limit::Limit},
    swarmkit::{Cluster, ClusterSpec},
};
use skep_store::{StoreError, Tables, Tx};

use crate::{ReadResult as _, RecordError, Typed, get, is_reserved, repair};

/// There is one object of this kind.
const KEY: [&str; 0] = [];

type Labels = BTreeMap<String, String>;

impl Typed for ClusterSettings {
    const KIND: &'static str = "skep.cluster-settings";
    const MESSAGE: &'static str = "skep.v1.ClusterSettings";
    const VERSION: u32 = 2;

    fn key(&self) -> Vec<String> {
        Vec::new()
    }
}

/// Returns the cluster settings that apply: the stored ones, with what an older leader has since
/// changed in the labels. If the stored object cannot be read, the labels apply, which are a copy
/// of it.
pub fn current(tables: &Tables) -> ClusterSettings {
    let spec = cluster::get(tables).and_then(|cluster| cluster.spec.as_ref());
    let labelled = spec.map(from_labels).unwrap_or_default();
    let Some(stored) = get::<ClusterSettings>(tables, &KEY).unreadable_as_absent() else {
        return labelled;
    };
    if !lacks_a_setting(&stored, &labelled) {
        return labelled;
    }
    ClusterSettings {
        lost_nodes_at_once: labelled.lost_nodes_at_once.or(stored.lost_nodes_at_once),
        lost_nodes_per_minute: labelled.lost_nodes_per_minute.or(stored.lost_nodes_per_minute),
        dead_manager_after: labelled.dead_manager_after.or(stored.dead_manager_after),
        sticky_default: labelled.sticky_default.or(stored.sticky_default),
        swarm_cronjob: labelled.swarm_cronjob.or(stored.swarm_cronjob),
        prometheus_url: labelled.prometheus_url.or(stored.prometheus_url),
    }
}

/// Returns the limits for declaring silent nodes down.
pub fn lost_node_limits(settings: &ClusterSettings) -> LostNodeLimits {
    let share = |limit: Option<NodeLimit>| match limit?.limit? {
        Limit::Count(count) => count.try_into().ok().map(NodeShare::Count),
        Limit::Percent(percent) => percent.try_into().ok().map(NodeShare::Percent),
    };
    LostNodeLimits {
        at_once: share(settings.lost_nodes_at_once),
        per_minute: share(settings.lost_nodes_per_minute),
    }
}

/// Returns how long a manager must be unreachable before it is demoted. `None` means never.
pub fn demote_after(settings: &ClusterSettings) -> Option<Duration> {
    settings.dead_manager_after?.try_into().ok()
}

/// Adds Skep's labels of `old` to `new`, if the client has replaced all labels. `skep swarm update`
/// removes some of Skep's labels, but never a limit, a switch or the URL, and changes no other
/// label.
pub fn keep_replaced_labels(old: &ClusterSpec, new: &mut ClusterSpec) {
    let others = |spec| labels(spec).filter(|(key, _)| !is_reserved(key));
    if others(old).ne(others(new)) || lacks_a_setting(&from_labels(old), &from_labels(new)) {
        keep_labels(old, new);
    }
}

/// Adds those of Skep's labels in `old` that `new` lacks.
pub fn keep_labels(old: &ClusterSpec, new: &mut ClusterSpec) {
    let kept = labels(old).filter(|(key, _)| is_reserved(key));
    let labels = &mut new.annotations.get_or_insert_default().labels;
    for (key, value) in kept {
        labels.entry(key.clone()).or_insert_with(|| value.clone());
    }
}

/// Stores the settings that the labels of the cluster have now, in the transaction that has
/// replaced the spec `old`. An object of a newer version prevents only a change of the settings.
pub fn store_labelled(tx: &mut Tx, old: &ClusterSpec) -> Result<(), RecordError> {
    let spec = cluster::get(tx).and_then(|cluster| cluster.spec.as_ref());
    let settings = spec.map(from_labels).unwrap_or_default();
    match store(tx, &settings) {
        Err(RecordError::Unreadable(_)) if settings == from_labels(old) => Ok(()),
        result => result,
    }
}

/// Makes the object and the labels agree. For a new leader: an older one has only known the labels.
pub fn reconcile(tx: &mut Tx) -> Result<(), StoreError> {
    let settings = current(tx);
    let Some(stored) = cluster::get(tx) else { return Ok(()) };
    let mut cluster = Cluster::clone(stored);
    let spec = cluster.spec.get_or_insert_default();
    if from_labels(spec) != settings {
        spec.annotations.get_or_insert_default().labels.extend(to_labels(&settings));
        tx.update(cluster)?;
    }
    match store(tx, &settings) {
        // No setting was to change. The object of a newer version stays, and the labels apply.
        Ok(()) | Err(RecordError::Unreadable(_)) => Ok(()),
        Err(RecordError::Store(error)) => Err(error),
    }
}

fn store(tx: &mut Tx, settings: &ClusterSettings) -> Result<(), RecordError> {
    if get(tx, &KEY).map(Option::unwrap_or_default).as_ref() == Ok(settings) {
        return Ok(());
    }
    Ok(repair(tx, settings)?.apply(tx)?)
}

fn lacks_a_setting(old: &ClusterSettings, new: &ClusterSettings) -> bool {
    old.lost_nodes_at_once.is_some() && new.lost_nodes_at_once.is_none()
        || old.lost_nodes_per_minute.is_some() && new.lost_nodes_per_minute.is_none()
        || old.sticky_default.is_some() && new.sticky_default.is_none()
        || old.swarm_cronjob.is_some() && new.swarm_cronjob.is_none()
        || old.prometheus_url.is_some() && new.prometheus_url.is_none()
}

fn labels(spec: &ClusterSpec) -> impl Iterator<Item = (&String, &String)> {
    spec.annotations.iter().flat_map(|annotations| &annotations.labels)
}

/// A label that cannot be read counts as absent.
fn from_labels(spec: &ClusterSpec) -> ClusterSettings {
    let limit = |label: &str| {
        let limit = match spec.annotations.as_ref()?.labels.get(label)?.parse().ok()? {
            NodeShare::Count(count) => Limit::Count(count as u64),
            NodeShare::Percent(percent) => Limit::Percent(percent.into()),
        };
        Some(NodeLimit { limit: Some(limit) })
    };
    let after = dead_manager_after(spec).ok().flatten();
    let text = |label: &str| spec.annotations.as_ref()?.labels.get(label);
    let switch = |label: &str| boolean(text(label)?).ok();
    ClusterSettings {
        lost_nodes_at_once: limit(AT_ONCE_LABEL),
        lost_nodes_per_minute: limit(PER_MINUTE_LABEL),
        dead_manager_after: after.and_then(|after| after.try_into().ok()),
        sticky_default: switch(STICKY_DEFAULT_LABEL),
        swarm_cronjob: switch(SWARM_CRONJOB_LABEL),
        prometheus_url: text(PROMETHEUS_URL_LABEL).cloned(),
    }
}

fn to_labels(settings: &ClusterSettings) -> Labels {
    let LostNodeLimits { at_once, per_minute } = lost_node_limits(settings);
    let values = [
        (AT_ONCE_LABEL, at_once.map(|share| share.to_string())),
        (PER_MINUTE_LABEL, per_minute.map(|share| share.to_string())),
        (DEAD_AFTER_LABEL, demote_after(settings).map(duration_text)),
        (STICKY_DEFAULT_LABEL, settings.sticky_default.map(|is_on| is_on.to_string())),
        (SWARM_CRONJOB_LABEL, settings.swarm_cronjob.map(|is_on| is_on.to_string())),
        (PROMETHEUS_URL_LABEL, settings.prometheus_url.clone()),
    ];
    values.into_iter().filter_map(|(label, value)| Some((label.to_owned(), value?))).collect()
}
