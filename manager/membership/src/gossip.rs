//! The gossip port of Docker Engines, on a manager's machine.
//!
//! Engines with overlay networks find each other by gossip. To join, they dial the gossip port of
//! the managers that they know from their sessions; a stock manager is an engine and takes part.
//! Our managers do not, but `relay` forwards the connection to an engine.
//!
//! An engine on this machine needs the port itself. It tries to bind it when it gets the swarm's
//! keys, and then not again for hours. So the port is left free for it as long as the cluster has
//! its node, even while it is down; `local_engine` finds that node. Connections to the port then
//! reach that engine.

mod local_engine;
mod relay;

use std::{
    collections::BTreeSet,
    future::pending,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use futures::{FutureExt as _, future::BoxFuture};
use skep_host::net::Listener;
use skep_objects::node::{GOSSIP_PORT, has_no_engine};
use skep_proto::{skep::GossipPort, swarmkit::Node};
use skep_raft_group::RaftGroup;
use skep_store::{Commit, Event, Kind, Selector, Store, View, Watcher};
use tokio::{sync::watch, time::sleep};
use tracing::info;

/// Pause before a retry while there is no leader.
const CATCH_UP_DELAY: Duration = Duration::from_millis(100);
/// Interval for retrying the port and reading the machine's addresses.
const LOOK_INTERVAL: Duration = Duration::from_secs(10);
/// The interval of those checks while this machine's engine has the port. It can be long, because
/// the engine's departure arrives as a store event.
const ENGINE_LOOK_INTERVAL: Duration = Duration::from_secs(120);

/// Which process has the gossip port of this machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GossipPortOwner {
    /// Unspecified until this manager has caught up.
    pub port: GossipPort,
    /// The node ID of the engine that has the port; empty if no engine has it.
    pub engine: String,
}

/// Relays engines that dial `own` to others, unless an engine on this machine has the port.
/// Publishes the state to `owner`. Never returns; safe to drop: interrupted engines join again.
pub async fn run(
    store: Store,
    group: Arc<dyn RaftGroup>,
    own: IpAddr,
    owner: Arc<watch::Sender<GossipPortOwner>>,
) {
    // A manager that is behind does not know all engines.
    while group.read_barrier().await.is_err() {
        sleep(CATCH_UP_DELAY).await;
    }

    let mut serving: Option<BoxFuture<'static, ()>> = None;
    loop {
        let (view, mut watcher) = store.watch(Selector::kinds(&[Kind::Node]));
        let machine = local_engine::machine();
        let engine = engine_of(&machine, &view, &*group);
        drop(view);

        let now = match engine {
            Some(engine) => {
                // Dropping the relay frees the port and closes its connections.
                serving = None;
                GossipPortOwner { port: GossipPort::Engine, engine }
            }
            None => {
                if serving.is_none() {
                    // Binding fails while another program has the port.
                    let listener = Listener::bind((own, GOSSIP_PORT).into()).await.ok();
                    serving = listener.map(|l| relay::serve(l, store.clone()).boxed());
                }
                let port = if serving.is_some() { GossipPort::Manager } else { GossipPort::Other };
                GossipPortOwner { port, engine: String::new() }
            }
        };

        let has_engine = now.port == GossipPort::Engine;
        let interval = if has_engine { ENGINE_LOOK_INTERVAL } else { LOOK_INTERVAL };
        tell(&owner, now, SocketAddr::from((own, GOSSIP_PORT)));

        let served = async {
            match &mut serving {
                Some(serving) => serving.await,
                None => pending().await,
            }
        };
        tokio::select! {
            () = served => serving = None,
            () = engine_moved(&mut watcher, &machine) => {}
            () = group.changed() => {}
            () = sleep(interval) => {}
        }
    }
}

fn engine_of(machine: &BTreeSet<IpAddr>, view: &View, group: &dyn RaftGroup) -> Option<String> {
    let nodes = view.all::<Node>().map(Arc::as_ref);
    let engine = local_engine::engine(nodes, &group.members(), machine)?;
    Some(engine.id.clone())
}

fn tell(owner: &watch::Sender<GossipPortOwner>, now: GossipPortOwner, addr: SocketAddr) {
    let changed = owner.send_if_modified(|before| std::mem::replace(before, now.clone()) != now);
    match now.port {
        _ if !changed => {}
        GossipPort::Unspecified => {}
        GossipPort::Manager => info!(%addr, "relaying the gossip of engines"),
        GossipPort::Engine => {
            info!(node = now.engine, "leaving the gossip port to the engine on this machine");
        }
        GossipPort::Other => info!(
            %addr,
            "cannot relay the gossip of engines: another program has the port"
        ),
    }
}

/// Resolves when an engine appears on this machine or leaves it. Other changes of nodes are skipped
/// cheaply.
async fn engine_moved(watcher: &mut Watcher, machine: &BTreeSet<IpAddr>) {
    // An error means that there were too many changes to list.
    while let Ok(commit) = watcher.next().await {
        if moves_engine(&commit, machine) {
            return;
        }
    }
}

fn moves_engine(commit: &Commit, machine: &BTreeSet<IpAddr>) -> bool {
    let is_here = |node: &Option<Arc<Node>>| {
        let engine = node.as_ref().filter(|node| !has_no_engine(node.description.as_ref()));
        let status = engine.and_then(|node| node.status.as_ref());
        let addr = status.and_then(|status| status.addr.parse::<IpAddr>().ok());
        addr.is_some_and(|addr| machine.contains(&addr.to_canonical()))
    };
    commit.events.iter().any(|event| match event {
        Event::Node(change) => is_here(&change.old) != is_here(&change.new),
        _ => false,
    })
}

#[cfg(test)]
mod tests;
