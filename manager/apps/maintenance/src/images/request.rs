//! `skep image update`.

use std::{collections::BTreeSet, sync::Arc};

use skep_access::Request as _;
use skep_control::{
    control::{errors::ControlError, wanted},
    origin::Author,
};
use skep_objects::{labels, names};
use skep_proto::{
    skep::{ImageStatus, ImageUpdate, UpdateImagesRequest, UpdateImagesResponse},
    swarmkit::Service,
};
use skep_records::image_updates::{Applications, Cause, available, image_of, tagged_image};
use skep_store::Tables;
use tonic::Status;

use super::{check::Errors, queue::with_others};
use crate::Maintenance;

/// How long a requested update waits for its turn.
const WAIT_SECONDS: i64 = 2 * 3600;

impl Maintenance {
    /// Checks the services of a request, and queues their updates unless it is a dry run.
    pub(crate) async fn update_on_request(
        &self,
        author: &Author,
        request: &UpdateImagesRequest,
    ) -> Result<UpdateImagesResponse, Status> {
        let services = self.requested(&self.store.view(), author, request)?;
        let services = with_others(&self.store.view(), &services);
        let errors = self.check(&services).await?;
        let images = statuses(&self.store.view(), &services, &errors, &request.service_ids)?;
        let free = images.iter().filter(|image| image.obstacle.is_empty());
        let free: BTreeSet<_> = free.map(|image| &image.service_id).collect();
        let due: Vec<_> = services.iter().filter(|it| free.contains(&it.id)).cloned().collect();
        let template = ImageUpdate {
            author: author.name().to_owned(),
            start_before: self.now() + WAIT_SECONDS,
            ..Default::default()
        };
        let updates =
            if request.dry_run { Vec::new() } else { self.queue(&due, &template).await? };
        Ok(UpdateImagesResponse { images, updates, checked: services.len() as u32 })
    }

    /// Returns the services that the request names, or else all that its author may deploy.
    fn requested(
        &self,
        tables: &Tables,
        author: &Author,
        request: &UpdateImagesRequest,
    ) -> Result<Vec<Arc<Service>>, ControlError> {
        let now = self.clock.now().into();
        let check = |request: &UpdateImagesRequest| {
            author.if_restricted(tables, now, |scope| request.check(scope))
        };
        check(request)?;

        if request.service_ids.is_empty() {
            let is_covered = |service: &&Arc<Service>| {
                let service_ids = vec![service.id.clone()];
                tagged_image(service).is_some()
                    && (request.stack.is_empty() || labels::stack(service) == Some(&request.stack))
                    && check(&UpdateImagesRequest { service_ids, ..Default::default() }).is_ok()
            };
            return Ok(tables.all::<Service>().filter(is_covered).cloned().collect());
        }

        let ids: BTreeSet<&String> = request.service_ids.iter().collect();
        let mut named = Vec::new();
        for id in ids {
            let service = wanted::<Service>(tables, id)?;
            if tagged_image(service).is_none() {
                return Err(ControlError::Precondition(format!(
                    "service {} follows no tag of a registry: its image is built, was not looked \
                     up, or is written with its digest; deploy it again instead",
                    names::service(service)
                )));
            }
            named.push(service.clone());
        }
        Ok(named)
    }
}

/// Returns the status of each service that has a new image or whose check has failed, sorted by
/// name.
fn statuses(
    tables: &Tables,
    services: &[Arc<Service>],
    errors: &Errors,
    named_ids: &[String],
) -> Result<Vec<ImageStatus>, ControlError> {
    let (applications, mut images) = (Applications::new(tables), Vec::new());
    for service in services {
        let mut status = ImageStatus {
            service_id: service.id.clone(),
            service_name: names::service(service).to_owned(),
            stack: labels::stack(service).unwrap_or_default().to_owned(),
            image: image_of(service.task_spec()).to_owned(),
            ..Default::default()
        };
        if let Some(error) = errors.get(&service.id) {
            images.push(ImageStatus { obstacle: error.to_string(), ..status });
            continue;
        }

        let Some(new) = available(tables, service)? else { continue };
        let mut others = applications.others(service).into_iter();
        if let Some(other) = others.find(|other| errors.contains_key(&other.id)) {
            let name = names::service(other);
            status.obstacle = format!("{name} has the same image, and its check has failed");
        } else if let Some(hold) = applications.hold(service, &new, Cause::Request(named_ids)) {
            status.obstacle = hold.to_string();
        }
        images.push(ImageStatus { new_digest: new.digest, ..status });
    }

    images.sort_by(|first, second| first.service_name.cmp(&second.service_name));
    Ok(images)
}
