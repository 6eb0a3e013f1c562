//! The list of the leader's control loops.

use skep_control::{prometheus, raft_timing};
use skep_membership::{dead_managers, keys, roles};
use skep_rpc_data::images;
use skep_rpc_node_calls::{logs, overlay_probes, stops};

use super::{LeaderContext, LeaderServices, lifecycle::Loop};
use crate::backup::former_members;

/// Returns the loops of one leadership, one per line. A loop gets the time and random numbers only
/// from its arguments.
///
/// An optimized build compiles an `async fn` in the crate that polls it, with that crate's
/// settings. So a large loop that need not be fast returns a `BoxFuture`.
#[rustfmt::skip]
pub(super) fn all(leader: &LeaderContext) -> Vec<Loop> {
    let LeaderContext { manager: context, diagnosis, maintenance, .. } = leader;
    let LeaderServices { dispatcher, logs: broker, authority, allocator, deployer, reports, links, .. } = &context.services;
    let store = || context.store.clone();
    let group = || context.group.clone();
    let clock = || context.clock.clone();
    let rng = || context.random.rng();
    let sessions = dispatcher.clone();
    let report_duplicate = move |found| sessions.set_duplicate_swarm(found);

    vec![
        Loop::spawned("dispatcher", skep_dispatcher::run(dispatcher.clone())),
        Loop::new("logs", logs::run(broker.clone(), rng())),
        Loop::new("roles", roles::run(store(), group())),
        Loop::new("dead-managers", dead_managers::run(store(), group())),
        Loop::new("raft-timing", raft_timing::run(store(), group())),
        Loop::new("former-members", former_members::watch(store(), group(), report_duplicate)),
        Loop::new("allocator", skep_allocator::run(store(), allocator.clone())),
        Loop::new("network-keys", keys::run(store(), clock(), rng())),
        Loop::spawned("overlay-probes", overlay_probes::run(store(), reports.clone(), links.clone())),
        Loop::new("local-ports", skep_rpc_node_calls::local_ports::run(store(), reports.clone(), links.clone())),
        Loop::new("reserved-subnets", skep_rpc_node_calls::reserved_subnets::run(store(), reports.clone(), links.clone())),
        Loop::spawned("direct-stops", stops::direct::run(store(), links.clone())),
        Loop::spawned("stray-containers", stops::strays::run(store(), group(), links.clone())),
        Loop::new("orchestrator", skep_orchestrator::run(store(), allocator.cache(), clock(), rng())),
        Loop::spawned("deployments", deployer.clone().run()),
        Loop::new("one-off-leases", deployer.clone().expire_leases()),
        Loop::new("rebalance-on-return", skep_orchestrator::rebalance_on_return(store(), clock())),
        Loop::spawned("update-supervisor", skep_orchestrator::supervise_updates(store(), prometheus::queries(store()))),
        Loop::new("scheduled-jobs", skep_cron::run(store(), clock())),
        Loop::spawned("autoscaler", skep_resource_usage::autoscale::run(store(), reports.clone(), prometheus::queries(store()), clock())),
        Loop::new("image-cleanup", images::run(images::Cleaner::new(store(), group(), reports.clone(), links.clone()))),
        Loop::spawned("swarm-images", context.images.clone().lead()),
        Loop::spawned("image-pullers", images::label_pullers(store(), reports.clone())),
        Loop::spawned("volumes", context.services.volumes(store()).run(rng())),
        Loop::spawned("backups", context.backups.clone().run(rng())),
        Loop::spawned("cluster-volumes", skep_csi::run(store(), group(), context.services.plugins.clone())),
        Loop::spawned("https", context.services.https.clone().run()),
        Loop::new("proxy-networks", skep_https::networks::run(store())),
        Loop::spawned("maintenance", maintenance.clone().run()),
        Loop::spawned("notifications", context.services.notifier.clone().run(diagnosis.checker())),
        Loop::new("obsolete-records", skep_orchestrator::remove_obsolete_records(store())),
        Loop::new("scheduler", skep_scheduler::run(store(), clock())),
        Loop::new("constraint-enforcer", skep_scheduler::enforcer::run(store())),
        Loop::new("certificate-signer", authority.clone().sign()),
        Loop::new("root-rotation", authority.clone().rotate()),
    ]
}
