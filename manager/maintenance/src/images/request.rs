//! `skep image update`.

use std::sync::Arc;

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
use skep_resources::image_updates::{Hold, available, image_of};
use skep_store::Tables;
use tonic::Status;

use super::check::tagged_image;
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
        let errors = self.check(&services).await?;
        let view = self.store.view();
        let (mut images, mut due) = (Vec::new(), Vec::new());
        for service in &services {
            let mut status = ImageStatus {
                service_id: service.id.clone(),
                service_name: names::service(service).to_owned(),
                stack: labels::stack(service).unwrap_or_default().to_owned(),
                image: image_of(service.task_spec()).to_owned(),
                ..Default::default()
            };
            if let Some(error) = errors.get(&service.id) {
                status.obstacle = error.to_string();
            } else if let Some(new) = available(&view, service).map_err(ControlError::from)? {
                let is_named = !request.service_ids.is_empty();
                match Hold::of(&view, service, &new) {
                    Some(hold) if !is_named || matches!(hold, Hold::MajorVersion(_)) => {
                        status.obstacle = hold.to_string();
                    }
                    _ => due.push(service.clone()),
                }
                status.new_digest = new.digest;
            } else {
                continue;
            }
            images.push(status);
        }
        images.sort_by(|first, second| first.service_name.cmp(&second.service_name));
        let template = ImageUpdate {
            author: author.name().to_owned(),
            start_before: self.now() + WAIT_SECONDS,
            ..Default::default()
        };
        let updates =
            if request.dry_run { Vec::new() } else { self.queue(&due, &template).await? };
        Ok(UpdateImagesResponse { images, updates, checked: services.len() as u32 })
    }

    /// The services that the request names, or all that its author may deploy.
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
        let named = |id: &String| {
            let service = wanted::<Service>(tables, id)?;
            tagged_image(service).map(|_| service.clone()).ok_or_else(|| {
                ControlError::Precondition(format!(
                    "service {} follows no tag of a registry: its image is built, was not looked \
                     up, or is written with its digest; deploy it again instead",
                    names::service(service)
                ))
            })
        };
        let mut ids = Vec::from_iter(&request.service_ids);
        ids.sort_unstable();
        ids.dedup();
        ids.into_iter().map(named).collect()
    }
}
