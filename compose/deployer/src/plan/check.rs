//! Checks of a whole stack against the swarm. They are made for the plan, and again when a queued
//! deployment starts.

use std::collections::HashMap;

use skep_objects::service::one_off::{Purpose, purpose_of_service};
use skep_proto::{
    skep::StackService,
    swarmkit::{Service, ServiceSpec},
};

use crate::{
    Refused, Swarm,
    content::name,
    ports,
    references::{Lookup, by_id},
    swarm::{name_of, of_stack, stack_of},
};

/// The results of the checks for a stack that can be deployed.
pub struct Checked<'s> {
    /// The services of the stack that are not deployed: with `prune` they are removed.
    pub others: Vec<&'s std::sync::Arc<Service>>,
    /// The steps that are not deployed. They are always removed.
    pub old_steps: Vec<&'s std::sync::Arc<Service>>,
    /// For each port that moves between services, the names of its new and its current service.
    pub port_moves: Vec<(&'s str, &'s str)>,
}

/// Checks that names and ports of `services` are free, and that `objects` has all that they refer
/// to.
pub fn check<'s>(
    swarm: Swarm<'s>,
    stack: &str,
    services: impl Iterator<Item = &'s StackService>,
    objects: &impl Lookup,
    prune: bool,
) -> Result<Checked<'s>, Refused> {
    let specs: Vec<&ServiceSpec> = services.filter_map(|service| service.spec.as_ref()).collect();
    let mut names = HashMap::new();
    for spec in &specs {
        let name = name(Some(spec));
        if let Some(other) = names.insert(name.to_lowercase(), name) {
            return Err(Refused(format!(
                "services {other} and {name} have the same name; rename one of them"
            )));
        }
        if let Some(live) = swarm.service(name).filter(|live| stack_of(&***live) != Some(stack)) {
            return Err(Refused(format!(
                "service {} exists and does not belong to stack {stack}; remove it, or rename the service in the file",
                name_of(&**live)
            )));
        }
        by_id(spec, objects)?;
    }
    let is_deployed = |service: &Service| names.contains_key(&name_of(service).to_lowercase());
    let changes =
        |service: &Service| is_deployed(service) || prune && stack_of(service) == Some(stack);
    let port_moves = ports::check(swarm.tables, &specs, changes)?;
    let mut others = of_stack::<Service>(swarm.tables, stack);
    // The job of `skep run` belongs to its client.
    others.retain(|service| {
        !is_deployed(service) && purpose_of_service(service) != Some(Purpose::Run)
    });
    let (old_steps, others) =
        others.into_iter().partition(|service| purpose_of_service(service).is_some());
    Ok(Checked { others, old_steps, port_moves })
}
