//! The leader's loop that keeps the proxy's networks for projects as
//! [`skep_records::proxy_networks::growth`] wants them.

use std::time::Duration;

use skep_objects::{
    https::{
        is_routed,
        project_networks::{self, proxy_task_id},
        proxy::STACK,
    },
    names,
    task::state,
};
use skep_proto::{
    skep::{Deployment, LateNetwork, MachineRoutes},
    swarmkit::{Task, TaskState},
};
use skep_records::proxy_networks::{growth, has_pool};
use skep_store::{By, Event, Kind, Select, Selector, Store, Tables};
use tokio::time::{Instant, sleep, sleep_until};
use tracing::warn;

/// The least time between two writes. An attachment that an engine keeps rejecting is repeated at
/// this rate.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);
/// The least time between two comparisons, each of which reads the routes of all machines.
const BATCH_DELAY: Duration = Duration::from_millis(200);

/// Runs while this manager leads. Never returns; safe to drop.
pub async fn run(store: Store) {
    loop {
        // A swarm without the proxy avoids the cost of watching tasks.
        let has_proxy = growth::own_proxy(&store.view()).is_some();
        let mut selects = vec![Select::kind(Kind::Service)];
        if has_proxy {
            selects.extend([Kind::Task, Kind::Network, Kind::Cluster].map(Select::kind));
            selects.push(skep_records::select::<MachineRoutes>(&[""; 0]));
            selects.push(skep_records::select::<Deployment>(&[STACK]));
        }
        let (view, mut watcher) = store.watch(Selector::any(selects));
        let is_due = growth::is_due(&view);
        let is_watch_outdated = growth::own_proxy(&view).is_some() != has_proxy;
        drop(view);

        if is_due {
            if let Err(error) = store.update(growth::replenish).await {
                warn!(%error, "cannot change the proxy's networks; retrying");
            }
            sleep(WRITE_INTERVAL).await;
        } else if !is_watch_outdated {
            let began = Instant::now();
            while watcher.next().await.is_ok_and(|commit| !commit.events.iter().any(matters)) {}
            // Changes that follow each other closely are handled together.
            sleep_until(began + BATCH_DELAY).await;
        }
    }
}

fn matters(event: &Event) -> bool {
    match event {
        Event::Service(change) => {
            let mut versions = change.old.iter().chain(&change.new);
            versions
                .any(|service| has_pool(service) || service.spec.as_ref().is_some_and(is_routed))
        }
        Event::Task(change) => change.object().is_some_and(|task| is_on_project_network(task)),
        _ => true,
    }
}

/// Returns whether the task has an address in one of the networks for projects.
pub(crate) fn is_on_project_network(task: &Task) -> bool {
    let mut networks = task.networks.iter().filter_map(|attachment| attachment.network.as_ref());
    networks.any(|network| project_networks::is_name(names::network(network)))
}

/// Returns the networks to which the node connects a running proxy: those that its engine has set
/// up for an attachment.
pub(crate) fn late_networks(tables: &Tables, proxy: &Task, container_id: &str) -> Vec<LateNetwork> {
    let Ok(node_id) = proxy.node_id.parse() else { return Vec::new() };
    let ready = tables.find::<Task>(By::Node(node_id)).filter(|task| {
        proxy_task_id(task) == Some(&proxy.id) && state(task) == TaskState::Ready as i32
    });
    let late = ready.flat_map(|task| &task.networks).filter_map(|attachment| {
        Some(LateNetwork {
            container_id: container_id.to_owned(),
            network_id: attachment.network.as_ref()?.id.clone(),
            address: attachment.addresses.first()?.split('/').next()?.to_owned(),
        })
    });
    late.collect()
}
