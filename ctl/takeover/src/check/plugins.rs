//! The plugins that the leader calls.

use skep_diagnosis::{Finding, Severity, finding::shortened};
use skep_objects::{
    names::hostname,
    plugins::{PluginKind, in_use, managers_without},
};

use crate::inventory::Inventory;

/// Managers that lack a CSI plugin or a secret driver. The takeover changes the leader.
pub fn missing(inventory: &Inventory) -> Vec<Finding> {
    let plugins = in_use(inventory.volumes.iter(), inventory.secrets.iter());
    let findings = plugins.into_iter().filter_map(|(kind, plugin)| {
        let managers = managers_without(inventory.nodes.iter(), kind, plugin);
        let hosts = shortened(&Vec::from_iter(managers.iter().map(|node| hostname(node))));
        let id = match kind {
            PluginKind::CsiController => "cluster-volume",
            PluginKind::SecretProvider => "secret-driver",
        };
        let what = format!("plugin {plugin} is in use, and not enabled on {hosts}");
        let advice = "Install it on every manager: new tasks wait while the leader lacks it.";
        let finding = Finding::new(id, Severity::Warning, what, advice);
        (!managers.is_empty()).then(|| finding.objects(managers.iter().map(|node| &node.id)))
    });
    findings.collect()
}
