//! The revision that a service has while it is stopped.
//!
//! After a failed update, only its tasks still have the spec that works. They go when the service
//! is scaled to 0, and the next start would run the failed spec.

use skep_objects::{
    images::auto_update::has_data,
    service::update_phase::UpdatePhase,
    settings::ServiceSettings,
    task::{containers::tasks_of, is_wanted},
};
use skep_proto::{
    role_constraint::as_written,
    swarmkit::{Service, ServiceSpec, TaskSpec},
};
use skep_records::{
    image_updates::{has_run, image_of},
    proven_spec::{self, containers_digest},
};
use skep_store::Tables;

use super::set_replicas;

/// Returns the service's current spec, scaled to zero replicas.
pub fn current_spec(service: &Service) -> ServiceSpec {
    let mut spec = as_written(service.clone()).spec.unwrap_or_default();
    set_replicas(&mut spec, 0);
    spec
}

/// Returns the last spec that is known to work, scaled to zero replicas, or `None` if the service
/// should keep its current spec. The current spec is dropped if its update has failed, or has not
/// yet shown that it works.
pub fn last_good_spec(tables: &Tables, service: &Service) -> Option<ServiceSpec> {
    let phase = UpdatePhase::of(service);
    if phase == UpdatePhase::None
        || phase.has_ended()
        || !ServiceSettings::of_service(service).restores_last_good()
    {
        return None;
    }
    let spec = proven_spec::spec(tables, service)?;
    let is_good = |task: Option<&TaskSpec>| {
        task.map(containers_digest) == spec.task.as_deref().map(containers_digest)
    };
    if is_good(service.task_spec()) {
        return None;
    }
    // A stop must not be what brings an older image to data that a newer one has had.
    let new_image = image_of(service.task_spec());
    let runs_already =
        tasks_of(tables, service).any(|task| is_wanted(task) && is_good(task.spec.as_deref()));
    if has_data(&spec)
        && image_of(spec.task.as_deref()) != new_image
        && has_run(tables, service, new_image)
        && !runs_already
    {
        return None;
    }
    Some(current_spec(&Service { spec: Some(spec), ..service.clone() }))
}
