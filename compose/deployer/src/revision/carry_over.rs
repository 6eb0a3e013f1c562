//! The services that a deployment leaves alone. Its content has their revisions too, so that each
//! deployment describes the whole stack.

use std::collections::HashSet;

use skep_objects::labels::{self, PRE_START_DONE};
use skep_proto::{
    skep::{Deployment, StackContent, StackService},
    swarmkit::Service,
};

use super::{Recorded, Revisions, is_same, is_stopped};
use crate::{
    Swarm,
    compare::is_working,
    content::{name, start_order},
    steps,
    swarm::{lasting_services, name_of},
};

impl Revisions<'_> {
    /// Appends the revisions of the stack's other services to the content, with their steps, and
    /// lists them as left. The content must have only those that the deployment applies.
    pub fn carry_over(
        &self,
        swarm: Swarm<'_>,
        deployment: &mut Deployment,
        content: &mut StackContent,
    ) {
        let applied = content.services.len();
        let names: HashSet<String> = content
            .services
            .iter()
            .map(|revision| name(revision.spec.as_ref()).to_lowercase())
            .collect();
        for service in lasting_services(self.tables, self.stack) {
            if deployment.prune || names.contains(&name_of(&**service).to_lowercase()) {
                continue;
            }
            let mut revision = self.of_service(service);
            revision.last_good = self.last_good(swarm, service, &revision).map(Box::new);
            let mut steps = self.steps_of(&revision);
            steps.retain(|step| !names.contains(&name(step.spec.as_ref()).to_lowercase()));
            content.services.push(revision);
            content.services.extend(steps);
        }
        // The dependencies of two files may contradict each other. Those of the new one count.
        if start_order(&content.services).is_err() {
            content.services[applied..].iter_mut().for_each(|revision| revision.after.clear());
        }
        deployment.left = (applied as u32..content.services.len() as u32).collect();
    }

    /// Returns the last revision that worked, as a rollback target. Returns `None` if that is the
    /// `current` revision, or if the service shows that `current` works.
    fn last_good(
        &self,
        swarm: Swarm<'_>,
        service: &Service,
        current: &StackService,
    ) -> Option<StackService> {
        if shows_that_it_works(swarm, service) {
            return None;
        }
        let mut recorded = self.recorded(name_of(service)).iter();
        let newest = recorded.find(|recorded| recorded.deployment.has_worked)?.revision;
        let good = newest.last_good.as_deref().unwrap_or(newest);
        if is_same(good, current) { None } else { Some(good.clone()) }
    }

    /// Returns the `pre_start` steps that have run for a revision, or else the last ones that
    /// worked.
    pub fn steps_of(&self, revision: &StackService) -> Vec<StackService> {
        let service = name(revision.spec.as_ref());
        let done = revision.spec.as_ref().and_then(|spec| labels::text(spec, PRE_START_DONE));
        let Some(done) = done else { return Vec::new() };
        let mut of_last_good = Vec::new();
        for Recorded { deployment, content, .. } in self.recorded(service) {
            let steps: Vec<_> = steps::of(service, &content.services).cloned().collect();
            if steps::label(&steps) == done {
                return steps;
            }
            if deployment.has_worked && of_last_good.is_empty() {
                of_last_good = steps;
            }
        }
        of_last_good
    }
}

/// A stopped service has converged, but that says nothing about its revision.
pub(crate) fn shows_that_it_works(swarm: Swarm<'_>, service: &Service) -> bool {
    !is_stopped(service) && is_working(swarm, service)
}
