//! Asks registries for the digests of tags, with one request for each tag and login, and stores
//! what they say.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::{StreamExt as _, stream};
use skep_control::control::errors::ControlError;
use skep_objects::{images::swarm_images::platform_names, labels, names, node::machines};
use skep_proto::{
    skep::{FailedCheck, NewImage},
    swarmkit::Service,
};
use skep_records::{
    ReadError, ReadResult as _,
    image_updates::{digest_in, has_window, image_of, tagged_image},
};
use skep_registry::RegistryError;
use skep_store::{Tables, Tx};
use tonic::Status;
use tracing::{debug, info, warn};

use super::{
    Query,
    compare::{Comparison, Subject},
    lookups::{Lookup, Lookups, Tag},
    outcome::remember,
};
use crate::Maintenance;

/// The registries that are asked at a time. Each gets one request after the other.
const REGISTRIES_MAX: usize = 4;
/// The time of a check that finds nothing new is stored this often, so an idle swarm stays idle.
const CHECK_STORED_SECONDS: u64 = 6 * 3600;

/// The errors of a check, by the ID of the service.
pub type Errors = BTreeMap<String, Arc<RegistryError>>;

/// The services that have each tag.
type ByTag<'s> = BTreeMap<Query, Vec<&'s Service>>;

/// A registry's answer about the image tag of a service.
struct Answer {
    digest: String,
    is_login_stale: bool,
    /// `None` if the service has the digest, or its record has the comparison.
    comparison: Option<Comparison>,
}

impl Maintenance {
    /// Stores the new images of these services. One whose check fails keeps its last answer.
    pub(super) async fn check(&self, services: &[Arc<Service>]) -> Result<Errors, Status> {
        let view = self.store.view();
        let mut by_registry = BTreeMap::<&str, ByTag<'_>>::new();
        for service in services {
            let Some(image) = tagged_image(service) else { continue };
            let tag = format!("{}:{}", image.repository(), image.tag.unwrap_or_default());
            let by_tag = by_registry.entry(image.registry()).or_default();
            by_tag.entry(query(&view, service, tag)).or_default().push(service);
        }
        let platforms = platform_names(machines(&view));
        let asked: Vec<_> =
            by_registry.values().map(|by_tag| self.ask(&view, &platforms, by_tag)).collect();
        let answers = stream::iter(asked).buffered(REGISTRIES_MAX).concat().await;

        let written = self.store.batch(&answers, store_result).await;
        written.into_iter().try_for_each(|result| result.map_err(ControlError::from))?;
        let errors = answers
            .into_iter()
            .filter_map(|(service, answer)| Some((service.id.clone(), answer.err()?)));
        Ok(errors.collect())
    }

    /// Looks up the tags of one registry, and returns an answer for each service.
    async fn ask<'s>(
        &self,
        tables: &Tables,
        platforms: &BTreeSet<String>,
        by_tag: &ByTag<'s>,
    ) -> Vec<(&'s Service, Lookup<Answer>)> {
        let (mut answers, mut lookups) = (Vec::new(), Lookups::new(self.registries.get()));
        for (query, services) in by_tag {
            let tag = match lookups.tag(query).await {
                Ok(tag) => tag,
                Err(error) => {
                    debug!(image = query.image, %error, "cannot check for a new image");
                    answers.extend(services.iter().map(|&service| (service, Err(error.clone()))));
                    continue;
                }
            };

            let mut query = query.clone();
            if tag.is_login_stale {
                query.registry_auth.clear();
            }

            for &service in services {
                let Some(image) = tagged_image(service) else { continue };
                let record = skep_records::get::<NewImage>(tables, &[&service.id]);
                let record = &record.unreadable_as_absent().unwrap_or_default();
                let subject = Subject { service, image, record, query: &query, platforms };
                answers.push((service, answer(&subject, &mut lookups, &tag).await));
            }
        }
        answers
    }
}

/// Compares each new digest only once, because registries count that as a pull.
async fn answer(subject: &Subject<'_>, lookups: &mut Lookups<'_>, tag: &Tag) -> Lookup<Answer> {
    let Subject { service, image, record, .. } = subject;
    let is_known =
        record.image == image_of(service.task_spec()) && record.compared_digest == tag.digest;
    let comparison = if is_known || image.digest == Some(&tag.digest) {
        None
    } else {
        Some(subject.compare(lookups, tag).await?)
    };
    // A mirror that is behind must not make a known new image look withdrawn.
    let has_new_image = record.image == image_of(service.task_spec()) && !record.digest.is_empty();
    let is_current =
        image.digest == Some(&tag.digest) || comparison.as_ref().is_some_and(|it| it.is_same);
    if let Some(outage) = &tag.outage
        && has_new_image
        && is_current
    {
        return Err(outage.clone());
    }
    Ok(Answer { digest: tag.digest.clone(), is_login_stale: tag.is_login_stale, comparison })
}

fn login(service: &Service) -> &str {
    let container = service.task_spec().and_then(|task| task.container());
    let options = container.and_then(|container| container.pull_options.as_ref());
    options.map_or("", |options| &options.registry_auth)
}

fn query(tables: &Tables, service: &Service, image: String) -> Query {
    Query {
        image,
        registry_auth: login(service).to_owned(),
        local_registries: labels::stack(service)
            .and_then(|stack| skep_access::local_registries_of_stack(tables, stack)),
    }
}

/// Writes only what has changed.
fn store_result(
    tx: &mut Tx,
    (service, result): &(&Service, Lookup<Answer>),
) -> Result<(), ControlError> {
    let (old, is_damaged) = match skep_records::get::<NewImage>(tx, &[&service.id]) {
        Err(ReadError::Damaged(_)) => (None, true),
        stored => (stored?, false),
    };
    let old = NewImage { service_id: service.id.clone(), ..old.unwrap_or_default() };
    let (mut new, now) = (old.clone(), tx.now().seconds);
    match result {
        Ok(answer) => {
            note_answer(&mut new, service, answer, now);
            if answer.is_login_stale {
                remove_login(tx, service)?;
            }
        }
        Err(error) if has_window(service) => note_failure(&mut new, service, error, now),
        Err(_) => {}
    }
    if new != old || is_damaged {
        skep_records::repair(tx, &new)?.apply(tx)?;
    }
    Ok(())
}

fn note_answer(record: &mut NewImage, service: &Service, answer: &Answer, now: i64) {
    let image = image_of(service.task_spec());
    record.failed_check = None;
    if record.image != image && (has_window(service) || answer.comparison.is_some()) {
        forget_comparison(record);
        image.clone_into(&mut record.image);
        record.checked_at = 0;
    }
    if has_window(service) && record.checked_at.abs_diff(now) >= CHECK_STORED_SECONDS {
        record.checked_at = now;
    }

    // The service already has the digest that its tag points to.
    if digest_in(image) == answer.digest {
        forget_comparison(record);
        record.missed_digest.clear();
    }

    let Some(comparison) = &answer.comparison else { return };
    if comparison.is_same {
        forget_comparison(record);
    } else {
        if record.digest.is_empty() {
            record.found_at = now;
        }
        record.digest.clone_from(&answer.digest);
    }
    record.compared_digest.clone_from(&answer.digest);
    record.is_older = comparison.is_older;
    record.major_change.clone_from(&comparison.major_change);

    // A digest that repeats a held image inherits that image's history.
    if let Some(held) = &comparison.repeats {
        remember(&mut record.tried_digests, &answer.digest);
        if record.failed_digests.contains(held) {
            remember(&mut record.failed_digests, &answer.digest);
        }
    }
}

/// Leaves the record without a new image.
pub fn forget_comparison(record: &mut NewImage) {
    record.digest.clear();
    record.compared_digest.clear();
    record.postponed_because.clear();
    record.missed_updates = 0;
}

/// Keeps the first error of a series, unless a refusal follows it.
fn note_failure(record: &mut NewImage, service: &Service, error: &RegistryError, now: i64) {
    let is_refused = error.is_denied() || error.is_not_found();
    let since = match &record.failed_check {
        Some(failed) if failed.is_refused || !is_refused => return,
        Some(failed) => failed.since,
        None => now,
    };
    warn!(service = names::service(service), %error, "cannot check for a new image");
    record.failed_check = Some(FailedCheck { since, error: error.to_string(), is_refused });
}

/// Removes a refused login from the spec of a service with a public image. Engines would pull with
/// the login, and be refused too. Running tasks do not depend on it.
fn remove_login(tx: &mut Tx, checked: &Service) -> Result<(), ControlError> {
    let Some(stored) = tx.get_text::<Service>(&checked.id) else { return Ok(()) };
    // The service may have got another image or login since the check.
    if stored.task_spec() != checked.task_spec() {
        return Ok(());
    }
    let mut service = Service::clone(stored);
    if let Some(container) = service.spec.as_mut().and_then(|spec| spec.container_mut()) {
        container.pull_options = None;
    }
    info!(service = names::service(checked), "removing the refused login of a public image");
    tx.update(service)?;
    Ok(())
}
