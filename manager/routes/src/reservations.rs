//! Keeps the engine from giving a named subnet of the swarm to a new bridge.
//!
//! An engine knows a network of the swarm only while it has a task on it, but it chooses no subnet
//! for which the machine has a route in the scope `link`. So each subnet gets such a route. The
//! list is stored, because Compose may create its bridges at boot, before a leader is known.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use ipnet::IpNet;
use prost::Message as _;
use skep_host::{replace_file, spawn_blocking};
use skep_netlink::routes::{self, Kind, MAIN_TABLE, Route};
use skep_proto::skep::{NodeReport, ReservedSubnets};
use tokio::{sync::watch, time::sleep};
use tracing::{debug, warn};

use crate::destination;

const FILE: &str = "reserved-subnets";
/// The routes are only for packets with this type of service, so they hide no real network. It is
/// the last of the values that RFC 2474 leaves to experiments.
const UNUSED_TOS: u8 = 0xfc;
/// The interval between checks of the routes, which a restart of the network's service may delete.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Keeps the `wanted` subnets reserved, and reports which list this machine has. The routes stay if
/// it is dropped.
pub async fn run(
    state_dir: PathBuf,
    mut wanted: watch::Receiver<ReservedSubnets>,
    report: watch::Sender<NodeReport>,
) {
    let mut current = restore(&state_dir).await;
    loop {
        let digest = Some(current.digest);
        report.send_if_modified(|report| {
            std::mem::replace(&mut report.reserved_subnets_digest, digest) != digest
        });
        tokio::select! {
            () = sleep(CHECK_INTERVAL), if !current.subnets.is_empty() => {}
            changed = wanted.changed() => {
                if changed.is_err() {
                    return;
                }
                current = wanted.borrow_and_update().clone();
                store(&state_dir, &current).await;
            }
        }
        reserve(&current).await;
    }
}

/// Reserves the subnets of the stored list, and returns it.
pub async fn restore(state_dir: &Path) -> ReservedSubnets {
    let bytes = tokio::fs::read(state_dir.join(FILE)).await.unwrap_or_default();
    let stored = ReservedSubnets::decode(&*bytes).unwrap_or_default();
    if !stored.subnets.is_empty() {
        reserve(&stored).await;
    }
    stored
}

/// Releases the subnets of a node that is in no swarm.
pub async fn release_all(state_dir: &Path) {
    if tokio::fs::remove_file(state_dir.join(FILE)).await.is_ok() {
        reserve(&ReservedSubnets::default()).await;
    }
}

async fn store(state_dir: &Path, list: &ReservedSubnets) {
    let (path, bytes) = (state_dir.join(FILE), list.encode_to_vec());
    if let Ok(Err(error)) = spawn_blocking(move || replace_file(&path, &bytes, 0o600)).await {
        warn!(%error, "cannot store the reserved subnets");
    }
}

/// Gives the machine routes for exactly these subnets. A daemon without privileges cannot.
async fn reserve(list: &ReservedSubnets) {
    let wanted = list.subnets.iter().filter_map(|subnet| subnet.parse().ok()).collect();
    if let Ok(Err(error)) = spawn_blocking(move || set_routes(&wanted)).await {
        debug!(%error, "cannot reserve the subnets of the swarm");
    }
}

fn set_routes(wanted: &BTreeSet<IpNet>) -> io::Result<()> {
    let is_reservation = |route: &&Route| {
        (route.kind, route.tos, route.table) == (Kind::Unreachable, UNUSED_TOS, MAIN_TABLE)
    };
    let all = routes::list()?;
    let present = BTreeSet::from_iter(all.iter().filter(is_reservation).filter_map(destination));
    for subnet in wanted.difference(&present) {
        routes::add_unreachable(subnet.network(), subnet.prefix_len(), UNUSED_TOS)?;
    }
    for subnet in present.difference(wanted) {
        routes::delete_unreachable(subnet.network(), subnet.prefix_len(), UNUSED_TOS)?;
    }
    Ok(())
}
