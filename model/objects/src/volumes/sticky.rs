//! Which services are sticky: each of their slots stays on the node that has its data.

use skep_proto::{
    local_data::spec_needs_local_data,
    swarmkit::{Cluster, Service, ServiceSpec, service_spec::Mode},
};
use skep_store::Tables;

use crate::{
    cluster::{self, STICKY_DEFAULT_LABEL},
    labels::{self, STICKY_BY_DEFAULT},
    quote::bare,
    settings::ServiceSettings,
    task::task_source::TaskSource,
    volumes::{host_paths, mounts, of_slot, other_data},
};

/// Whether the labels make the service sticky; `None` if they leave it to the cluster's default.
/// Backups imply `skep.sticky`: after a move they would save an empty volume.
pub fn label(spec: &ServiceSpec) -> Option<bool> {
    let settings = ServiceSettings::of(spec);
    settings.sticky.get().or_else(|| settings.backup_mode().map(|_| true))
}

/// Returns whether the service is sticky, which means that each of its slots stays on its node.
/// `is_sticky_in` has the criteria.
pub fn is_sticky(tables: &Tables, service: &Service) -> bool {
    let cluster = || cluster::get(tables).map(|cluster| &**cluster);
    service.spec.as_ref().is_some_and(|spec| is_sticky_in(cluster, spec))
}

/// Whether a slot whose tasks are made from `source` is sticky. During a canary update either spec
/// makes it so, unless the new one turns that off.
pub fn is_sticky_slot(tables: &Tables, source: TaskSource<'_>) -> bool {
    let service = source.service();
    let cluster = || cluster::get(tables).map(|cluster| &**cluster);
    is_sticky(tables, service)
        || source.is_previous()
            && service.spec.as_ref().is_some_and(|spec| label(spec) != Some(false))
            && source.spec().is_some_and(|spec| is_sticky_in(cluster, spec))
}

/// Whether a service with this spec is sticky in this cluster. The tasks of global services have
/// their nodes anyway, and a one-off job uses a slot of its service.
pub fn is_sticky_in<'c>(cluster: impl FnOnce() -> Option<&'c Cluster>, spec: &ServiceSpec) -> bool {
    match (label(spec), &spec.mode) {
        (_, Some(Mode::ReplicatedJob(_))) if crate::service::one_off::purpose(spec).is_some() => {
            false
        }
        (Some(is_sticky), Some(Mode::Replicated(_) | Mode::ReplicatedJob(_))) => is_sticky,
        (_, Some(Mode::Replicated(_))) => {
            let of_cluster = || cluster::switch(cluster(), STICKY_DEFAULT_LABEL);
            spec_needs_local_data(spec)
                && of_cluster().unwrap_or(labels::text(spec, STICKY_BY_DEFAULT).is_some())
        }
        _ => false,
    }
}

/// Marks a service as sticky by default when it gets its first named volume or host path with data,
/// and carries that mark over. A service that had those without the mark stays as it is: its data
/// may be on any node.
pub fn mark(current: Option<&ServiceSpec>, next: &mut ServiceSpec) {
    if let Some(current) = current {
        labels::copy_if_absent(current, next, STICKY_BY_DEFAULT);
    }
    if !matches!(next.mode, Some(Mode::Replicated(_))) || label(next).is_some() {
        return;
    }

    let is_new = |has: fn(&ServiceSpec) -> bool| has(next) && !current.is_some_and(has);
    if is_new(writes_volume) || is_new(writes_host_path) {
        let labels = &mut next.annotations.get_or_insert_default().labels;
        labels.insert(STICKY_BY_DEFAULT.to_owned(), "true".to_owned());
    }
}

fn writes_volume(spec: &ServiceSpec) -> bool {
    of_slot(spec, 1).iter().any(|volume| !volume.is_read_only)
}

fn writes_host_path(spec: &ServiceSpec) -> bool {
    let written = mounts(spec.task.as_deref()).iter().filter(|mount| !mount.readonly);
    written.filter_map(host_paths::source).any(|path| !host_paths::is_of_system(path))
}

/// Returns a warning if an update drops `skep.sticky` and no pinned volume keeps the slots on their
/// nodes.
pub fn dropped_label(current: &ServiceSpec, new: &ServiceSpec) -> Option<String> {
    let mount = other_data(new.task.as_deref()).filter(|_| of_slot(new, 1).is_empty())?;
    let had_label = ServiceSettings::of(current).sticky.get() == Some(true);
    (had_label && label(new).is_none()).then(|| format!(
"this removes the label skep.sticky, so a task may start on another node, without the data in {}; set the label again", bare(&mount.source)))
}

/// Keeps a service sticky when it returns to a spec from before it was. A rollback must not move it
/// away from its data.
pub fn keep_label(current: &ServiceSpec, restored: &mut ServiceSpec) {
    if label(current) == Some(true) && label(restored) != Some(true) {
        let labels = &mut restored.annotations.get_or_insert_default().labels;
        labels.insert(labels::STICKY.to_owned(), "true".to_owned());
    }
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{ContainerSpec, Mount, TaskSpec, mount::Type, task_spec::Runtime};

    use super::*;

    fn with_volumes(count: usize) -> ServiceSpec {
        let mount =
            Mount { r#type: Type::Volume.into(), source: "data".into(), ..Default::default() };
        with_mounts(vec![mount; count])
    }

    fn with_mounts(mounts: Vec<Mount>) -> ServiceSpec {
        let container = ContainerSpec { mounts, ..Default::default() };
        let task = TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
        let mode = Some(Mode::Replicated(Default::default()));
        ServiceSpec { task: Some(task.into()), mode, ..Default::default() }
    }

    fn marked(current: Option<&ServiceSpec>, mut next: ServiceSpec) -> ServiceSpec {
        mark(current, &mut next);
        next
    }

    #[test]
    fn a_new_service_is_sticky_if_it_writes_to_a_host_path_outside_the_system() {
        for (path, readonly, is_sticky) in [
            ("/srv/db", false, true),
            ("/srv/db", true, false),
            ("/etc/localtime", false, false),
            ("/var/run/docker.sock", false, false),
        ] {
            let source = path.to_owned();
            let mount = Mount { r#type: Type::Bind.into(), source, readonly, ..Default::default() };
            let spec = marked(None, with_mounts(vec![mount]));
            assert_eq!(is_sticky_in(|| None, &spec), is_sticky, "{path}");
        }
    }

    #[test]
    fn a_service_becomes_sticky_with_its_first_volume_and_stays_so() {
        let created = marked(None, with_volumes(1));
        for (current, is_sticky) in [
            (None, true),
            (Some(&created), true),
            (Some(&with_volumes(0)), true),
            // This one is from an earlier release, or from a takeover.
            (Some(&with_volumes(1)), false),
        ] {
            assert_eq!(is_sticky_in(|| None, &marked(current, with_volumes(1))), is_sticky);
        }
    }
}
