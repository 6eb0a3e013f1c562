//! Relays engines that join the gossip.
//!
//! An engine joins with one exchange over one TCP connection, in which it learns the addresses of
//! all members. A manager forwards that connection to an engine. The content is opaque, and
//! encrypted with the cluster's keys.
//!
//! An engine that finds no manager among the members joins again every minute, so an early or
//! interrupted engine is soon connected.

use std::{
    collections::BinaryHeap,
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use rand::seq::SliceRandom as _;
use skep_host::net::{Listener, Stream};
use skep_proto::swarmkit::{Node, NodeRole, node_status::State};
use skep_store::Store;
use tokio::{
    io::copy_bidirectional,
    sync::Semaphore,
    time::{sleep, timeout},
};
use tracing::debug;

use super::GOSSIP_PORT;

/// The number of preferred targets. They are the oldest engines, tried in random order. Each of
/// them is relayed to one of the others, so all engines are in one gossip group, and the load is
/// shared.
const ANCHORS: usize = 3;
/// Engines that are tried for one connection, preferred ones first. Some may be down, and some
/// nodes run no engine.
const TRIES: usize = 8;
/// Timeout for connecting to an engine. Engines are on the local network, so it can be short.
const CONNECT_LIMIT: Duration = Duration::from_secs(2);
/// Timeout for an exchange: up to a few megabytes in a large swarm.
const EXCHANGE_LIMIT: Duration = Duration::from_secs(30);
/// Maximum concurrent exchanges; further connections wait. With 1,000 engines that each join every
/// minute, only a few arrive per second.
const EXCHANGES_MAX: usize = 64;
/// Pause after a failed accept, for example without free file descriptors.
const ACCEPT_DELAY: Duration = Duration::from_millis(100);

/// Relays each engine that dials the listener to another engine. Never returns; dropping it ends
/// all exchanges.
pub async fn serve(listener: Listener, store: Store) {
    let room = Arc::new(Semaphore::new(EXCHANGES_MAX));
    // Dropping the set ends all exchanges.
    let mut exchanges = tokio::task::JoinSet::new();
    loop {
        while exchanges.try_join_next().is_some() {}
        let Ok(permit) = Arc::clone(&room).acquire_owned().await else { return };
        let (newcomer, peer) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                debug!(%error, "accepting a gossip connection failed");
                sleep(ACCEPT_DELAY).await;
                continue;
            }
        };
        let hosts = hosts(store.view().all::<Node>().map(Arc::as_ref), peer.ip());
        exchanges.spawn(async move {
            let _permit = permit;
            if let Err(error) = timeout(EXCHANGE_LIMIT, connect_to_member(newcomer, hosts)).await {
                debug!(%peer, %error, "gossip exchange timed out");
            }
        });
    }
}

/// Relays the joining engine's connection to the first of `hosts` that accepts one.
async fn connect_to_member(mut newcomer: Stream, hosts: Vec<IpAddr>) {
    for host in hosts {
        let addr = SocketAddr::new(host, GOSSIP_PORT).to_string();
        let connecting = timeout(CONNECT_LIMIT, Stream::connect(&addr)).await;
        match connecting.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(mut member) => {
                // Either side may disconnect. The new engine logs it and joins again.
                if let Err(error) = copy_bidirectional(&mut newcomer, &mut member).await {
                    debug!(%host, %error, "gossip exchange interrupted");
                }
                return;
            }
            Err(error) => debug!(%host, %error, "connecting to an engine's gossip port failed"),
        }
    }
}

/// Returns the target engines in the order in which they are tried: ready workers, the preferred
/// ones first, then the oldest. Managers are left out, because the new engine dials them itself.
fn hosts<'a>(nodes: impl Iterator<Item = &'a Node>, newcomer: IpAddr) -> Vec<IpAddr> {
    // A small heap finds the oldest ones without sorting all.
    let mut oldest = BinaryHeap::with_capacity(TRIES + 1);
    for node in nodes {
        let Some(addr) = address(node).filter(|addr| *addr != newcomer) else { continue };
        let created = node.meta.as_ref().and_then(|meta| meta.created_at).unwrap_or_default();
        oldest.push((created.seconds, created.nanos, node.id.as_str(), addr));
        if oldest.len() > TRIES {
            oldest.pop();
        }
    }
    let mut hosts: Vec<IpAddr> =
        oldest.into_sorted_vec().into_iter().map(|(.., addr)| addr).collect();
    let anchors = hosts.len().min(ANCHORS);
    hosts[..anchors].shuffle(&mut rand::rng());
    hosts
}

/// Returns the node's address, if it is a ready worker.
fn address(node: &Node) -> Option<IpAddr> {
    let status = node.status.as_ref().filter(|status| status.state() == State::Ready)?;
    if node.role() != NodeRole::Worker || node.manager_status.is_some() {
        return None;
    }
    status.addr.parse().ok()
}

#[cfg(test)]
mod tests;
