//! Which services are sticky: each of their slots stays on the node that has its data.

use skep_proto::{
    local_data::spec_needs_local_data,
    role_constraint::{Form, required_role},
    swarmkit::{Cluster, Service, ServiceSpec, service_spec::Mode},
};
use skep_store::Tables;

use crate::{
    cluster::{self, STICKY_DEFAULT_LABEL},
    labels,
    node::machines,
    settings::ServiceSettings,
    task_source::TaskSource,
};

/// The value of `skep.sticky`; `None` if it is absent or invalid.
pub fn label(spec: &ServiceSpec) -> Option<bool> {
    ServiceSettings::of(spec).sticky.get()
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
/// their nodes anyway.
pub fn is_sticky_in<'c>(cluster: impl FnOnce() -> Option<&'c Cluster>, spec: &ServiceSpec) -> bool {
    match (label(spec), &spec.mode) {
        (Some(is_sticky), Some(Mode::Replicated(_) | Mode::ReplicatedJob(_))) => is_sticky,
        (_, Some(Mode::Replicated(_))) => {
            spec_needs_local_data(spec) && cluster::is_on(cluster(), STICKY_DEFAULT_LABEL)
        }
        _ => false,
    }
}

/// Whether a task with this spec may start on another node than its data, and no label allows that.
pub fn may_lose_data(tables: &Tables, spec: &ServiceSpec) -> bool {
    let placement = spec.task.as_ref().and_then(|task| task.placement.as_ref());
    let mut constraints = placement.iter().flat_map(|placement| &placement.constraints);
    // A constraint on the role alone leaves several nodes.
    let is_of_role =
        |text: &String| required_role(text).is_some() || Form::Role.translate(text).is_some();
    matches!(spec.mode, Some(Mode::Replicated(_)))
        && spec_needs_local_data(spec)
        && !ServiceSettings::of(spec).sticky.is_set()
        && !cluster::is_on(cluster::get(tables).map(|cluster| &**cluster), STICKY_DEFAULT_LABEL)
        && constraints.all(is_of_role)
        && machines(tables).nth(1).is_some()
}

/// Keeps a service sticky when it returns to a spec from before it was. A rollback must not move it
/// away from its data.
pub fn keep_label(current: &ServiceSpec, restored: &mut ServiceSpec) {
    if label(current) == Some(true) && label(restored) != Some(true) {
        let labels = &mut restored.annotations.get_or_insert_default().labels;
        labels.insert(labels::STICKY.to_owned(), "true".to_owned());
    }
}
