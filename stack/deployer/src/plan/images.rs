//! A deployment that gives some services a new digest, and leaves the rest of the stack alone.

use std::collections::HashSet;

use skep_proto::{
    prost_types::Timestamp,
    skep::{Deployment, DeploymentPlan, ImageUpdate, StackService},
};
use skep_resources::{ReadResult as _, image_updates::image_of};

use super::{plan_services, queue};
use crate::{
    Refused, Swarm, Write,
    content::name,
    files,
    history::{History, IMAGE_ORIGIN, Record},
    references::container,
    steps::{self, Steps},
};

/// A planned deployment of new images.
pub struct NewImages {
    /// Its number.
    pub number: u64,
    /// They queue it.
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
    // What others have changed is stored without steps and files.
    let last = worked.find(|record| record.deployment.origin != queue::FOUND_ORIGIN);
    let files =
        last.and_then(|last| files::stored(tables, &last.deployment).unreadable_as_absent());
    let mut content = queue::live_content(tables, stack, last);
    let known = last.and_then(|last| last.content(tables)).map_or(&[][..], |last| &last.services);
    add_steps(&mut content.services, known);

    let is_updated = |service: &StackService| {
        let spec = service.spec.as_ref();
        let name = spec.and_then(steps::service_of).unwrap_or(name(spec));
        update.services.iter().any(|updated| updated.name == name)
    };
    let (mut changed, left): (Vec<_>, Vec<_>) = content.services.drain(..).partition(is_updated);
    set_images(&mut changed, update)?;
    steps::complete(swarm, &mut changed)?;
    let steps = Steps::new(tables, stack, false, Some(now));
    let credentials = plan_services(swarm, steps, &mut changed, &mut DeploymentPlan::default());
    let deployment = Deployment {
        stack: stack.clone(),
        origin: IMAGE_ORIGIN.to_owned(),
        created_at: Some(now),
        submitted_at: Some(now),
        left: (changed.len() as u32..).take(left.len()).collect(),
        credentials,
        author: update.author.clone(),
        ..Deployment::default()
    };
    content.services = [changed, left].concat();

    let options = queue::Options { cancels: false, changes_services: true };
    let new = Record::new(deployment, content);
    let mut writes = queue::queue(swarm, &mut history, new, options, now)?;
    let queued = &history.records[0].deployment;
    writes.extend(files::write(tables, queued, files));
    Ok(NewImages { number: queued.number, writes })
}

/// Adds the steps that the services have in `known`, and drops dependencies on what is gone.
fn add_steps(services: &mut Vec<StackService>, known: &[StackService]) {
    let names = |services: &[StackService]| -> HashSet<String> {
        services.iter().map(|service| name(service.spec.as_ref()).to_owned()).collect()
    };
    let live = names(services);
    let is_needed = |step: &&StackService| {
        step.spec.as_ref().and_then(steps::service_of).is_some_and(|name| live.contains(name))
    };
    services.extend(known.iter().filter(is_needed).cloned());
    let all = names(services);
    for service in services {
        service.after.retain(|dependency| all.contains(&dependency.service));
    }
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
