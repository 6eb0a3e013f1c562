//! The transactions that change the services of an update, and that record how it ends.

use skep_control::control::{errors::ControlError, service as services};
use skep_objects::labels::PRE_START_DONE;
use skep_orchestrator::revisions::with_author;
use skep_proto::{
    skep::{Deployment, DeploymentState, ImageUpdate, NewImage, image_update::Phase},
    swarmkit::{Service, ServiceSpec},
};
use skep_records::{
    deployment::key,
    get,
    image_updates::{digest_in, has_run, image_of},
    save,
};
use skep_store::{Tables, Tx};

use super::{check::forget_comparison, turn::is_involved};

/// The maximum number of tried digests to remember. A tag that alternates between more digests is
/// not worth following.
const TRIED_MAX: usize = 20;

/// Gives a service outside of a stack its new image.
pub fn replace_image(tx: &mut Tx, update: &ImageUpdate) -> Result<(), ControlError> {
    for updated in &update.services {
        let Some((service, spec)) = with_image(tx, &updated.id, &updated.old_image, &update.image)
        else {
            continue;
        };
        with_author(tx, &updated.id, &update.author, |tx| services::replace(tx, service, &spec))?;
    }
    Ok(())
}

/// Begins the rollback of a failed update, or stops it if the new image has run on data.
pub fn fail(tx: &mut Tx, update: &mut ImageUpdate) -> Result<(), ControlError> {
    fail_deployment(tx, update)?;
    // The new image may have migrated the data, and the old one could then destroy it.
    if has_run_on_data(tx, update) {
        update.set_phase(Phase::Stopped);
        return Ok(());
    }
    // The new image may also have run in a step of the stack, which is a service too.
    let has_run_anywhere = tx
        .all::<Service>()
        .any(|service| is_involved(update, service) && has_run(tx, service, &update.image));
    update.has_not_run = !has_run_anywhere;
    update.set_phase(Phase::RollingBack);
    for updated in &update.services {
        let Some((service, mut spec)) =
            with_image(tx, &updated.id, &update.image, &updated.old_image)
        else {
            continue;
        };
        let labels = &mut spec.annotations.get_or_insert_default().labels;
        labels.remove(PRE_START_DONE);
        labels.extend(updated.old_steps.clone().map(|steps| (PRE_START_DONE.to_owned(), steps)));
        services::revert(tx, service, &spec)?;
    }
    Ok(())
}

/// Whether a container of the new image has started in a service with data.
fn has_run_on_data(tables: &Tables, update: &ImageUpdate) -> bool {
    let with_data = update.services.iter().filter(|service| service.has_data);
    let mut services = with_data.filter_map(|service| tables.get_text::<Service>(&service.id));
    services.any(|service| has_run(tables, service, &update.image))
}

/// Marks the deployment of the update as failed, if it has completed before the failure. It must
/// not be the target of a later rollback.
fn fail_deployment(tx: &mut Tx, update: &ImageUpdate) -> Result<(), ControlError> {
    let stored = get::<Deployment>(tx, &key(&update.stack, update.deployment))?;
    let Some(mut deployment) =
        stored.filter(|deployment| deployment.state() == DeploymentState::Complete)
    else {
        return Ok(());
    };
    deployment.set_state(DeploymentState::Failed);
    deployment.has_worked = false;
    deployment.error.clone_from(&update.message);
    Ok(save(tx, &deployment)?)
}

/// Records an update that has ended, so that later windows know what to do with its digest.
pub fn record(tx: &mut Tx, update: &ImageUpdate) -> Result<(), ControlError> {
    let digest = digest_in(&update.image);
    for updated in &update.services {
        let Some(mut new) = get::<NewImage>(tx, &[&updated.id])? else { continue };
        let Some(service) = tx.get_text::<Service>(&updated.id) else { continue };
        match update.phase() {
            Phase::Done => note_success(&mut new, &update.image, digest_in(&updated.old_image)),
            // The image has failed, and no window applies it again.
            Phase::RolledBack | Phase::Stopped => {
                remember(&mut new.tried_digests, digest);
                remember(&mut new.failed_digests, digest);
            }
            Phase::Interrupted
                if image_of(service.task_spec()) == updated.old_image
                    && has_run(tx, service, &update.image) =>
            {
                // The user has rolled it back.
                remember(&mut new.tried_digests, digest);
            }
            // The image has not failed, so the next window tries it again.
            _ => {
                new.postponed_because.clone_from(&update.message);
                new.missed_updates = new.missed_updates.saturating_add(1);
                digest.clone_into(&mut new.missed_digest);
            }
        }
        save(tx, &new)?;
    }
    Ok(())
}

/// Records that the service has the new image. Its digest counts as tried, so that no window
/// applies it again if the user rolls it back.
fn note_success(record: &mut NewImage, image: &str, old_digest: &str) {
    let digest = digest_in(image);
    record.tried_digests.retain(|tried| tried != old_digest);
    remember(&mut record.tried_digests, digest);
    record.replaced_digests.retain(|replaced| replaced != digest);
    remember(&mut record.replaced_digests, old_digest);
    record.failed_digests.retain(|failed| failed != digest);
    record.missed_digest.clear();
    // A check during the update may have found an even newer digest.
    if record.digest == digest {
        forget_comparison(record);
        image.clone_into(&mut record.image);
    }
}

/// Puts a digest at the front of a list.
pub fn remember(digests: &mut Vec<String>, digest: &str) {
    digests.retain(|other| other != digest);
    digests.insert(0, digest.to_owned());
    digests.truncate(TRIED_MAX);
}

/// Returns the service and a copy of its spec with the image `to`, if its current image is `from`.
fn with_image(tables: &Tables, id: &str, from: &str, to: &str) -> Option<(Service, ServiceSpec)> {
    let service = tables.get_text::<Service>(id)?;
    if image_of(service.task_spec()) != from {
        return None;
    }
    let mut spec = service.spec.clone()?;
    to.clone_into(&mut spec.container_mut()?.image);
    Some((Service::clone(service), spec))
}
