//! The order in which the services of a deployed stack start and stop.

use std::collections::{BTreeMap, BTreeSet};

use skep_ctl_base::{connect::Connection, errors::Failure, objects::Stored as _};
use skep_ctl_operations::fallback;
use skep_deployer::{content::name, history::History};
use skep_proto::{
    skep::{ServiceDependency, StackService},
    swarmkit::Service,
};

/// Fetches the services of the last deployment. Returns none if another tool deployed the stack.
pub async fn last_deployed(
    connection: &Connection,
    stack: &str,
) -> Result<Vec<StackService>, Failure> {
    let tables = fallback::read::history(connection, stack).await?;
    let records = History::read(&tables, stack)?.records;
    let content = records.first().and_then(|record| record.content(&tables));
    Ok(content.map(|content| content.services.clone()).unwrap_or_default())
}

/// Groups services in the order in which they start. Those of one wave do not depend on each other.
pub fn waves(deployed: &[StackService], services: Vec<Service>) -> Vec<Vec<Service>> {
    let mut waves = BTreeMap::<usize, Vec<Service>>::new();
    for service in services {
        waves.entry(depth(deployed, service.name())).or_default().push(service);
    }
    waves.into_values().collect()
}

/// Returns the services that one of these needs, also through others. Optional ones are left out.
pub fn needed_by<'d>(deployed: &'d [StackService], services: &[&str]) -> BTreeSet<&'d str> {
    let mut needed = BTreeSet::new();
    let mut names = services.to_vec();
    while !names.is_empty() {
        let required = dependencies(deployed, &names).filter(|after| !after.optional);
        let new = required.map(|after| after.service.as_str()).filter(|name| needed.insert(*name));
        names = new.collect();
    }
    needed
}

/// Returns the number of services in the longest chain of dependencies from a service.
fn depth(deployed: &[StackService], service_name: &str) -> usize {
    let (mut names, mut depth) = (vec![service_name], 0);
    // The leader refuses cycles, but a stored one must not hang this.
    while !names.is_empty() && depth <= deployed.len() {
        names = dependencies(deployed, &names).map(|after| after.service.as_str()).collect();
        depth += 1;
    }
    depth
}

fn dependencies<'d>(
    deployed: &'d [StackService],
    names: &[&str],
) -> impl Iterator<Item = &'d ServiceDependency> {
    let named = deployed.iter().filter(|service| names.contains(&name(service.spec.as_ref())));
    named.flat_map(|service| &service.after)
}
