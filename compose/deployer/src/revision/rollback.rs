//! The revisions that a rollback returns to.

use skep_proto::skep::{Deployment, StackContent, StackService};

use super::{Revisions, are_same, files, images, is_same, set_replicas, shows_that_it_works};
use crate::{
    Refused, Swarm,
    content::name,
    history::{IMAGE_ORIGIN, Record, rollback_target},
    plan::queue::FOUND_ORIGIN,
    steps::is_step,
};

impl<'h> Revisions<'h> {
    /// Chooses the deployment that an undo returns to.
    pub fn undo_target(&self) -> Option<&'h Record> {
        let last_good = self.good().next()?;
        let last =
            self.history.records.iter().find(|record| record.deployment.origin != IMAGE_ORIGIN);
        // The user's last change has failed or was made by hand, or a failed update has left its
        // image.
        let content = last_good.content(self.tables);
        let runs = content.is_some_and(|it| have_same_tasks(&it.services, &self.current()));
        if last.is_some_and(|last| !last.deployment.has_worked) || !runs {
            return Some(last_good);
        }
        // Without an earlier deployment, an undo still takes back a new number of replicas.
        self.good_before(last_good).or_else(|| (!self.are_those_of(last_good)).then_some(last_good))
    }

    /// Returns the deployments that an undo may return to, now or after a failure.
    pub fn needed_for_undo(&self) -> impl Iterator<Item = &'h Record> {
        let last_good = self.good().next();
        last_good.into_iter().chain(last_good.and_then(|record| self.good_before(record)))
    }

    /// Returns the deployments that have worked: first those of users, newest first, then older
    /// image updates. An image update ranks last because it also contains whatever a failed
    /// deployment left behind.
    fn good(&self) -> impl Iterator<Item = &'h Record> {
        let worked = self.history.records.iter().filter(|record| record.deployment.has_worked);
        let (updates, of_users): (Vec<_>, Vec<_>) =
            worked.partition(|record| record.deployment.origin == IMAGE_ORIGIN);
        let oldest = of_users.last().map_or(u64::MAX, |record| record.deployment.number);
        of_users
            .into_iter()
            .chain(updates.into_iter().filter(move |update| update.deployment.number < oldest))
    }

    /// Returns the first of those that has other revisions than `record`, and is older than the
    /// deployment that `record` has returned to. So repeated undos go further back.
    fn good_before(&self, record: &Record) -> Option<&'h Record> {
        let revisions = good_revisions(record.content(self.tables)?);
        let (mut number, is_found) = self.first_with_revisions_of(&record.deployment);
        let differs = |other: &Record, content: &StackContent| {
            let earlier = good_revisions(content);
            let is_found = is_found || other.deployment.origin == FOUND_ORIGIN;
            // A record of changes by hand is no revision of its own, if only the replicas differ.
            !(are_same(&earlier, &revisions) || is_found && have_same_tasks(&earlier, &revisions))
        };
        for other in self.good() {
            if other.deployment.number >= number {
                continue;
            }
            if other.deployment.content_digest != record.deployment.content_digest
                && other.content(self.tables).is_none_or(|content| differs(other, content))
            {
                return Some(other);
            }
            // A deployment that has changed nothing does not hide the undo before it.
            number = self.first_with_revisions_of(&other.deployment).0;
        }
        None
    }

    /// Follows undos to the deployment that they have returned to. Returns its number, and whether
    /// it records changes by hand.
    fn first_with_revisions_of(&self, deployment: &Deployment) -> (u64, bool) {
        let target =
            rollback_target(deployment).filter(|it| deployment.is_undo && *it < deployment.number);
        let Some(target) = target else {
            return (deployment.number, deployment.origin == FOUND_ORIGIN);
        };
        let record = self.history.records.iter().find(|record| record.deployment.number == target);
        record.map_or((target, false), |record| self.first_with_revisions_of(&record.deployment))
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
        let mut warnings = Vec::new();
        for (index, revision) in (0..).zip(&mut content.services) {
            let live = swarm.service(name(revision.spec.as_ref()));
            let current = live.map(|live| self.of_service(live));

            // Return to the last good revision, unless the target's own revision has recovered
            // since.
            let has_recovered = live.zip(current.as_ref()).is_some_and(|(live, current)| {
                revision.last_good.is_some()
                    && is_same(revision, current)
                    && shows_that_it_works(swarm, live)
                    && !self.was_deployed_after(target, revision)
            });
            if let Some(good) = revision.last_good.take()
                && !has_recovered
            {
                *revision = *good;
            }

            // An undo keeps the current image of a service whose deployed image is the same.
            let same =
                current.filter(|current| images::deployed(current) == images::deployed(revision));
            if let Some(current) = same.filter(|_| deployment.is_undo) {
                deployment.kept_images.push(index);
                warnings.extend(images::kept_update(&current, revision, target.number));
            }
        }

        warnings.extend(files::return_to(self.tables, target, deployment, &mut content.services)?);
        Ok(warnings)
    }

    /// Whether a user has deployed the service of this revision after `target`.
    fn was_deployed_after(&self, target: &Deployment, revision: &StackService) -> bool {
        self.recorded(name(revision.spec.as_ref())).iter().any(|recorded| {
            let Deployment { number, origin, .. } = recorded.deployment;
            *number > target.number && origin != IMAGE_ORIGIN && !recorded.is_left
        })
    }
}

fn good_revisions(content: &StackContent) -> Vec<StackService> {
    content
        .services
        .iter()
        .map(|revision| revision.last_good.as_deref().unwrap_or(revision).clone())
        .collect()
}

/// Whether the revisions differ at most by what users change in an emergency: the number of
/// replicas, and labels such as the one that suspends a schedule.
fn have_same_tasks(revisions: &[StackService], others: &[StackService]) -> bool {
    fn of_tasks(revision: &StackService) -> StackService {
        let mut revision = revision.clone();
        if let Some(spec) = revision.spec.as_mut().filter(|spec| !is_step(spec)) {
            set_replicas(spec, 0);
            spec.annotations.get_or_insert_default().labels.clear();
        }
        revision.last_good = revision.last_good.map(|good| Box::new(of_tasks(&good)));
        revision
    }
    let [revisions, others] =
        [revisions, others].map(|all| Vec::from_iter(all.iter().map(of_tasks)));
    are_same(&revisions, &others)
}
