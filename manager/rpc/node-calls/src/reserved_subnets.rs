//! Tells each node which subnets its engine must not give to a bridge. The loop compares that with
//! the node's report, so it keeps no state, and repeats what was lost.

use std::{
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    time::Duration,
};

use skep_objects::{containers::reporter, node::machines, subnets};
use skep_proto::{
    skep::{NodeCommand, ReservedSubnets},
    swarmkit::Network,
};
use skep_resource_usage::Reports;
use skep_store::{Store, Tables};
use tokio::time::sleep;

use crate::containers::Links;

const INTERVAL: Duration = Duration::from_secs(1);

/// Sends the list while this manager leads. Never returns; safe to drop.
pub async fn run(store: Store, reports: Reports, links: Links) {
    loop {
        sleep(INTERVAL).await;
        let samples = reports.samples();
        if samples.is_empty() {
            continue;
        }
        let view = store.view();
        let wanted = wanted(&view);
        for node in machines(&view) {
            let reported = samples.of_node(node).and_then(|report| report.reserved_subnets_digest);
            if reported.is_some_and(|digest| digest != wanted.digest) {
                let reserved_subnets = Some(wanted.clone());
                links.send(reporter(node), NodeCommand { reserved_subnets, ..Default::default() });
            }
        }
    }
}

/// Returns the IPv4 subnets that the specs of networks name. The others come from the swarm's
/// pools, which the engines do not use.
fn wanted(tables: &Tables) -> ReservedSubnets {
    let mut subnets = Vec::new();
    for network in tables.all::<Network>() {
        let ipv4 = subnets::of_network(network).filter(|subnet| subnet.addr().is_ipv4());
        subnets.extend(ipv4.filter(|it| subnets::is_named(network, it)).map(|it| it.to_string()));
    }
    if subnets.is_empty() {
        return ReservedSubnets::default();
    }
    subnets.sort();
    let digest = BuildHasherDefault::<DefaultHasher>::default().hash_one(&subnets);
    ReservedSubnets { subnets, digest }
}
