//! Removes the services that are no longer in the file. They go before all that no step needs: a
//! renamed database must not run twice on one volume.

use std::{collections::HashSet, sync::Arc};

use skep_proto::{
    skep::{Deployment, DeploymentState},
    swarmkit::Service,
};

use super::{Rollout, handover, hold};
use crate::{Swarm, Write, steps::is_step, swarm::name_of};

/// The most names of pruned services that are stored.
const REMOVED_MAX: usize = 10_000;

impl Rollout {
    /// Removes those whose turn has come, and records the others as pending.
    pub(super) fn prune(
        &self,
        swarm: Swarm<'_>,
        deployment: &mut Deployment,
        waits_for_steps: bool,
        writes: &mut Vec<Write>,
    ) {
        let is_first = deployment.state() == DeploymentState::Queued;
        let pending: HashSet<String> = deployment.pending_removals.drain(..).collect();
        let must_wait = |service: &&Arc<Service>| {
            let is_running_step =
                service.spec.as_ref().is_some_and(is_step) && swarm.is_running(service);
            is_running_step || waits_for_steps && !hold::is_in_the_way(&self.items, service)
        };
        let remaining =
            |service: &&Arc<Service>| is_first || pending.contains(name_of(&***service));
        let (held, due): (Vec<_>, Vec<_>) =
            self.pruned.iter().filter(remaining).partition(must_wait);
        let name = |service: &&Arc<Service>| name_of(&***service).to_owned();
        deployment.pending_removals = held.iter().take(REMOVED_MAX).map(name).collect();
        deployment.removed.extend(due.iter().map(name));
        deployment.removed.truncate(REMOVED_MAX);
        // The steps of a renamed service need these pins too.
        if is_first || !due.is_empty() {
            writes.extend(handover::pins(swarm.tables, &self.pruned, &self.items));
        }
        let is_live = |old: &&Arc<Service>| swarm.tables.get_text::<Service>(&old.id).is_some();
        writes.extend(due.into_iter().filter(is_live).cloned().map(Write::RemoveService));
    }
}
