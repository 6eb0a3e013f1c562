//! Data that a task keeps on its node, and that stays there when the task moves.

use crate::swarmkit::{Annotations, Mount, Service, ServiceSpec, TaskSpec, mount::Type};

/// Label of a service whose tasks may be rebalanced although they have local data. The only value
/// is [`DISPOSABLE`].
pub const LOCAL_DATA_LABEL: &str = "skep.local-data";
/// A new task does not need the data of the old one.
pub const DISPOSABLE: &str = "disposable";

/// File systems for which the `local` driver keeps no data on the node.
const SHARED_TYPES: [&str; 7] = ["nfs", "nfs4", "cifs", "smb3", "ceph", "glusterfs", "tmpfs"];

/// Describes the local volumes and writable bind mounts of a task, each in words such as `volume
/// data`.
pub fn local_data(spec: &TaskSpec) -> Vec<String> {
    let Some(container) = spec.container() else { return Vec::new() };
    container.mounts.iter().filter_map(described).collect()
}

/// Returns whether the service's tasks mount local data that its labels do not declare disposable.
pub fn needs_local_data(service: &Service) -> bool {
    service.spec.as_ref().is_some_and(spec_needs_local_data)
}

/// Whether the tasks of a service with this spec have local data that it needs.
pub fn spec_needs_local_data(spec: &ServiceSpec) -> bool {
    !is_disposable(spec.annotations.as_ref())
        && spec.task.as_ref().is_some_and(|task| !local_data(task).is_empty())
}

/// Whether the labels of a service say that a new task does not need the data of the old one.
pub fn is_disposable(service: Option<&Annotations>) -> bool {
    let label = service.and_then(|annotations| annotations.labels.get(LOCAL_DATA_LABEL));
    label.is_some_and(|value| value.trim() == DISPOSABLE)
}

/// Whether the mount is a local volume, or a writable bind mount.
pub fn is_local_data(mount: &Mount) -> bool {
    match mount.r#type() {
        Type::Volume => is_local(mount),
        Type::Bind => !mount.readonly && !mount.source.ends_with(".sock"),
        _ => false,
    }
}

fn described(mount: &Mount) -> Option<String> {
    let Mount { source, target, .. } = mount;
    is_local_data(mount).then(|| match mount.r#type() {
        Type::Volume if source.is_empty() => format!("the volume at {target}"),
        Type::Volume => format!("volume {source}"),
        _ => format!("bind mount {source}"),
    })
}

/// Returns whether a volume of the `local` driver with this `type` option keeps no data on the
/// node.
pub fn is_shared_type(kind: &str) -> bool {
    SHARED_TYPES.contains(&kind)
}

fn is_local(volume: &Mount) -> bool {
    let driver = volume.volume_options.as_ref().and_then(|options| options.driver_config.as_ref());
    driver.is_none_or(|driver| {
        let is_shared = driver.options.get("type").is_some_and(|kind| is_shared_type(kind));
        matches!(driver.name.as_str(), "" | "local") && !is_shared
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::swarmkit::{Driver, mount::VolumeOptions};

    #[test]
    fn only_data_on_the_node_counts() {
        let mount = |kind: Type, source: &str| Mount {
            r#type: kind.into(),
            source: source.into(),
            target: "/t".into(),
            ..Default::default()
        };
        let driven = |name: &str, kind: &str| {
            let driver =
                Driver { name: name.into(), options: [("type".into(), kind.into())].into() };
            let options = VolumeOptions { driver_config: Some(driver), ..Default::default() };
            Mount { volume_options: Some(options), ..mount(Type::Volume, "data") }
        };
        for (mount, expected) in [
            (mount(Type::Volume, "data"), Some("volume data")),
            (mount(Type::Volume, ""), Some("the volume at /t")),
            (driven("local", "none"), Some("volume data")),
            (driven("local", "nfs"), None),
            (driven("rexray", ""), None),
            (mount(Type::Bind, "/srv"), Some("bind mount /srv")),
            (Mount { readonly: true, ..mount(Type::Bind, "/srv") }, None),
            (mount(Type::Bind, "/var/run/docker.sock"), None),
            (mount(Type::Tmpfs, ""), None),
        ] {
            assert_eq!(described(&mount).as_deref(), expected, "{mount:?}");
        }
    }
}
