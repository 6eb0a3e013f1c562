//! Which services are sticky: each of their slots stays on the node that has its data.

use skep_proto::{
    local_data::spec_needs_local_data,
    swarmkit::{Cluster, Service, ServiceSpec, service_spec::Mode},
};
use skep_store::Tables;

use crate::{
    cluster::{self, STICKY_DEFAULT_LABEL},
    labels,
    quote::bare,
    settings::ServiceSettings,
    task_source::TaskSource,
    volumes::{of_slot, other_data},
};

/// Whether the labels make the service sticky; `None` if they leave it to the cluster's default.
/// Backups imply `skep.sticky`: after a move they would save an empty volume.
pub fn label(spec: &ServiceSpec) -> Option<bool> {
    let settings = ServiceSettings::of(spec);
    settings.sticky.get().or_else(|| settings.backup_mode().map(|_| true))
}

/// Whether the service is sticky.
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
        (_, Some(Mode::ReplicatedJob(_))) if crate::one_off::purpose(spec).is_some() => false,
        (Some(is_sticky), Some(Mode::Replicated(_) | Mode::ReplicatedJob(_))) => is_sticky,
        (_, Some(Mode::Replicated(_))) => {
            spec_needs_local_data(spec) && cluster::is_on(cluster(), STICKY_DEFAULT_LABEL)
        }
        _ => false,
    }
}

/// The warning for an update that drops the label, where no pinned volume keeps the slots.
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
