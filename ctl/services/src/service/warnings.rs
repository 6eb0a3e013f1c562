//! Warnings about the spec of a service that is created or changed.

use skep_ctl_base::{connect::Connection, errors::one_line, objects::Stored as _};
use skep_ctl_operations::cluster::manager_support;
use skep_deployer::{losses, revision::older_image_warning};
use skep_objects::{
    backups::BackupPolicy,
    https::https_route::removed_protection,
    images::auto_update::has_data,
    labels,
    service::{update_phase::UpdatePhase, warnings::of_spec},
    settings::SETTINGS,
    volumes::{of_slot, sticky, writers::may_add_writer},
};
use skep_placement::data_warnings::{NO_REPOSITORY, not_the_cluster_volume};
use skep_proto::{
    skep::{ListImageUpdatesRequest, ListLocalVolumesRequest, ManagerSupport, PlanWritersRequest},
    swarmkit::{Service, ServiceSpec, service_spec::Mode},
};
use skep_records::image_updates::image_of;
use tonic::Code;

/// Warns about probable mistakes in the spec of the service, and about labels that the leader
/// ignores.
pub async fn print(connection: &Connection, service: &Service) {
    service
        .spec
        .iter()
        .flat_map(of_spec)
        .for_each(|warning| eprintln!("Warning: {}", one_line(&warning)));

    let is_sticky = |spec: &ServiceSpec| sticky::label(spec) == Some(true);
    let had_no_tasks = |spec: &ServiceSpec| matches!(spec.mode, Some(Mode::Replicated(mode)) if mode.replicas == 0);
    if service.spec.as_ref().is_some_and(is_sticky)
        && service.previous_spec.as_ref().is_some_and(|old| !is_sticky(old) && had_no_tasks(old))
    {
        let name = service.name();
        eprintln!(
            "Warning: Skep cannot tell which node has the data of {name}; name that node with 'skep service release --to NODE {name}.1'"
        );
    }

    print_cluster_volumes(connection, service).await;
    print_missing_repository(connection, service).await;

    let ignored: Vec<&str> = SETTINGS
        .iter()
        .filter(|setting| !setting.without_skep.is_empty())
        .map(|setting| setting.label)
        .filter(|label| labels::has(service, label))
        .collect();
    if !ignored.is_empty()
        && matches!(manager_support(connection).await, Ok(ManagerSupport::StockLeader))
    {
        eprintln!(
            "Warning: the leader is a stock manager, and ignores {}; finish the takeover",
            ignored.join(", ")
        );
    }
}

/// Warns if `spec` makes a new or existing service write to a volume beside another one. Call it
/// before the change. A stock leader gives no such warnings.
pub async fn print_second_writers(
    connection: &Connection,
    service: Option<&Service>,
    spec: &ServiceSpec,
) {
    if !may_add_writer(service.and_then(|service| service.spec.as_ref()), spec) {
        return;
    }
    let request = connection.request(PlanWritersRequest {
        service_id: service.map(|service| service.id.clone()).unwrap_or_default(),
        spec: Some(spec.clone()),
        services_of_file: Vec::new(),
    });
    let Ok(reply) = connection.workloads().plan_writers(request).await else { return };
    for warning in reply.into_inner().warnings {
        eprintln!("Warning: {}", one_line(&warning));
    }
}

/// Warns of local volumes that have the name of a cluster volume.
async fn print_cluster_volumes(connection: &Connection, service: &Service) {
    let mounted = service.spec.iter().flat_map(|spec| of_slot(spec, 1));
    let names = Vec::from_iter(mounted.map(|volume| volume.name));
    if names.is_empty() {
        return;
    }
    let request = connection.request(ListLocalVolumesRequest { names });
    let Ok(reply) = connection.volumes().list_local_volumes(request).await else { return };
    for volume in reply.into_inner().cluster_volumes {
        eprintln!("Warning: {}", not_the_cluster_volume(&volume.name));
    }
}

/// Warns of a label for backups in a swarm that has no repository.
async fn print_missing_repository(connection: &Connection, service: &Service) {
    if BackupPolicy::of(service).is_none() {
        return;
    }
    let reply =
        connection.repository().get_repository(connection.request(Default::default())).await;
    if reply.is_err_and(|status| status.code() == Code::NotFound) {
        eprintln!("Warning: {NO_REPOSITORY}");
    }
}

/// Warns that scaling tries a revision again that has failed. Call it before the change.
pub fn print_resumed_update(service: &Service) {
    if UpdatePhase::of(service) == UpdatePhase::Failed {
        let name = service.name();
        eprintln!(
            "Warning: scaling resumes the paused update of {name}, and tries its failed revision \
             again; to give that up, run 'skep service rollback {name}'"
        );
    }
}

/// Warns that a rollback undoes the last one. Call it before the change.
pub fn print_second_rollback(service: &Service) {
    if UpdatePhase::of(service).is_rollback() && service.previous_spec.is_some() {
        let name = service.name();
        eprintln!(
            "Warning: this returns {name} to the revision that the last rollback has left, which \
             may have failed; choose another with 'skep service history {name}' and 'rollback --to'"
        );
    }
}

/// Returns a warning if a rollback to `target` would run an older image on the service's data. A
/// rollback of a rollback returns to the newer image, so it gets none.
pub async fn of_older_image(
    connection: &Connection,
    service: &Service,
    target: &ServiceSpec,
) -> Option<String> {
    let (current, older) = (image_of(service.task_spec()), image_of(target.task.as_deref()));
    if !has_data(target) || current == older || UpdatePhase::of(service).is_rollback() {
        return None;
    }
    // Only the name of the backup is lost if the updates cannot be read.
    let reply = connection
        .maintenance()
        .list_image_updates(connection.request(ListImageUpdatesRequest {}))
        .await;
    let updates = reply.map(|reply| reply.into_inner().updates).unwrap_or_default();
    let update = updates.iter().rfind(|update| {
        update.services.iter().any(|updated| updated.id == service.id && updated.old_image == older)
    });
    let backups = update.map_or(&[][..], |update| &update.backups);
    Some(older_image_warning(service.name(), older, current, backups))
}

/// Warns of the host names and volumes that a rollback to `target` takes away.
pub fn print_losses(service: &Service, target: &ServiceSpec) {
    let Some(current) = &service.spec else { return };
    let sites = losses::of_sites([current], [target]);
    for warning in sites.into_iter().chain(losses::of_volumes(current, target)) {
        eprintln!("Warning: {}", one_line(&warning));
    }
}

/// Warns that a change opens a site. Call it before the change.
pub fn print_removed_protection(old: &ServiceSpec, new: &ServiceSpec) {
    if let Some(warning) = removed_protection(old, new) {
        eprintln!("Warning: {warning}");
    }
}

/// Prints the warnings that the previous spec did not have.
pub fn print_new(service: &Service) {
    let old = Vec::from_iter(service.previous_spec.iter().flat_map(of_spec));
    let new = service.spec.iter().flat_map(of_spec).filter(|warning| !old.contains(warning));
    new.for_each(|warning| eprintln!("Warning: {}", one_line(&warning)));
}
