//! The networks, secrets, configs and runtime that a task spec refers to. Services and tasks are
//! indexed by them.

use std::borrow::Cow;

use skep_proto::swarmkit::{NetworkAttachmentConfig, TaskSpec, task_spec::Runtime};

use crate::{By, index::Keys, key::Key};

/// Returns the runtime's name as SwarmKit spells it, or `None` if the spec has no runtime.
fn runtime(spec: Option<&TaskSpec>) -> Option<Cow<'_, str>> {
    Some(match spec?.runtime.as_ref()? {
        Runtime::Attachment(_) => "attachment".into(),
        Runtime::Container(_) => "container".into(),
        Runtime::Generic(generic) => generic.kind.to_lowercase().into(),
    })
}

/// Returns the index key of the runtime's name.
pub(super) fn runtime_key(spec: Option<&TaskSpec>) -> Option<Key> {
    runtime(spec).map(|name| Key::exact(&name))
}

/// Returns the ids of the secrets that the container uses.
pub(super) fn secrets(spec: Option<&TaskSpec>) -> impl Iterator<Item = &str> {
    let container = spec.and_then(TaskSpec::container);
    container.into_iter().flat_map(|c| &c.secrets).map(|s| s.secret_id.as_str())
}

/// Returns the ids of the configs that the container uses.
pub(super) fn configs(spec: Option<&TaskSpec>) -> impl Iterator<Item = &str> {
    let container = spec.and_then(TaskSpec::container);
    container.into_iter().flat_map(|c| &c.configs).map(|c| c.config_id.as_str())
}

/// Returns the target network of each attachment.
pub(super) fn targets(networks: &[NetworkAttachmentConfig]) -> impl Iterator<Item = &str> {
    networks.iter().map(|n| n.target.as_str())
}

/// Converts texts to index keys.
pub(super) fn keys<'a>(texts: impl Iterator<Item = &'a str>) -> Keys {
    texts.map(Key::exact).collect()
}

/// Returns whether the spec's references match a condition. `networks` are the network targets of
/// the service or task.
pub(super) fn matches<'a>(
    spec: Option<&TaskSpec>,
    mut networks: impl Iterator<Item = &'a str>,
    by: &By,
) -> bool {
    match by {
        By::Runtime(wanted) => runtime(spec).is_some_and(|found| found == *wanted),
        By::ReferencedNetwork(id) => networks.any(|n| n == id.as_str()),
        By::ReferencedSecret(id) => secrets(spec).any(|s| s == id.as_str()),
        By::ReferencedConfig(id) => configs(spec).any(|c| c == id.as_str()),
        _ => false,
    }
}
