//! CSI plugins and secret drivers.

use std::sync::Arc;

use skep_diagnosis::{Action, Finding, Id, Object, ObjectKind, Risk, title};
use skep_objects::{
    node::plugins::{in_use, managers_without},
    volumes::cluster_volumes::name,
};
use skep_proto::swarmkit::Volume;

use super::{Facts, LISTED_MAX, nodes::shown, objects};

/// Managers that could not call a plugin if they became the leader.
pub fn missing(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let plugins = in_use(tables.all().map(Arc::as_ref), tables.all().map(Arc::as_ref));
    let findings = plugins.into_iter().map(|(kind, plugin)| {
        let managers = managers_without(tables.all().map(Arc::as_ref), kind, plugin);
        if managers.is_empty() {
            return Finding::fine(Id::PluginMissing, format!("all managers have plugin {plugin}"));
        }
        let (kind, hosts) = (kind.as_str(), shown(&managers));
        let what = format!("{kind} plugin {plugin} is in use, and not enabled on {hosts}");
        let advice = "New tasks wait while such a manager leads. Check the name, and install it:";
        Finding::warning(Id::PluginMissing, title!("a plugin in use is missing"), what)
            .advice(Risk::None, advice)
            .actions([Action::run(Risk::None, ["docker", "plugin", "install", plugin])])
            .objects(objects::nodes(&managers))
            .parts([plugin])
    });
    findings.take(LISTED_MAX).collect()
}

/// Volumes that wait for their plugin, or for a node that is down.
pub fn cluster_volumes(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let findings = tables.all::<Volume>().filter_map(|volume| {
        let cause = format!("The cause: {}.", skep_csi::listing::problem(tables, volume)?);
        let what = format!("cluster volume {} is stuck", name(volume));
        Some(
            Finding::problem(Id::ClusterVolume, title!("the cluster volume is stuck"), what)
                .quote(&cause)
                .objects([Object::new(ObjectKind::ClusterVolume, &volume.id, name(volume))]),
        )
    });
    findings.take(LISTED_MAX).collect()
}
