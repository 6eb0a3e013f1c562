//! `rm --dry-run` for secrets, configs and networks.

use skep_objects::{https::https_route::password_secret, volumes::cluster_volumes};
use skep_proto::swarmkit::{ListVolumesRequest, Secret, Service, Volume};

use super::all_done;
use crate::{
    errors::{Failure, one_line},
    objects::{Selection, Stored},
    resolve::resolve,
    session::Session,
};

pub(super) async fn print<S: Stored>(
    names: &[String],
    mut session: Session,
) -> Result<(), Failure> {
    let services = Service::list(&session.connection, Selection::default()).await;
    let (services, mut failures) = (services.map_err(Failure::call("list services"))?, Vec::new());
    // Only administrators see cluster volumes.
    let request = session.connection.request(ListVolumesRequest::default());
    let volumes = session.connection.control().list_volumes(request).await;
    let volumes = volumes.map(|reply| reply.into_inner().volumes).unwrap_or_default();
    for name in names {
        let what = format!("{} {}", S::NOUN, one_line(name));
        let object = resolve::<S>(&session.connection, name).await;
        let user = |object: S| {
            let secret_name = (S::NOUN == Secret::NOUN).then(|| object.name());
            first_user(&services, &volumes, object.id())
                .or_else(|| route_of(&services, secret_name?))
        };
        match object.map(user) {
            Ok(None) => session.output.line(format!("Would remove {what}"))?,
            Ok(Some(user)) => {
                failures.push(Failure::Invalid(format!("cannot remove {what}: {user} uses it")))
            }
            Err(failure) => failures.push(failure),
        }
    }
    all_done(failures)
}

fn first_user(services: &[Service], volumes: &[Volume], id: &str) -> Option<String> {
    if let Some(service) = services.iter().find(|service| uses(service, id)) {
        return Some(format!("service {}", service.name()));
    }
    let has_secret = |volume: &&Volume| {
        volume.spec.iter().flat_map(|spec| &spec.secrets).any(|reference| reference.secret == id)
    };
    Some(format!("volume {}", cluster_volumes::name(volumes.iter().find(has_secret)?)))
}

/// Names the first service whose route takes its user passwords from this secret.
fn route_of(services: &[Service], secret_name: &str) -> Option<String> {
    let has_it =
        |service: &&Service| service.spec.as_ref().and_then(password_secret) == Some(secret_name);
    Some(format!("service {}", services.iter().find(has_it)?.name()))
}

fn uses(service: &Service, id: &str) -> bool {
    let task = service.task_spec();
    let mounts_it = task.and_then(|task| task.container()).is_some_and(|container| {
        container.secrets.iter().any(|secret| secret.secret_id == id)
            || container.configs.iter().any(|config| config.config_id == id)
    });
    let mut addresses = service.endpoint.iter().flat_map(|endpoint| &endpoint.virtual_ips);
    mounts_it
        || addresses.any(|address| address.network_id == id)
        || skep_objects::service::networks(service).iter().any(|attachment| attachment.target == id)
}
