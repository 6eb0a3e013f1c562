//! The fields of a task that an old Docker Engine ignores without an error.

use skep_proto::swarmkit::{Annotations, Node, TaskSpec};

use crate::{labels::MIN_ENGINE, node::engine_version, volumes::mounts};

/// The first major engine version that mounts a subpath of a volume. An older engine mounts the
/// whole volume.
pub const SUBPATH_ENGINE: u32 = 26;
/// The first major engine version that applies a task's seccomp, AppArmor and `no-new-privileges`
/// settings.
pub const SECURITY_ENGINE: u32 = 25;
/// The first major engine version that applies the options of a task's tmpfs, such as `exec`.
pub const TMPFS_ENGINE: u32 = 27;

/// Returns the oldest major engine version on which a task may run, or 0 for any. `service` holds
/// the labels of the task's service.
pub fn min_engine(task: Option<&TaskSpec>, service: Option<&Annotations>) -> u32 {
    let mut options = mounts(task).iter().filter_map(|mount| mount.volume_options.as_ref());
    let for_mounts = options.any(|options| !options.subpath.is_empty()).then_some(SUBPATH_ENGINE);
    let label = service.and_then(|service| service.labels.get(MIN_ENGINE));
    for_mounts.max(label.and_then(|text| text.trim().parse().ok())).unwrap_or(0)
}

/// Whether the node's engine has at least this major version. One that names none may have it.
pub fn has_engine(node: &Node, version: u32) -> bool {
    version == 0 || engine_version(node).is_none_or(|(major, _)| major >= version)
}
