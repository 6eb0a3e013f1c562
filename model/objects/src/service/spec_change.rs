//! Decides which parts of its current spec a service keeps when it gets a new one.

use skep_proto::{skep::SpecChange, swarmkit::ServiceSpec};

use crate::{
    https::https_route, network::dns_names::attachments, service::autoscale, task::host_names,
    volumes::sticky,
};

/// Builds the spec to store when a service changes from `current` to `asked`.
pub fn stored_spec(current: &ServiceSpec, asked: &ServiceSpec, change: SpecChange) -> ServiceSpec {
    let (mut spec, replicas) = (asked.clone(), autoscale::replicas(current));
    if change == SpecChange::Rollback {
        // A rollback undoes scaling to 0.
        autoscale::keep_replicas(&mut spec, replicas.filter(|count| *count > 0));
    } else {
        autoscale::keep_replicas_in_update(&mut spec, replicas);
    }
    // No access rule checks an automatic rollback, so it must not bring names to another network.
    if change != SpecChange::Rollback || !joins_network(current, asked) {
        host_names::keep_label(current, &mut spec);
    }
    sticky::mark(Some(current), &mut spec);
    if change != SpecChange::Update {
        sticky::keep_label(current, &mut spec);
        https_route::keep_protection(current, &mut spec);
    }
    https_route::close_ports(Some(current), &mut spec);
    spec
}

/// Builds the spec to store for a new service.
pub fn first_spec(asked: &ServiceSpec) -> ServiceSpec {
    let mut spec = asked.clone();
    sticky::mark(None, &mut spec);
    https_route::close_ports(None, &mut spec);
    spec
}

fn joins_network(current: &ServiceSpec, next: &ServiceSpec) -> bool {
    attachments(next).any(|new| attachments(current).all(|old| old.target != new.target))
}
