//! Services that cannot run, because the service whose network they use does not.

use skep_diagnosis::{Finding, Id, Risk, title};
use skep_objects::{names, service::autoscale::replicas, task::holder::missing_owner};
use skep_proto::{
    skep::{ServiceHealth, service_health::Level},
    swarmkit::Service,
};
use skep_store::By;

use super::{Facts, LISTED_MAX, objects, service_health};

const ADVICE: &str = "Start or repair the service that has the network, or stop this one too.";

/// Returns the owner that a service waits for, and whether that is starting or being updated.
fn awaited(facts: &Facts<'_>, service: &Service) -> Option<(String, bool)> {
    let tables = facts.tables?;
    let is_wanted = service.spec.as_ref().and_then(replicas).is_some_and(|count| count > 0);
    let name = missing_owner(tables, service).filter(|_| is_wanted)?;
    let owner = tables.find_one::<Service>(By::Name(name.clone()));
    let level = owner.map(|owner| service_health(tables, owner, facts.now).level());
    Some((name, level == Some(Level::Changing)))
}

/// Records in the health of a service that it waits for its owner.
pub fn add_to_health(health: &mut ServiceHealth, facts: &Facts<'_>, service: &Service) {
    let Some((owner, is_coming)) = awaited(facts, service) else { return };
    if !is_coming || health.level() == Level::Running {
        health.set_level(if is_coming { Level::Changing } else { Level::Problem });
        health.summary = format!("waits for {owner}");
    }
}

/// Reports each service whose owner is down.
pub fn without_owner(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |service: &Service| {
        let (owner, false) = awaited(facts, service)? else { return None };
        let name = names::service(service);
        let what = format!("service {name} uses the network of {owner}, which does not run");
        let title = title!("the service with its network does not run");
        let finding = Finding::problem(Id::TaskFailed, title, what).advice(Risk::None, ADVICE);
        Some(finding.objects([objects::service(service)]))
    };
    let services = facts.tables.into_iter().flat_map(|tables| tables.all::<Service>());
    services.filter_map(|service| finding(service)).take(LISTED_MAX).collect()
}
