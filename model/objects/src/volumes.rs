//! The named local volumes that tasks mount.

use skep_proto::{
    local_data::is_local_data,
    swarmkit::{Mount, ServiceSpec, Task, TaskSpec, mount::Type, service_spec::Mode},
};

use crate::data_names;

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
    binds(task).any(|mount| data_names::contains(name, &mount.source))
}

/// Returns the bind mounts of a task.
pub fn binds(task: &Task) -> impl Iterator<Item = &Mount> {
    mounts(task.spec.as_deref()).iter().filter(|mount| mount.r#type() == Type::Bind)
}

/// Whether the task creates this volume with options, such as a device that has the data.
pub fn has_driver_options(task: &Task, volume: &str) -> bool {
    mounts(task.spec.as_deref()).iter().any(|mount| {
        let driver = mount.volume_options.as_ref().and_then(|all| all.driver_config.as_ref());
        driver.is_some_and(|driver| !driver.options.is_empty())
            && name(mount, service_name(task), task.slot).is_some_and(|name| name == volume)
    })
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
