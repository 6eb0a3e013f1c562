//! Creates the same networks and services on a stock manager and on Skep. Workers must be told the
//! same fields, with the same values unless they are random.

mod script;
mod side;

use std::collections::BTreeMap;

use skep_ca::connect;
use skep_proto::{skep::InitRequest, swarmkit::SessionMessage};
use skep_testkit::{
    described::{Allowed, differences, unused},
    docker_hosts::IS_NEWER_ENGINE,
    skepd_process::Skepd,
};

use crate::docker::support::{PLAIN, docker, swarm_of};
use side::Side;

/// Intended differences.
const ALLOWED: &[Allowed] = &[
    Allowed {
        path: "network.spec.ipam.configs",
        reason: "a stock manager writes the gateway that it chose into the spec; specs are their authors' here",
    },
    Allowed {
        path: "service rr/service.endpoint",
        reason: "a stock manager has none until the first update; then it is the same",
    },
    Allowed {
        path: "service reserving",
        reason: "addresses that are reserved are given to nobody",
    },
    Allowed {
        path: "attachment <network reserving>.addresses",
        reason: "addresses that are reserved are given to nobody",
    },
    Allowed {
        path: "refused/a name that is taken",
        reason: "AlreadyExists rather than Unknown: programs can tell it from a failure",
    },
    Allowed {
        path: "refused/a predefined name",
        reason: "PermissionDenied, as Docker's own API says, rather than Unknown",
    },
];

#[tokio::test(flavor = "multi_thread")]
async fn allocations_are_the_same_as_those_of_a_stock_manager() {
    let Some(mut swarm) = swarm_of(0, &[PLAIN; 3]).await else { return };
    let manager: Skepd = swarm.start_skepd("manager-1").await;
    // Without a subnet size, the ingress network would be larger than a stock manager's.
    manager.init_with(InitRequest { subnet_size: 24, ..Default::default() }).await.unwrap();
    let (leader, worker) = (swarm.engine(0), swarm.engine(1));
    let advertise = leader.addr().to_string();
    let drained = ["swarm", "init", "--advertise-addr", &advertise, "--availability", "drain"];
    docker(leader, &drained).unwrap();
    let token = docker(leader, &["swarm", "join-token", "--quiet", "worker"]).unwrap();
    let remote = format!("{advertise}:2377");
    docker(worker, &["swarm", "join", "--token", token.trim(), &remote]).unwrap();
    swarm.join(swarm.engine(2), &manager).await;

    let stock = connect::unix_tls(&leader.control_socket());
    let mut stock = Side::new(stock, remote, worker);
    let mut ours = Side::new(manager.channel(), manager.addr().to_string(), swarm.engine(2));
    // They are separate, so run them in parallel.
    tokio::join!(script::run(&mut stock), script::run(&mut ours));
    let sessions = (stock.session().await, ours.session().await);
    compare_keys(&sessions.0, &sessions.1);
    let (stock, ours) = (stock.finish().await, ours.finish().await);
    let mut found = differences(&stock, &ours, ALLOWED);
    // A node that returns to a network soon gets its old address, which its engine may still have.
    found.retain(|text| {
        !text.starts_with("attached/node <worker>/attachment <network attachable>.addresses")
    });
    if *IS_NEWER_ENGINE {
        // These engines reuse a released subnet first, and give macvlan endpoints random addresses.
        found.retain(|text| {
            let is_random = text.starts_with("service physical/") && text.contains(".MacAddress");
            !is_random && !text.starts_with("after a removal/network.ipam.configs")
        });
    }
    assert!(found.is_empty(), "{} differences:\n{}", found.len(), found.join("\n"));
    assert_eq!(unused(&stock, &ours, ALLOWED), [""; 0], "these do not differ any more");
}

/// Three keys of each kind, each newer than the previous one, as engines need them. Their values
/// are random.
fn compare_keys(stock: &SessionMessage, ours: &SessionMessage) {
    let shape = |session: &SessionMessage| {
        let mut kinds: BTreeMap<String, Vec<_>> = BTreeMap::new();
        for key in &session.network_bootstrap_keys {
            let of_kind = kinds.entry(key.subsystem.clone()).or_default();
            of_kind.push((key.algorithm, key.key.len(), key.lamport_time));
        }
        kinds
    };
    for (name, session) in [("stock", stock), ("ours", ours)] {
        let kinds = shape(session);
        let names: Vec<&str> = kinds.keys().map(String::as_str).collect();
        assert_eq!(names, ["networking:gossip", "networking:ipsec"], "{name}");
        for (kind, keys) in &kinds {
            assert_eq!(keys.len(), 3, "{name}: {kind}");
            assert!(keys.is_sorted_by(|a, b| a.2 < b.2), "{name}: {kind}: {keys:?}");
        }
    }
    let without_time = |session: &SessionMessage| -> Vec<_> {
        let keys = session.network_bootstrap_keys.iter();
        let mut keys: Vec<_> =
            keys.map(|k| (k.subsystem.clone(), k.algorithm, k.key.len())).collect();
        keys.sort();
        keys
    };
    assert_eq!(without_time(stock), without_time(ours));
}
