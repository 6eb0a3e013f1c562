//! The plugins of Docker Engines that managers call.

use std::{collections::BTreeSet, sync::Arc};

use skep_proto::{
    pairing::is_managers_engine,
    swarmkit::{Node, NodeRole, Secret, Task, Volume},
};
use skep_store::Tables;

use crate::node::is_paired_daemon;

/// Secrets are smaller than this, also those of a driver.
pub const SECRET_BYTES: usize = 500 * 1024;

/// The protocol of a plugin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PluginKind {
    /// CSI's services Identity and Controller, over gRPC.
    CsiController,
    /// A secret driver, with JSON over HTTP.
    SecretProvider,
}

impl PluginKind {
    /// Returns the name of this kind, as used in a plugin's configuration and in a node's
    /// description.
    pub fn as_str(self) -> &'static str {
        match self {
            PluginKind::CsiController => "csicontroller",
            PluginKind::SecretProvider => "secretprovider",
        }
    }
}

/// Returns a plugin's name as engines report it, with `:latest` added if it has no tag.
pub fn tagged(name: &str) -> String {
    let last_part = name.rsplit('/').next().unwrap_or(name);
    if last_part.contains(':') { name.to_owned() } else { format!("{name}:latest") }
}

/// Strips the default registry and the default tag from a plugin's name.
pub fn short(name: &str) -> &str {
    let name = name.strip_prefix("docker.io/").unwrap_or(name);
    name.strip_suffix(":latest").unwrap_or(name)
}

/// Returns whether two plugin names are equal, ignoring the default registry and the tag `latest`.
pub fn is_same(one: &str, other: &str) -> bool {
    short(one) == short(other)
}

/// Returns the managers whose engine does not report the plugin. Engines report no legacy secret
/// drivers.
pub fn managers_without<'n>(
    nodes: impl Iterator<Item = &'n Node>,
    kind: PluginKind,
    name: &str,
) -> Vec<&'n Node> {
    let is_manager = |node: &Node| {
        is_managers_engine(node) || node.role() == NodeRole::Manager && !is_paired_daemon(node)
    };
    let has_plugin = |node: &Node| {
        let engine = node.description.as_ref().and_then(|description| description.engine.as_ref());
        let mut plugins = engine.into_iter().flat_map(|engine| &engine.plugins);
        plugins.any(|plugin| plugin.r#type == kind.as_str() && is_same(&plugin.name, name))
    };
    nodes.filter(|node| is_manager(node) && !has_plugin(node)).collect()
}

/// Returns the name of the driver that provides a secret's value, if there is one.
pub fn secret_driver(secret: &Secret) -> Option<&str> {
    Some(&secret.spec.as_ref()?.driver.as_ref()?.name)
}

/// Returns the task's secrets that have a driver, without duplicates.
pub fn driver_secrets(tables: &Tables, task: &Task) -> Vec<Arc<Secret>> {
    let Some(container) = task.container() else { return Vec::new() };
    let all = container
        .secrets
        .iter()
        .filter_map(|reference| tables.get_text::<Secret>(&reference.secret_id));
    let mut secrets = Vec::from_iter(all.filter(|secret| secret_driver(secret).is_some()).cloned());
    secrets.sort_by(|one, other| one.id.cmp(&other.id));
    secrets.dedup_by(|one, other| one.id == other.id);
    secrets
}

/// Returns the plugins that these volumes and secrets use.
pub fn in_use<'a>(
    volumes: impl Iterator<Item = &'a Volume>,
    secrets: impl Iterator<Item = &'a Secret>,
) -> BTreeSet<(PluginKind, &'a str)> {
    let (volumes, secrets) =
        (volumes.map(crate::volumes::cluster_volumes::driver), secrets.filter_map(secret_driver));
    let volumes = volumes.map(|name| (PluginKind::CsiController, short(name)));
    volumes.chain(secrets.map(|name| (PluginKind::SecretProvider, short(name)))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_tag_is_latest() {
        assert_eq!(
            ["csi", "csi:2", "host:5000/csi"].map(tagged),
            ["csi:latest", "csi:2", "host:5000/csi:latest"]
        );
        assert!(is_same("docker.io/team/csi", "team/csi:latest") && !is_same("csi", "csi:2"));
    }
}
