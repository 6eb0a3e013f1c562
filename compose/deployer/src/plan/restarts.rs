//! Corrects a plan for what the rollout adds to the comparison of specs: services that stay
//! stopped, and those that restart with a dependency.

use std::collections::HashSet;

use skep_objects::service::is_job_spec;
use skep_proto::skep::{ChangeAction, Deployment, ServiceChange, StackService};

use crate::{
    Refused, Swarm,
    compare::{force_update, has_other_containers, take_credentials, written_spec},
    content::start_order,
};

/// Adjusts `changes` for stopped services, and for services that restart with a dependency.
/// `changes` has an entry for each of `services`.
pub fn predict(
    swarm: Swarm<'_>,
    deployment: &Deployment,
    services: &[StackService],
    changes: &mut [ServiceChange],
) -> Result<(), Refused> {
    for index in &deployment.stopped {
        let change = &mut changes[*index as usize];
        *change = ServiceChange { name: change.name.clone(), ..ServiceChange::default() };
    }

    if !services.iter().flat_map(|service| &service.after).any(|after| after.restart) {
        return Ok(());
    }

    // In start order, so that a restart propagates along a chain of dependencies.
    let mut replaced = HashSet::new();
    for index in start_order(services)? {
        let (service, change) = (&services[index], &mut changes[index]);
        let (Some(spec), Some(live)) = (&service.spec, swarm.service(&change.name)) else {
            continue;
        };
        let mut old = written_spec(swarm.tables, live);
        take_credentials(&mut old);

        let follows =
            service.after.iter().any(|after| after.restart && replaced.contains(&after.service));
        if has_other_containers(&old, spec) {
            replaced.insert(change.name.clone());
        } else if follows && !is_job_spec(spec) && !deployment.stopped.contains(&(index as u32)) {
            force_update(change.new.insert(spec.clone()));
            change.old = Some(old);
            change.set_action(ChangeAction::Update);
            replaced.insert(change.name.clone());
        }
    }
    Ok(())
}
