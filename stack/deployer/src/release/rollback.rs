//! The releases that a rollback returns to.

use skep_proto::skep::{Deployment, StackContent, StackService};

use super::{Releases, are_same, files, images, is_same, shows_that_it_works};
use crate::{
    Refused, Swarm,
    content::name,
    history::{IMAGE_ORIGIN, Record},
};

impl<'h> Releases<'h> {
    /// The deployment that an undo returns to.
    pub fn undo_target(&self) -> Option<&'h Record> {
        let last_good = self.good().next()?;
        let last =
            self.history.records.iter().find(|record| record.deployment.origin != IMAGE_ORIGIN);
        // The user's last change has failed or was made by hand, or a failed update has left its
        // image.
        if last.is_some_and(|last| !last.deployment.has_worked) || !self.are_those_of(last_good) {
            return Some(last_good);
        }
        self.good_before(last_good)
    }

    /// The deployments that an undo may return to, now or after a failure.
    pub fn needed_for_undo(&self) -> impl Iterator<Item = &'h Record> {
        let last_good = self.good().next();
        last_good.into_iter().chain(last_good.and_then(|record| self.good_before(record)))
    }

    /// The deployments that have worked: first the users', the newest first. An update of images
    /// also has what a failed deployment has left, so it counts only after them.
    fn good(&self) -> impl Iterator<Item = &'h Record> {
        let worked = self.history.records.iter().filter(|record| record.deployment.has_worked);
        let (updates, of_users): (Vec<_>, Vec<_>) =
            worked.partition(|record| record.deployment.origin == IMAGE_ORIGIN);
        let oldest = of_users.last().map_or(u64::MAX, |record| record.deployment.number);
        of_users
            .into_iter()
            .chain(updates.into_iter().filter(move |update| update.deployment.number < oldest))
    }

    /// The first of those whose good releases differ from those of `record`.
    fn good_before(&self, record: &Record) -> Option<&'h Record> {
        let releases = good_releases(record.content(self.tables)?);
        self.good().find(|other| {
            other.deployment.content_digest != record.deployment.content_digest
                && other
                    .content(self.tables)
                    .is_none_or(|content| !are_same(&good_releases(content), &releases))
        })
    }

    /// Turns the content of `target` into that of a rollback to it, and adds to `deployment` what
    /// it keeps and which files it changes. Returns warnings.
    pub fn return_to(
        &self,
        swarm: Swarm<'_>,
        target: &Deployment,
        deployment: &mut Deployment,
        content: &mut StackContent,
    ) -> Result<Vec<String>, Refused> {
        for (index, release) in (0..).zip(&mut content.services) {
            let live = swarm.service(name(release.spec.as_ref()));
            let current = live.map(|live| self.of_service(live));
            let has_recovered = live.zip(current.as_ref()).is_some_and(|(live, current)| {
                release.last_good.is_some()
                    && is_same(release, current)
                    && shows_that_it_works(swarm, live)
                    && !self.was_deployed_after(target, release)
            });
            if let Some(good) = release.last_good.take()
                && !has_recovered
            {
                *release = *good;
            }
            let has_same_image = current
                .is_some_and(|current| images::deployed(&current) == images::deployed(release));
            if deployment.is_undo && has_same_image {
                deployment.kept_images.push(index);
            }
        }
        files::return_to(self.tables, target, deployment, &mut content.services)
    }

    /// Whether a user has deployed the service of this release after `target`.
    fn was_deployed_after(&self, target: &Deployment, release: &StackService) -> bool {
        self.recorded(name(release.spec.as_ref())).iter().any(|recorded| {
            let Deployment { number, origin, .. } = recorded.deployment;
            *number > target.number && origin != IMAGE_ORIGIN && !recorded.is_left
        })
    }
}

fn good_releases(content: &StackContent) -> Vec<StackService> {
    content
        .services
        .iter()
        .map(|release| release.last_good.as_deref().unwrap_or(release).clone())
        .collect()
}
