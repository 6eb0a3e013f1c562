//! Which image a revision has, and whether that is older than the data of its service.

use skep_docker_json::image::ImageReference;
use skep_objects::{
    images::{auto_update::has_data, swarm_images::has_registry},
    labels,
    service::update_phase::UpdatePhase,
    task::{containers::tasks_of, state},
};
use skep_proto::{
    skep::{Deployment, DeploymentState, SavedVolume, StackService},
    swarmkit::{Service, ServiceSpec, TaskState},
};
use skep_records::image_updates::{
    backups_before, has_run, image_of, may_have_migrated, restores, shown, updates,
};
use skep_store::Tables;

use super::Revisions;
use crate::{
    Refused, Swarm,
    content::name,
    history::{History, IMAGE_ORIGIN},
    names::IMAGE_LABEL,
    plan::queue::FOUND_ORIGIN,
    steps::{self, is_step},
    swarm::{lasting_services, name_of, of_stack},
};

fn image(spec: Option<&ServiceSpec>) -> &str {
    image_of(spec.and_then(|spec| spec.task.as_deref()))
}

pub(super) fn set(spec: &mut ServiceSpec, image: &str) {
    if let Some(container) = spec.container_mut() {
        image.clone_into(&mut container.image);
    }
}

/// Returns the image that a user deployed for a revision, before any automatic image update.
pub(super) fn deployed(revision: &StackService) -> &str {
    match revision.deployed_image.as_str() {
        "" => image(revision.spec.as_ref()),
        before_updates => before_updates,
    }
}

/// Says that an undo to the deployment `target` keeps the image of an automatic update, if it does.
pub(super) fn kept_update(
    current: &StackService,
    earlier: &StackService,
    target: u64,
) -> Option<String> {
    let (service, kept) = (name(current.spec.as_ref()), image(current.spec.as_ref()));
    (kept != image(earlier.spec.as_ref())).then(|| {
        format!(
            "service {service} keeps the image {} of an update; --to {target} takes that back too",
            shown(kept)
        )
    })
}

/// Returns whether `new` is pinned to a digest, and has the same repository and tag as `old`.
fn is_of_same_tag(old: &str, new: &str) -> bool {
    let (Some(old), Some(new)) = (ImageReference::parse(old), ImageReference::parse(new)) else {
        return false;
    };
    new.digest.is_some() && old.with_digest("") == new.with_digest("")
}

impl Revisions<'_> {
    /// Returns the indexes of the services in a file that ask for no new image digest. Such a
    /// service has no digest, the one that runs, or the one that ran when the client `named` it.
    pub fn kept_images(swarm: Swarm<'_>, services: &[StackService], named: &[String]) -> Vec<u32> {
        let mut kept = Vec::new();
        for (index, revision) in (0..).zip(services) {
            let Some(spec) = &revision.spec else { continue };
            let (service, wanted) = (name(Some(spec)), image(Some(spec)));
            // A built image, and a digest in the file, are exactly what the user wants.
            let written = labels::text(spec, IMAGE_LABEL).unwrap_or_default();
            if !has_registry(wanted) || written.contains('@') {
                continue;
            }
            let runs =
                swarm.service(service).is_some_and(|live| image(live.spec.as_ref()) == wanted);
            if runs || !wanted.contains('@') || named.iter().any(|named| named == service) {
                kept.push(index);
            }
        }
        kept
    }

    /// Gives the services that keep their images the digests that they have now.
    pub(super) fn keep_images(
        &self,
        swarm: Swarm<'_>,
        deployment: &Deployment,
        services: &mut [StackService],
    ) -> Result<(), Refused> {
        let mut changed = Vec::new();
        for index in &deployment.kept_images {
            let spec =
                services.get_mut(*index as usize).and_then(|revision| revision.spec.as_mut());
            let Some(spec) = spec else { continue };
            let Some(live) = swarm.service(name(Some(spec))) else { continue };
            let (wanted, running) = (image(Some(spec)), image(live.spec.as_ref()));
            if wanted != running && is_of_same_tag(wanted, running) && !self.has_failed_image(live)
            {
                set(spec, running);
                changed.push(steps::service_of(spec).unwrap_or(name(Some(spec))).to_owned());
            }
        }
        changed.iter().try_for_each(|service| steps::follow_image(swarm, service, services))
    }

    /// Whether the service's image has never worked, and its slots return to the one before it.
    fn has_failed_image(&self, service: &Service) -> bool {
        let has_worked = self.recorded(name_of(service)).iter().any(|recorded| {
            recorded.deployment.has_worked
                && recorded.revision.last_good.is_none()
                && image(recorded.revision.spec.as_ref()) == image(service.spec.as_ref())
        });
        UpdatePhase::of(service).has_failed()
            && !has_worked
            && !may_have_migrated(self.tables, service)
    }

    /// Records the image that a user has deployed, in the revisions that have one from an update.
    pub(super) fn note_deployed_images(
        &self,
        swarm: Swarm<'_>,
        deployment: &Deployment,
        services: &mut [StackService],
    ) {
        for revision in services.iter_mut().filter(|revision| !revision.spec.iter().any(is_step)) {
            let live = swarm.service(name(revision.spec.as_ref()));
            let Some(spec) = live.and_then(|live| live.spec.as_ref()) else { continue };
            let (wanted, running) = (image(revision.spec.as_ref()), image(Some(spec)));
            if wanted == running {
                revision.deployed_image = self.image_before_updates(spec);
            } else if deployment.origin == IMAGE_ORIGIN {
                let before = self.image_before_updates(spec);
                revision.deployed_image =
                    if before.is_empty() { running.to_owned() } else { before };
            }
        }
    }

    /// Returns the image that automatic updates have replaced with the one in `spec`, or an empty
    /// string if a user deployed the latter. A failed update does not count, so that a rollback
    /// undoes it.
    pub(super) fn image_before_updates(&self, spec: &ServiceSpec) -> String {
        let found = self.recorded(name(Some(spec))).iter().find(|recorded| {
            let is_failed_update = recorded.deployment.origin == IMAGE_ORIGIN
                && recorded.deployment.state() == DeploymentState::Failed;
            !is_failed_update && image(recorded.revision.spec.as_ref()) == image(Some(spec))
        });
        found.map(|recorded| recorded.revision.deployed_image.clone()).unwrap_or_default()
    }

    /// A warning for each of these services whose data gets an older image than it has had.
    pub fn older_images(&self, swarm: Swarm<'_>, services: &[StackService]) -> Vec<String> {
        let specs = services.iter().filter_map(|revision| revision.spec.as_ref());
        let with_data = specs.filter(|spec| has_data(spec) && !is_step(spec));
        with_data
            .filter_map(|spec| self.older_image(swarm.service(name(Some(spec)))?, spec))
            .collect()
    }

    fn older_image(&self, live: &Service, spec: &ServiceSpec) -> Option<String> {
        let (service, wanted) = (name_of(live), image(Some(spec)));
        let recorded = self.recorded(service);
        // A running update may not have reached the service yet.
        let of_update = recorded.first().filter(|recorded| {
            recorded.deployment.origin == IMAGE_ORIGIN
                && recorded.deployment.state() == DeploymentState::Started
        });
        let current = image(of_update.map_or(&live.spec, |update| &update.revision.spec).as_ref());
        if wanted == current {
            return None;
        }
        let has_had_data = of_update.is_some()
            || has_run(self.tables, live, current)
            || recorded.iter().any(|recorded| {
                recorded.deployment.has_worked && image(recorded.revision.spec.as_ref()) == current
            });
        let update = updates(self.tables).into_iter().rfind(|update| {
            let mut updated = update.services.iter();
            updated.any(|updated| updated.id == live.id && updated.old_image == wanted)
        });
        let is_older = update.as_ref().is_some_and(|update| update.image == current)
            || self.is_first_of(service, wanted, current);
        if !has_had_data || !is_older {
            return None;
        }

        let backups = update.map(|update| update.backups).filter(|all| !all.is_empty());
        let backups = backups.unwrap_or_else(|| self.backups_before_image(&[live], current));
        Some(older_image_warning(service, wanted, current, &backups))
    }

    /// Returns the backups of these services from before an image may have changed data: before
    /// the first of the last deployments that have it, and before an earlier `skep run`. An image
    /// that was set by hand has no such time, so any backup may be too new.
    fn backups_before_image(&self, services: &[&Service], wanted: &str) -> Vec<SavedVolume> {
        let (mut uses, mut is_set_by_hand) = (Vec::new(), false);
        for record in &self.history.records {
            uses.extend(record.deployment.run_images.get(wanted));
            let mut revisions = record.content(self.tables).into_iter().flat_map(|it| &it.services);
            if revisions.any(|revision| image(revision.spec.as_ref()) == wanted) {
                uses.push(record.deployment.created_at.unwrap_or_default().seconds);
                // The oldest record comes last, and decides.
                is_set_by_hand = record.deployment.origin == FOUND_ORIGIN;
            } else if record.deployment.has_worked {
                break;
            }
        }
        let first_use = uses.into_iter().min().filter(|_| !is_set_by_hand);
        first_use.map(|time| backups_before(self.tables, services, time)).unwrap_or_default()
    }

    /// Returns whether the image `one` appears earlier than `other` in the service's history.
    fn is_first_of(&self, service: &str, one: &str, other: &str) -> bool {
        let oldest_first = self.recorded(service).iter().rev();
        let mut images = oldest_first.flat_map(|recorded| {
            [deployed(recorded.revision), image(recorded.revision.spec.as_ref())]
        });
        images.find(|image| [one, other].contains(image)) == Some(one)
    }
}

/// Returns a warning for each service of a failed deployment that stays on its new image, and for
/// each step that has failed after a backup.
pub fn kept_after_failure(tables: &Tables, deployment: &Deployment) -> Vec<String> {
    // An automatic update reports that itself, with its backups.
    let stack = &deployment.stack;
    let history = History::read(tables, stack).ok().filter(|_| deployment.origin != IMAGE_ORIGIN);
    let Some(history) = history else { return Vec::new() };
    let revisions = Revisions::new(tables, stack, &history);
    let services = Vec::from_iter(lasting_services(tables, stack).into_iter().map(|it| &**it));

    let mut warnings = Vec::new();
    for service in &services {
        let image = image(service.spec.as_ref());
        if UpdatePhase::of(service).has_failed() && may_have_migrated(tables, service) {
            warnings.push(format!(
                "service {} keeps the image {}, which has run on its data and may have migrated \
                 it; deploy a fix, or return to the older image with 'skep stack rollback {stack}'; {}",
                name_of(*service),
                shown(image),
                way_to_old_data(&revisions.backups_before_image(&[service], image))
            ));
        }
    }

    // A step may migrate any database of its stack.
    let has_failed =
        |step: &Service| tasks_of(tables, step).any(|it| state(it) == TaskState::Failed as i32);
    for step in of_stack::<Service>(tables, stack) {
        let (spec, step) = (step.spec.as_ref(), &**step);
        if !spec.is_some_and(is_step) || !has_failed(step) {
            continue;
        }
        let owner =
            services.iter().find(|it| Some(name_of(**it)) == spec.and_then(steps::service_of));
        let has_new_image = owner.is_some_and(|owner| image(owner.spec.as_ref()) != image(spec));
        let backups = revisions.backups_before_image(&services, image(spec));
        if has_new_image && !backups.is_empty() {
            let (name, restores) = (name_of(step), restore_commands(&backups));
            warnings.push(format!(
                "step {name} may have changed data; {restores} brings back the data from before"
            ));
        }
    }
    warnings
}

/// Says that a service's data gets the image `older` after `current`. The `backups` are from
/// before that.
pub fn older_image_warning(
    service: &str,
    older: &str,
    current: &str,
    backups: &[SavedVolume],
) -> String {
    format!(
        "service {service} gets the older image {}, although {} has run on its data and may have \
         migrated it; {}",
        shown(older),
        shown(current),
        way_to_old_data(backups)
    )
}

/// Names the commands that restore the backups from before a new image.
fn way_to_old_data(backups: &[SavedVolume]) -> String {
    if backups.is_empty() {
        return "no backup is known from before that change, and 'skep backup ls' lists all"
            .to_owned();
    }
    // A restore starts the service, and the newer image would change the data again.
    format!(
        "after the rollback, also if that fails on the data, {} brings back the data from before",
        restore_commands(backups)
    )
}

fn restore_commands(backups: &[SavedVolume]) -> String {
    let commands = restores(backups).into_iter().map(|words| format!("'skep {}'", words.join(" ")));
    Vec::from_iter(commands).join(" and ")
}
