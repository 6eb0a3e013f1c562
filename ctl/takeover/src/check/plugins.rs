//! Plugins that a takeover affects.

use std::{path::Path, time::Duration};

use skep_diagnosis::{Finding, Id, Risk, finding::shortened, socket_mounts, title};
use skep_docker_client::{Engine, Plugin};
use skep_objects::{
    names::hostname,
    node::plugins::{PluginKind, in_use, managers_without},
};
use skep_proto::pairing::is_docker_socket;

use super::objects;
use crate::inventory::Inventory;

/// The engine has its list of plugins in memory.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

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
        let finding = Finding::warning(id, title!("a plugin in use is missing"), what)
            .advice(Risk::None, advice);
        (!managers.is_empty()).then(|| finding.objects(objects::nodes(&managers)))
    });
    findings.collect()
}

/// Plugins of this machine's engine that mount its socket. Unlike containers, they cannot be given
/// Skep's socket.
pub async fn with_docker_socket(socket: &Path) -> Option<Finding> {
    // Other checks report an engine that does not answer.
    socket_users(&Engine::new(socket).within(LIST_TIMEOUT).plugins().await.ok()?)
}

fn socket_users(listed: &[Plugin]) -> Option<Finding> {
    let mounts_socket = |plugin: &&Plugin| {
        plugin.enabled && plugin.settings.mounts.iter().any(|mount| is_docker_socket(&mount.source))
    };
    let names = Vec::from_iter(listed.iter().filter(mounts_socket).map(|it| it.name.as_str()));
    let what = format!(
        "plugin {} mounts Docker's socket, which is a worker's after the takeover and answers no \
         swarm calls",
        shortened(&names)
    );
    let advice = "If it lists or updates services or secrets, for example to rotate them, that \
        stops. Turn that function off, or give the plugin /run/skep/docker.sock.";
    let title = title!("a plugin would get no swarm answers");
    (!names.is_empty())
        .then(|| Finding::warning(socket_mounts::ID, title, what).advice(Risk::None, advice))
}

#[cfg(test)]
mod tests {
    use skep_docker_client::typed;

    use skep_proto::swarmkit::{Driver, Node, NodeRole, PluginDescription, Secret, SecretSpec};

    use super::*;
    use crate::check::samples::{Sample, brief};

    #[test]
    fn enabled_plugins_with_the_socket_are_named() {
        let plugin = |name, is_enabled, source| {
            let mounts = serde_json::json!({ "Mounts": [{ "Source": source }] });
            serde_json::json!({ "Name": name, "Enabled": is_enabled, "Settings": mounts })
        };
        let socket = "/var/run/docker.sock";
        let mut listed = vec![plugin("off", false, socket), plugin("csi", true, "/dev")];
        assert_eq!(socket_users(&typed::<Vec<_>>(&serde_json::json!(listed))), None);
        listed.push(plugin("vault", true, socket));
        assert!(
            socket_users(&typed::<Vec<_>>(&serde_json::json!(listed)))
                .unwrap()
                .detail
                .starts_with("plugin vault mounts")
        );
    }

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
