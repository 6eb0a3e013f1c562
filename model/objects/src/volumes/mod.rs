//! The named local volumes that tasks mount.

pub mod cluster_volumes;
pub mod data_group;
pub mod host_paths;
pub mod sticky;
pub mod volume_groups;
pub mod writers;

use skep_proto::{
    local_data::is_local_data,
    swarmkit::{Driver, Mount, ServiceSpec, Task, TaskSpec, mount::Type, service_spec::Mode},
};

use crate::backups::data_names;

/// Label of a task that must stop and release its volumes. The value says for what.
pub const STOP_LABEL: &str = "skep.stopped-for";

/// A local volume with a name that the managers know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mounted {
    /// The name, with its templates filled in.
    pub name: String,
    /// Whether the task can only read it.
    pub is_read_only: bool,
}

/// A host path that a task mounts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bind<'t> {
    /// The path as it is written in the mount.
    pub path: &'t str,
    /// Whether the task can keep data there.
    pub is_written: bool,
}

/// Returns the local volumes that a task mounts.
pub fn of_task(task: &Task) -> Vec<Mounted> {
    mounted(task.spec.as_deref(), service_name(task), task.slot)
}

/// Returns the local volumes that a task in this slot mounts.
pub fn of_slot(spec: &ServiceSpec, slot: u64) -> Vec<Mounted> {
    mounted(spec.task.as_deref(), spec_name(spec), slot)
}

/// Whether the task mounts one of these volumes or host paths.
pub fn mounts_any(task: &Task, names: &[String]) -> bool {
    of_task(task).iter().any(|volume| names.contains(&volume.name))
        || names.iter().any(|name| mounts_path(task, name))
}

/// Whether the name is that of a host path, and the task mounts it or a part of it.
pub fn mounts_path(task: &Task, name: &str) -> bool {
    binds(task).any(|bind| data_names::contains(name, bind.path))
}

/// Returns the bind mounts of a task, and its volumes that bind a host path.
pub fn binds(task: &Task) -> impl Iterator<Item = Bind<'_>> {
    mounts(task.spec.as_deref()).iter().filter_map(|mount| {
        let is_written = is_local_data(mount) && is_writable(mount);
        Some(Bind { path: host_paths::source(mount)?, is_written })
    })
}

/// Whether the task creates this volume with options, such as a device that has the data.
pub fn has_driver_options(task: &Task, volume: &str) -> bool {
    mounts(task.spec.as_deref()).iter().any(|mount| {
        driver(mount).is_some_and(|driver| !driver.options.is_empty())
            && name(mount, service_name(task), task.slot).is_some_and(|name| name == volume)
    })
}

/// Returns the driver with which an engine creates the volume, if the mount names one.
pub fn driver(mount: &Mount) -> Option<&Driver> {
    mount.volume_options.as_ref()?.driver_config.as_ref()
}

/// Returns an option of the volume's driver.
pub fn driver_option<'m>(mount: &'m Mount, key: &str) -> Option<&'m str> {
    driver(mount)?.options.get(key).map(String::as_str)
}

/// Whether neither the mount nor the options of its volume make it read-only.
pub fn is_writable(mount: &Mount) -> bool {
    let mut options = driver_option(mount, "o").unwrap_or_default().split(',').map(str::trim);
    !mount.readonly && options.rfind(|option| matches!(*option, "ro" | "rw")) != Some("ro")
}

/// Returns the slots of a service at its present size. A service that is scaled to 0 still has its
/// first slot.
pub fn slots(spec: &ServiceSpec) -> std::ops::RangeInclusive<u64> {
    match spec.mode {
        Some(Mode::Replicated(mode)) => 1..=mode.replicas.max(1),
        Some(Mode::ReplicatedJob(mode)) => 0..=mode.total_completions.saturating_sub(1),
        _ => 0..=0,
    }
}

/// Returns the name of a task's service.
pub fn service_name(task: &Task) -> &str {
    task.service_annotations.as_ref().map_or("", |annotations| &annotations.name)
}

/// Returns the service name in a spec.
pub fn spec_name(spec: &ServiceSpec) -> &str {
    spec.annotations.as_ref().map_or("", |annotations| &annotations.name)
}

/// Whether the task has [`STOP_LABEL`].
pub fn must_stop(task: &Task) -> bool {
    task.annotations.as_ref().is_some_and(|annotations| annotations.labels.contains_key(STOP_LABEL))
}

/// All mounts of a spec.
pub fn mounts(spec: Option<&TaskSpec>) -> &[Mount] {
    spec.and_then(TaskSpec::container).map_or(&[], |container| &container.mounts)
}

/// Returns whether each task gets a new, empty volume for this mount: the volume is anonymous, or
/// its name is a template with the task's ID or name.
pub fn is_per_task(mount: &Mount) -> bool {
    mount.r#type() == Type::Volume
        && (mount.source.is_empty()
            || [".Task.ID", ".Task.Name"].iter().any(|field| mount.source.contains(field)))
}

/// Finds the first mount with local data that only a sticky slot can keep: a writable bind mount,
/// or a volume whose name depends on the node.
pub fn other_data(spec: Option<&TaskSpec>) -> Option<&Mount> {
    mounts(spec).iter().find(|mount| {
        is_local_data(mount) && !is_per_task(mount) && name(mount, "service", 1).is_none()
    })
}

/// Whether an engine accepts this as the name of a local volume.
pub fn is_valid_name(name: &str) -> bool {
    name.len() <= 255
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c))
}

fn mounted(spec: Option<&TaskSpec>, service: &str, slot: u64) -> Vec<Mounted> {
    let volume = |mount: &Mount| {
        Some(Mounted { name: name(mount, service, slot)?, is_read_only: mount.readonly })
    };
    mounts(spec).iter().filter_map(volume).collect()
}

/// Returns the name of a mounted local volume with its templates expanded, if the managers can know
/// it.
pub fn name(mount: &Mount, service: &str, slot: u64) -> Option<String> {
    if mount.r#type() != Type::Volume || !is_local_data(mount) {
        return None;
    }
    let mut parts = mount.source.split("{{");
    let mut name = parts.next()?.to_owned();
    for part in parts {
        let (field, text) = part.split_once("}}")?;
        match field.trim_matches([' ', '-']) {
            // For slot 0, engines fill in the ID of the node.
            ".Task.Slot" if slot > 0 => name += &slot.to_string(),
            ".Service.Name" => name += service,
            _ => return None,
        }
        name += text;
    }
    Some(name).filter(|name| is_valid_name(name))
}
