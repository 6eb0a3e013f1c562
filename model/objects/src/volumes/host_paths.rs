//! The sources of bind mounts that must exist on a node before it gets a task.

use std::path::Path;

use skep_proto::{
    local_data::is_local_data,
    swarmkit::{Mount, ServiceSpec, Task, TaskSpec, TaskState, mount::Type},
};

use crate::{
    labels::{self, COMPOSE},
    task::{holder::Fields, state},
    volumes::{driver_option, mounts},
};

/// Host paths that are assumed to exist on every node, so no node is asked whether it has them.
const ON_EVERY_NODE: [&str; 17] = [
    "/",
    "/dev",
    "/etc",
    "/etc/group",
    "/etc/hosts",
    "/etc/localtime",
    "/etc/passwd",
    "/etc/resolv.conf",
    "/proc",
    "/run",
    "/run/docker.sock",
    "/sys",
    "/sys/fs/cgroup",
    "/tmp",
    "/var/log",
    "/var/run",
    "/var/run/docker.sock",
];
/// Paths below these belong to the running system, and are not data of a service.
const SYSTEM_FOLDERS: [&str; 8] = [
    "/dev",
    "/etc/timezone",
    "/lib/modules",
    "/proc",
    "/run",
    "/sys",
    "/var/lib/docker",
    "/var/run",
];
/// An engine's words before a path that it lacks.
const ENGINE_LACKS: &str = "bind source path does not exist: ";

/// A path of the host that a task mounts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostPath {
    /// The path as it is written in the mount.
    pub path: String,
    /// Whether a missing one becomes a folder.
    pub may_create: bool,
    /// Whether the task keeps data there.
    pub is_written: bool,
}

/// Whether the service is from `skep up`.
pub fn is_compose(spec: &ServiceSpec) -> bool {
    labels::text(spec, COMPOSE).is_some_and(|text| labels::boolean(text) == Ok(true))
}

/// Returns the option that removes other services, for the command that deploys this spec.
pub fn removal_option(spec: &ServiceSpec) -> &'static str {
    if is_compose(spec) { "--remove-orphans" } else { "--prune" }
}

/// Returns the host paths that Skep looks for on the node of a task with the spec `task`. Outside a
/// Compose project, these are only the paths that may be created, and devices.
pub fn of_task(service: &ServiceSpec, task: Option<&TaskSpec>) -> Vec<HostPath> {
    let path = |mount: &Mount| {
        let may_create = mount.bind_options.is_some_and(|options| options.createmountpoint);
        let source = source(mount)?;
        let is_checked = (may_create || is_compose(service))
            && source.starts_with('/')
            && !source.contains("{{")
            && !is_on_every_node(source);
        let is_written = is_local_data(mount) && !mount.readonly;
        is_checked.then(|| HostPath { path: source.to_owned(), may_create, is_written })
    };
    let fields = Fields::of(task).unwrap_or_default();
    let devices = fields.device_paths().filter(|path| path.starts_with('/'));
    let devices = devices.map(|path| HostPath {
        path: path.to_owned(),
        may_create: false,
        is_written: false,
    });
    merged(mounts(task).iter().filter_map(path).chain(devices))
}

fn is_on_every_node(path: &str) -> bool {
    ON_EVERY_NODE.iter().any(|known| Path::new(known) == Path::new(path))
}

/// Whether a path belongs to the machine's system, or is a socket.
pub fn is_of_system(path: &str) -> bool {
    is_on_every_node(path)
        || path.ends_with(".sock")
        || SYSTEM_FOLDERS.iter().any(|folder| Path::new(path).starts_with(folder))
}

/// Whether a path of the system has files that outlast a reboot, and that a task may write.
pub fn is_system_data(path: &str) -> bool {
    ["/", "/etc", "/var/log"].iter().any(|folder| Path::new(folder) == Path::new(path))
        || Path::new(path).starts_with("/var/lib/docker") && !path.ends_with(".sock")
}

/// Returns the host path of a bind mount, or of a local volume that binds one.
pub fn source(mount: &Mount) -> Option<&str> {
    if mount.r#type() == Type::Bind {
        return Some(&mount.source);
    }
    let is_bind = is_local_data(mount) && binds_device(driver_option(mount, "o")?);
    driver_option(mount, "device").filter(|_| is_bind)
}

/// Whether the option `o` of the `local` driver makes a volume a bind mount of its `device`.
pub fn binds_device(options: &str) -> bool {
    options.split(',').any(|option| matches!(option.trim(), "bind" | "rbind"))
}

/// Returns the host paths of a service's next task.
pub fn of_spec(spec: &ServiceSpec) -> Vec<HostPath> {
    of_task(spec, spec.task.as_deref())
}

/// Sorts the paths and merges duplicates. A merged path may be created, or is written, if that
/// holds for any of its mounts.
pub fn merged(paths: impl IntoIterator<Item = HostPath>) -> Vec<HostPath> {
    let mut paths = Vec::from_iter(paths);
    paths.sort_by(|one, other| one.path.cmp(&other.path));
    paths.dedup_by(|next, kept| {
        let is_same = next.path == kept.path;
        kept.may_create |= is_same && next.may_create;
        kept.is_written |= is_same && next.is_written;
        is_same
    });
    paths
}

/// Whether the task has ended because its engine lacks a path.
pub fn lacked_path(task: &Task) -> bool {
    task.status.as_ref().is_some_and(|status| status.err.contains(ENGINE_LACKS))
}

/// Returns whether the task proves that its node has its host paths: it is running, has completed,
/// or has failed for another reason than a missing path.
pub fn had_paths(task: &Task) -> bool {
    use TaskState::{Complete, Failed, Running};
    matches!(TaskState::try_from(state(task)), Ok(Running | Complete | Failed))
        && !lacked_path(task)
}
