//! Asks registries for the digests of tags, with one request for each tag and login.

use std::{collections::BTreeMap, sync::Arc};

use futures::{StreamExt as _, stream};
use skep_control::control::errors::ControlError;
use skep_deployer::names::IMAGE_LABEL;
use skep_objects::{
    auto_update::{DataFormat, FormatRisk, has_data},
    labels,
    one_off::purpose_of_service,
    swarm_images::Name,
};
use skep_proto::{skep::NewImage, swarmkit::Service};
use skep_registry::RegistryError;
use skep_resources::{
    ReadError, ReadResult as _,
    image_updates::{available, image_of},
};
use skep_shapes::image::ImageReference;
use skep_store::{Tables, Tx};
use tonic::Status;
use tracing::debug;

use super::Query;
use crate::Maintenance;

/// The registries that are asked at a time. Each gets one request after the other.
const REGISTRIES_MAX: usize = 4;

/// The errors of a check, by the ID of the service.
pub type Errors = BTreeMap<String, Arc<RegistryError>>;

/// The services that have each tag.
type ByTag<'s> = BTreeMap<Query, Vec<&'s Service>>;

/// What a registry has said about the tag of a service.
struct Answer {
    digest: String,
    major_change: String,
}

/// The image of a service that has a tag of a registry, and whose digest the user has not written.
pub fn tagged_image(service: &Service) -> Option<ImageReference<'_>> {
    let text = image_of(service.task_spec());
    let written = labels::text(service.spec.as_ref()?, IMAGE_LABEL).unwrap_or_default();
    let is_own = Name::of(text).is_some() || purpose_of_service(service).is_some();
    let image = ImageReference::parse(text).filter(|_| !is_own && !written.contains('@'))?;
    (image.tag.is_some() && image.digest.is_some()).then_some(image)
}

impl Maintenance {
    /// Stores the new images of these services. One whose check fails keeps its record.
    pub(super) async fn check(&self, services: &[Arc<Service>]) -> Result<Errors, Status> {
        let view = self.store.view();
        let mut by_registry = BTreeMap::<&str, ByTag<'_>>::new();
        for service in services {
            let Some(image) = tagged_image(service) else { continue };
            let tag = format!("{}:{}", image.repository(), image.tag.unwrap_or_default());
            let by_tag = by_registry.entry(image.registry()).or_default();
            by_tag.entry(query(&view, service, tag)).or_default().push(service);
        }
        let asked = Vec::from_iter(by_registry.values().map(|by_tag| self.ask(&view, by_tag)));
        let answers = stream::iter(asked).buffered(REGISTRIES_MAX).concat().await;

        let (mut found, mut errors) = (Vec::new(), Errors::new());
        for (service, answer) in answers {
            match answer {
                Ok(answer) => found.push((service, answer)),
                Err(error) => _ = errors.insert(service.id.clone(), error),
            }
        }
        let written = self.store.batch(&found, store_answer).await;
        written.into_iter().try_for_each(|result| result.map_err(ControlError::from))?;
        Ok(errors)
    }

    /// Asks one registry. If it is down or limits requests, it gets no further ones.
    async fn ask<'s>(
        &self,
        tables: &Tables,
        by_tag: &ByTag<'s>,
    ) -> Vec<(&'s Service, Result<Answer, Arc<RegistryError>>)> {
        let (mut answers, mut outage) = (Vec::new(), None);
        for (query, services) in by_tag {
            let digest = match outage.clone() {
                Some(error) => Err(error),
                None => self.registries.get().digest(query).await.map_err(Arc::new),
            };
            if let Err(error) = &digest {
                debug!(image = query.image, %error, "cannot check for a new image");
                outage = (error.is_unreachable() || error.is_rate_limit()).then(|| error.clone());
            }
            for &service in services {
                let answer = match digest.clone() {
                    Ok(digest) => self.compare(tables, service, digest).await.map_err(Arc::new),
                    Err(error) => Err(error),
                };
                answers.push((service, answer));
            }
        }
        answers
    }

    /// Compares the versions of a database, once for each new digest.
    async fn compare(
        &self,
        tables: &Tables,
        service: &Service,
        digest: String,
    ) -> Result<Answer, RegistryError> {
        let answer = |major_change: String| Ok(Answer { digest: digest.clone(), major_change });
        let (Some(spec), Some(image)) = (&service.spec, tagged_image(service)) else {
            return answer(String::new());
        };
        if image.digest == Some(&digest) || !has_data(spec) {
            return answer(String::new());
        }
        if let Some(known) = available(tables, service).unreadable_as_absent()
            && known.digest == digest
        {
            return answer(known.major_change);
        }
        let registries = self.registries.get();
        let new = query(tables, service, image.with_digest(&digest));
        let Some(new) = registries.database_version(&new).await? else {
            return answer(String::new());
        };
        let old = query(tables, service, image_of(service.task_spec()).to_owned());
        let old = match registries.database_version(&old).await {
            Ok(version) => DataFormat::of(version),
            Err(error) if error.is_unreachable() || error.is_rate_limit() => return Err(error),
            // The registry has deleted the old image.
            Err(_) => DataFormat::Unknown,
        };
        answer(match old.risk_of(DataFormat::Database(new.clone())) {
            Some(FormatRisk::Changes { old, new }) => {
                format!("it is {new}, and the data is of {old}")
            }
            Some(FormatRisk::CannotTell) => {
                format!("it is {new}, and the data may be of another version")
            }
            None => String::new(),
        })
    }
}

fn query(tables: &Tables, service: &Service, image: String) -> Query {
    let container = service.task_spec().and_then(|task| task.container());
    let login = container.and_then(|container| container.pull_options.as_ref());
    Query {
        image,
        registry_auth: login.map(|login| login.registry_auth.clone()).unwrap_or_default(),
        local_registries: labels::stack(service)
            .and_then(|stack| skep_access::local_registries_of_stack(tables, stack)),
    }
}

/// Writes only what has changed, so a check that finds nothing new writes nothing.
fn store_answer(tx: &mut Tx, (service, answer): &(&Service, Answer)) -> Result<(), ControlError> {
    let image = image_of(service.task_spec());
    let old = match skep_resources::get::<NewImage>(tx, &[&service.id]) {
        Err(ReadError::Damaged(_)) => None,
        stored => stored?,
    };
    let mut new = NewImage { service_id: service.id.clone(), ..old.clone().unwrap_or_default() };
    if image.ends_with(&answer.digest) {
        if new.digest.is_empty() {
            return Ok(());
        }
        new.digest.clear();
    } else {
        if new.image != image || new.digest.is_empty() {
            new.found_at = tx.now().seconds;
            new.postponed_because.clear();
        }
        image.clone_into(&mut new.image);
        new.digest.clone_from(&answer.digest);
        new.major_change.clone_from(&answer.major_change);
    }
    if old.as_ref() != Some(&new) {
        skep_resources::repair(tx, &new)?.apply(tx)?;
    }
    Ok(())
}
