//! A deployment that gives some services a new digest, and leaves the rest of the stack alone.

use skep_proto::{
    prost_types::Timestamp,
    skep::{Deployment, DeploymentPlan, ImageUpdate, StackService},
};
use skep_records::{ReadResult as _, image_updates::image_of};

use super::{plan_services, queue};
use crate::{
    Refused, Swarm, Write,
    content::name,
    files,
    history::{History, IMAGE_ORIGIN, Record},
    references::container,
    revision::{Revisions, shows_that_it_works},
    steps::{self, Steps},
};

/// A planned deployment of new images.
pub struct NewImages {
    /// The number of the new deployment.
    pub number: u64,
    /// The writes that queue the deployment.
    pub writes: Vec<Write>,
}

/// Plans the deployment of an update. The steps of its services run, as with any new image. It can
/// be planned again while it runs, and then has the same number.
pub fn plan_images(
    swarm: Swarm<'_>,
    update: &ImageUpdate,
    now: Timestamp,
) -> Result<NewImages, Refused> {
    let (tables, stack) = (swarm.tables, &update.stack);
    let mut history = History::read(tables, stack)?;
    let mut active = history.records.iter().filter(|record| record.is_active());
    if active.any(|record| record.deployment.origin != IMAGE_ORIGIN) {
        return Err(Refused(format!("stack {stack} is being deployed")));
    }
    let mut worked = history.records.iter().filter(|record| record.deployment.has_worked);
    // Skip the records of changes made outside deployments, because they have no files.
    let last = worked.find(|record| record.deployment.origin != queue::FOUND_ORIGIN);
    let files =
        last.and_then(|last| files::stored(tables, &last.deployment).unreadable_as_absent());
    let mut content = queue::live_content(tables, stack, &history, last);
    let revisions = Revisions::new(tables, stack, &history);
    content.services.retain(|revision| is_applied(swarm, update, revision));
    let steps: Vec<_> = content.services.iter().flat_map(|it| revisions.steps_of(it)).collect();
    content.services.extend(steps);
    set_images(&mut content.services, update)?;
    steps::complete(swarm, &mut content.services)?;

    let mut deployment = Deployment {
        stack: stack.clone(),
        origin: IMAGE_ORIGIN.to_owned(),
        created_at: Some(now),
        submitted_at: Some(now),
        author: update.author.clone(),
        ..Deployment::default()
    };
    revisions.resolve(swarm, &mut deployment, &mut content.services)?;
    let steps = Steps::new(tables, stack, false, Some(now));
    deployment.credentials =
        plan_services(swarm, steps, &mut content.services, &mut DeploymentPlan::default())?;
    revisions.carry_over(swarm, &mut deployment, &mut content);

    let options =
        queue::Options { cancels: false, changes_services: true, has_replaced_volume: false };
    let new = Record::new(deployment, content);
    let mut writes = queue::queue(swarm, &mut history, new, options, now)?;
    let queued = &history.records[0].deployment;
    writes.extend(files::write(tables, queued, files));
    Ok(NewImages { number: queued.number, writes })
}

/// Returns whether an image update deploys this service: it gets the new image, or it works now and
/// is set to restart with a dependency that gets the image.
fn is_applied(swarm: Swarm<'_>, update: &ImageUpdate, revision: &StackService) -> bool {
    let is_updated = |service: &str| update.services.iter().any(|updated| updated.name == service);
    let service = name(revision.spec.as_ref());
    if is_updated(service) {
        return true;
    }
    // A failed revision would get another attempt, and fail the update.
    revision.after.iter().any(|after| after.restart && is_updated(&after.service))
        && swarm.service(service).is_some_and(|live| shows_that_it_works(swarm, live))
}

fn set_images(services: &mut [StackService], update: &ImageUpdate) -> Result<(), Refused> {
    for updated in &update.services {
        let mut specs = services.iter_mut().filter_map(|service| service.spec.as_mut());
        let task = specs
            .find(|spec| name(Some(spec)) == updated.name)
            .and_then(|spec| spec.task.as_deref_mut())
            .filter(|task| [&*updated.old_image, &update.image].contains(&image_of(Some(task))));
        let changed = || Refused(format!("somebody has changed service {}", updated.name));
        task.and_then(container).ok_or_else(changed)?.image.clone_from(&update.image);
    }
    Ok(())
}
