//! The password and the allowed addresses of a site that a plan gives to another service.

use skep_objects::https::https_route::{claims, is_protected, keep_protection, removed_protection};
use skep_proto::{
    skep::{ChangeAction, ServiceChange},
    swarmkit::{Service, ServiceSpec},
};
use skep_store::Tables;

use crate::Swarm;

fn share_a_site(one: &ServiceSpec, other: &ServiceSpec) -> bool {
    let taken = claims(one);
    claims(other).iter().any(|claim| taken.contains(claim))
}

/// Gives a spec that a rollback returns to the protection that its sites have now.
pub fn keep(tables: &Tables, restored: &mut ServiceSpec) {
    if claims(restored).is_empty() {
        return;
    }
    for current in tables.all::<Service>().filter_map(|service| service.spec.as_ref()) {
        if is_protected(current) && share_a_site(current, restored) {
            keep_protection(current, restored);
        }
    }
}

/// Returns a warning for each change that takes the protection from its service's sites, whether
/// they stay with that service or move to another one.
pub fn warnings(swarm: Swarm<'_>, all: &[ServiceChange]) -> Vec<String> {
    let named = |change: &ServiceChange| {
        Some(format!("service {}: {}", change.name, warning(swarm, change, all)?))
    };
    all.iter().filter_map(named).collect()
}

fn warning(swarm: Swarm<'_>, change: &ServiceChange, all: &[ServiceChange]) -> Option<String> {
    let current = |change: &ServiceChange| swarm.service(&change.name)?.spec.as_ref();
    let old = current(change).filter(|old| is_protected(old))?;
    let successors = all.iter().filter_map(|other| match other.action() {
        ChangeAction::Keep => current(other),
        _ => other.new.as_ref(),
    });
    // A protected service gets the requests before any other.
    let receiver =
        successors.filter(|new| share_a_site(old, new)).max_by_key(|new| is_protected(new));
    let new = receiver.or(change.new.as_ref()).filter(|_| change.action() != ChangeAction::Keep)?;
    removed_protection(old, new)
}
