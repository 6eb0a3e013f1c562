//! Decides for each mount whether and how backups can save its data.
//!
//! A node reads only two things: the folder of a `local` volume without options, and a host path.

use std::fmt;

use skep_proto::{
    local_data::is_shared_type,
    swarmkit::{Mount, TaskSpec, mount::Type},
};

use crate::{
    backups::data_names,
    quote::bare,
    volumes::{self, host_paths, is_per_task, mounts},
};

/// How the files of a mount are saved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Storage<'s> {
    /// As a volume.
    Volume,
    /// As this host path. The mount is a bind mount, or a volume that binds the path.
    HostPath(&'s str),
    /// They cannot be saved.
    Unsupported(Obstacle),
}

/// Why the files of a mount cannot be saved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// Each task gets a new volume.
    Anonymous,
    /// A CSI plugin has the data.
    ClusterVolume,
    /// Another driver than `local` has the data.
    Driver,
    /// The volume mounts a network file system.
    NetworkShare,
    /// The volume has other options, such as a device.
    DriverOptions,
    /// Only the node knows the name or the path.
    Template,
    /// A restore must not replace the path.
    SystemPath,
    /// The path is relative, or has `..`.
    IndirectPath,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Obstacle::Anonymous => "an anonymous volume",
            Obstacle::ClusterVolume => "a cluster volume",
            Obstacle::Driver => "a plugin's volume",
            Obstacle::NetworkShare => "a network share",
            Obstacle::DriverOptions => "a volume with driver options",
            Obstacle::Template => "a name with a template",
            Obstacle::SystemPath => "a system path",
            Obstacle::IndirectPath => "a path that is relative or has '..'",
        })
    }
}

/// A mount to which a task writes lasting data.
#[derive(Clone, Debug)]
pub struct WrittenData<'s> {
    /// See [`data_names`]. An anonymous volume is named after its path in the container.
    pub name: String,
    /// How its files are saved.
    pub storage: Storage<'s>,
    /// The name of the local volume, if the mount has one. A dump can be filed under it.
    pub volume: Option<String>,
    mount: &'s Mount,
}

impl<'s> WrittenData<'s> {
    /// Classifies a mount of a task in this slot. Returns `None` if the task cannot write to it, or
    /// if its content does not last.
    pub fn of(mount: &'s Mount, service: &str, slot: u64) -> Option<WrittenData<'s>> {
        if !volumes::is_writable(mount) {
            return None;
        }
        let volume = volumes::name(mount, service, slot);
        let path = host_paths::source(mount);
        let storage = match (path, mount.r#type()) {
            (Some(path), _) => storage_of_path(path)?,
            (None, Type::Volume) => storage_of_volume(mount, volume.is_some())?,
            (None, Type::Cluster) => Storage::Unsupported(Obstacle::ClusterVolume),
            (None, _) => return None,
        };
        let name = match path {
            Some(path) => data_names::of_path(service, path),
            None if is_per_task(mount) => data_names::of_path(service, &mount.target),
            None => volume.clone().unwrap_or_else(|| mount.source.clone()),
        };
        Some(WrittenData { name, storage, volume, mount })
    }

    /// Returns why its files cannot be saved, if that is so.
    pub fn obstacle(&self) -> Option<Obstacle> {
        match self.storage {
            Storage::Unsupported(obstacle) => Some(obstacle),
            Storage::Volume | Storage::HostPath(_) => None,
        }
    }

    /// Returns the name without the service, for a message about that service.
    pub fn short_name(&self) -> String {
        let rest = self.name.split_once(":/").map(|(_, path)| format!("/{path}"));
        bare(rest.as_deref().unwrap_or(&self.name))
    }

    /// Whether a backup can have its data, as files or in a dump.
    pub(super) fn can_have_backup(&self) -> bool {
        self.obstacle().is_none() || self.volume.is_some()
    }

    /// Returns the host path or the volume as the spec writes it, which is the same in all slots.
    pub(super) fn source(&self) -> &'s str {
        host_paths::source(self.mount).unwrap_or(&self.mount.source)
    }

    pub(super) fn target(&self) -> &'s str {
        self.mount.target.trim_end_matches('/')
    }
}

fn storage_of_path(path: &str) -> Option<Storage<'_>> {
    let obstacle = if host_paths::is_of_system(path) {
        host_paths::is_system_data(path).then_some(Obstacle::SystemPath)?
    } else if path.contains("{{") {
        Obstacle::Template
    } else if !data_names::is_plain_path(path.as_ref()) {
        Obstacle::IndirectPath
    } else {
        return Some(Storage::HostPath(path));
    };
    Some(Storage::Unsupported(obstacle))
}

fn storage_of_volume(mount: &Mount, has_name: bool) -> Option<Storage<'_>> {
    let driver = volumes::driver(mount);
    let obstacle = match volumes::driver_option(mount, "type") {
        _ if driver.is_some_and(|it| !matches!(&*it.name, "" | "local")) => Obstacle::Driver,
        Some("tmpfs" | "ramfs") => return None,
        Some(kind) if is_shared_type(kind) => Obstacle::NetworkShare,
        _ if is_per_task(mount) => Obstacle::Anonymous,
        _ if driver.is_some_and(|it| !it.options.is_empty()) => Obstacle::DriverOptions,
        _ if !has_name => Obstacle::Template,
        _ => return Some(Storage::Volume),
    };
    Some(Storage::Unsupported(obstacle))
}

/// Returns all lasting data that a task writes.
pub fn all_data<'s>(task: Option<&'s TaskSpec>, service: &str, slot: u64) -> Vec<WrittenData<'s>> {
    mounts(task).iter().filter_map(|mount| WrittenData::of(mount, service, slot)).collect()
}

/// Returns the data that a task writes and that a backup can have, as files or in a dump.
pub fn written_data<'s>(
    task: Option<&'s TaskSpec>,
    service: &str,
    slot: u64,
) -> Vec<WrittenData<'s>> {
    let mut data = all_data(task, service, slot);
    data.retain(WrittenData::can_have_backup);
    data
}
