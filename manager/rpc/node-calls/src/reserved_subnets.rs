//! Tells each node which subnets its engine must not give to a bridge. The loop compares that with
//! the node's report, so it keeps no state, and repeats what was lost.

use std::{
    collections::BTreeSet,
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    time::Duration,
};

use ipnet::IpNet;
use skep_objects::{network::subnets, node::machines, task::containers::reporter};
use skep_proto::{
    skep::{NodeCommand, ProjectRecord, ReservedSubnets},
    swarmkit::Network,
};
use skep_resource_usage::Reports;
use skep_store::{Kind, Select, Selector, Store, Tables};
use tokio::time::sleep;

use crate::containers::Links;

const INTERVAL: Duration = Duration::from_secs(1);

/// Sends the list while this manager leads. Never returns; safe to drop.
pub async fn run(store: Store, reports: Reports, links: Links) {
    loop {
        let records = skep_records::select::<ProjectRecord>(&[""; 0]);
        let (view, mut watcher) =
            store.watch(Selector::any([Select::kind(Kind::Network), records]));
        let wanted = wanted(&view);
        drop(view);

        // Many changes in a row cost one new list for each interval.
        loop {
            send(&store.view(), &reports, &links, &wanted);
            sleep(INTERVAL).await;
            if !matches!(watcher.try_next(), Ok(None)) {
                break;
            }
        }
    }
}

fn send(tables: &Tables, reports: &Reports, links: &Links, wanted: &ReservedSubnets) {
    let samples = reports.samples();
    if samples.is_empty() {
        return;
    }
    for node in machines(tables) {
        let reported = samples.of_node(node).and_then(|report| report.reserved_subnets_digest);
        if reported.is_some_and(|digest| digest != wanted.digest) {
            let reserved_subnets = Some(wanted.clone());
            links.send(reporter(node), NodeCommand { reserved_subnets, ..Default::default() });
        }
    }
}

/// Returns the IPv4 subnets that the specs of networks name, and those that projects keep while
/// they are down. The others come from the swarm's pools, which the engines do not use.
fn wanted(tables: &Tables) -> ReservedSubnets {
    let mut all = BTreeSet::<IpNet>::new();
    for network in tables.all::<Network>() {
        all.extend(subnets::of_network(network).filter(|it| subnets::is_named(network, it)));
    }
    for record in skep_records::list_readable::<ProjectRecord>(tables, &[]) {
        let kept = record.adoption.into_iter().flat_map(|adoption| adoption.subnets);
        all.extend(kept.filter_map(|it| it.subnet.parse::<IpNet>().ok()));
    }

    let ipv4 = all.iter().filter(|subnet| subnet.addr().is_ipv4());
    let subnets = Vec::from_iter(ipv4.map(|subnet| subnet.trunc().to_string()));
    if subnets.is_empty() {
        return ReservedSubnets::default();
    }
    let digest = BuildHasherDefault::<DefaultHasher>::default().hash_one(&subnets);
    ReservedSubnets { subnets, digest }
}
