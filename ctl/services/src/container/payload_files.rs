//! The files of a container that are configs and secrets.
//!
//! The engine copies from and to the container's file system without them. In a copy they would be
//! empty, and what is copied onto them would stay hidden.

use std::{
    path::{Component, Path, PathBuf},
    time::Duration,
};

use skep_ctl_base::connect::Connection;
use skep_ctl_operations::task;
use skep_proto::swarmkit::{ContainerSpec, config_reference, secret_reference};
use tokio::time::timeout;

/// A copy needs no leader, so it does not wait long for the task's spec.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);
/// The folder of secrets whose target is a relative path.
const SECRETS: &str = "/run/secrets";

/// Their paths, from the container's root.
#[derive(Default)]
pub struct PayloadFiles(Vec<PathBuf>);

impl PayloadFiles {
    /// `None` if the task cannot be read, as during an outage.
    pub async fn of_task(connection: &Connection, task_id: &str) -> Option<PayloadFiles> {
        let task = timeout(LOOKUP_TIMEOUT, task::resolve(connection, task_id)).await;
        let task = task.ok()?.ok()??;
        Some(PayloadFiles::of(task.spec.as_deref()?.container()?))
    }

    fn of(spec: &ContainerSpec) -> PayloadFiles {
        let mut paths = Vec::new();
        for secret in &spec.secrets {
            if let Some(secret_reference::Target::File(file)) = &secret.target {
                paths.push(normalized(&Path::new(SECRETS).join(&file.name)));
            }
        }
        for config in &spec.configs {
            if let Some(config_reference::Target::File(file)) = &config.target {
                paths.push(normalized(file.name.as_ref()));
            }
        }
        PayloadFiles(paths)
    }

    /// Returns whether this path is that of a config or secret file.
    pub fn contains(&self, path: &Path) -> bool {
        self.0.contains(&normalized(path))
    }

    /// Returns the config and secret files at any depth below `folder`, relative to it.
    pub fn below(&self, folder: &Path) -> Vec<PathBuf> {
        let folder = normalized(folder);
        let relative = self.0.iter().filter_map(|path| path.strip_prefix(&folder).ok());
        relative.map(Path::to_owned).collect()
    }
}

/// A path without the root, `.` and `..`.
pub fn normalized(path: &Path) -> PathBuf {
    let mut normalized = PathBuf::new();
    for component in path.components() {
        match component {
            Component::Normal(name) => normalized.push(name),
            Component::ParentDir => {
                normalized.pop();
            }
            Component::RootDir | Component::CurDir | Component::Prefix(_) => {}
        }
    }
    normalized
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{ConfigReference, FileTarget, SecretReference};

    use super::*;

    #[test]
    fn configs_and_secrets_are_found_by_each_spelling_of_their_paths() {
        let file = |name: &str| FileTarget { name: name.into(), ..Default::default() };
        let secret = |name| SecretReference {
            target: Some(secret_reference::Target::File(file(name))),
            ..Default::default()
        };
        let config = |name| ConfigReference {
            target: Some(config_reference::Target::File(file(name))),
            ..Default::default()
        };
        let files = PayloadFiles::of(&ContainerSpec {
            secrets: vec![secret("key"), secret("/www/token")],
            configs: vec![config("site.conf"), config("/www/a/index.html")],
            ..Default::default()
        });
        for path in ["/run/secrets/key", "site.conf", "/www/./b/../token", "www/a/index.html"] {
            assert!(files.contains(path.as_ref()), "{path}");
        }
        assert!(!files.contains("/key".as_ref()) && !files.contains("/www".as_ref()));
        assert_eq!(files.below("/www/.".as_ref()), ["token", "a/index.html"].map(PathBuf::from));
        assert!(files.below("/ww".as_ref()).is_empty());
    }
}
