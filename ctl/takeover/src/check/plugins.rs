//! The plugins that the leader calls.

use skep_diagnosis::{Finding, Id, Severity, finding::shortened, title};
use skep_objects::{
    names::hostname,
    plugins::{PluginKind, in_use, managers_without},
};

use super::objects;
use crate::inventory::Inventory;

/// Managers that lack a CSI plugin or a secret driver. The takeover changes the leader.
pub fn missing(inventory: &Inventory) -> Vec<Finding> {
    let plugins = in_use(inventory.volumes.iter(), inventory.secrets.iter());
    let findings = plugins.into_iter().filter_map(|(kind, plugin)| {
        let managers = managers_without(inventory.nodes.iter(), kind, plugin);
        let hosts = shortened(&Vec::from_iter(managers.iter().map(|node| hostname(node))));
        let id = match kind {
            PluginKind::CsiController => Id::ClusterVolume,
            PluginKind::SecretProvider => Id::SecretDriver,
        };
        let what = format!("plugin {plugin} is in use, and not enabled on {hosts}");
        let advice = "Install it on every manager: new tasks wait while the leader lacks it.";
        let finding =
            Finding::new(id, Severity::Warning, title!("a plugin in use is missing"), what, advice);
        (!managers.is_empty()).then(|| finding.objects(objects::nodes(&managers)))
    });
    findings.collect()
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{Driver, Node, NodeRole, PluginDescription, Secret, SecretSpec};

    use super::*;
    use crate::check::samples::{Sample, brief};

    #[test]
    fn only_managers_without_a_plugin_in_use_are_named() {
        let install = |node: &mut Node| {
            let engine = node.description.get_or_insert_default().engine.get_or_insert_default();
            engine.plugins.push(PluginDescription {
                r#type: "secretprovider".into(),
                name: "vault:latest".into(),
            });
        };
        let mut inventory = Sample::default()
            .manager("m1")
            .last_node(install)
            .manager("m2")
            .worker("w1")
            .inventory();
        inventory.nodes[..2].iter_mut().for_each(|node| node.set_role(NodeRole::Manager));
        assert!(missing(&inventory).is_empty());

        let driver = Some(Driver { name: "vault".into(), ..Default::default() });
        let spec = Some(SecretSpec { driver, ..Default::default() });
        inventory.secrets.push(Secret { spec, ..Default::default() });
        assert_eq!(brief(&missing(&inventory)), ["secret-driver Warning: id-m2"]);
    }
}
