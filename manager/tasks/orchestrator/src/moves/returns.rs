//! Spreads tasks evenly again when a node has come back and stayed: those of labelled services, and
//! the replicas that an orderly reboot has moved.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, SystemTime},
};

use skep_ca::Clock;
use skep_objects::{service::autoscale::replicas, settings::ServiceSettings};
use skep_proto::{
    ids::{NodeId, ServiceId},
    local_data::needs_local_data,
    skep::MachineStop,
    swarmkit::{Node, Service},
};
use skep_records::list_readable;
use skep_scheduler::placement::node_accepts_tasks;
use skep_store::{Commit, Event, Kind, Selector, Store, Tables};

use super::rebalance::{mark, rebalance};

/// How long every returned node must have been up before tasks move back. This keeps tasks off a
/// flapping node.
const STAY_MIN: Duration = Duration::from_secs(5 * 60);

/// Nodes that came back, and since when they accept tasks.
#[derive(Debug, Default)]
struct Returns {
    since: BTreeMap<NodeId, SystemTime>,
    /// The entries of `since`, ordered by time, so that a change of one node does not visit all.
    by_time: BTreeSet<(SystemTime, NodeId)>,
}

impl Returns {
    /// Treats all nodes that accept tasks as just returned, because a new leader does not know
    /// which ones came back recently. If the tasks are spread evenly, nothing moves.
    fn of(tables: &Tables, now: SystemTime) -> Returns {
        let accepting = tables.all::<Node>().filter(|node| node_accepts_tasks(node));
        let mut returns = Returns::default();
        accepting
            .filter_map(|node| node.id.parse().ok())
            .for_each(|node| returns.insert(node, now));
        returns
    }

    fn insert(&mut self, node: NodeId, since: SystemTime) {
        self.remove(&node);
        self.since.insert(node, since);
        self.by_time.insert((since, node));
    }

    fn remove(&mut self, node: &NodeId) {
        if let Some(since) = self.since.remove(node) {
            self.by_time.remove(&(since, *node));
        }
    }

    fn observe(&mut self, commit: &Commit, now: SystemTime) {
        for event in &commit.events {
            let Event::Node(change) = event else { continue };
            let accepts = |node: &Option<Arc<Node>>| {
                node.as_ref().is_some_and(|node| node_accepts_tasks(node))
            };
            match (accepts(&change.old), accepts(&change.new)) {
                (false, true) => self.insert(NodeId(change.id), now),
                (_, false) => self.remove(&NodeId(change.id)),
                (true, true) => {}
            }
        }
    }

    /// Returns the time at which all returned nodes have been up for long enough.
    fn due_at(&self) -> Option<SystemTime> {
        self.by_time.last().map(|(since, _)| *since + STAY_MIN)
    }
}

/// Runs while this manager leads. Never returns; safe to drop: the next leader begins again.
pub async fn rebalance_on_return(store: Store, clock: Clock) {
    loop {
        let (view, mut watcher) = store.watch(Selector::kinds(&[Kind::Node]));
        let mut returns = Returns::of(&view, clock.now());
        drop(view);
        loop {
            let due = returns.due_at();
            let stayed = async {
                match due {
                    Some(at) => clock.sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                commit = watcher.next() => match commit {
                    Ok(commit) => returns.observe(&commit, clock.now()),
                    // Fell behind: begin again from a view.
                    Err(_) => break,
                },
                () = stayed => {
                    returns = Returns::default();
                    spread_evenly(&store, clock.now()).await;
                }
            }
        }
    }
}

fn services_to_spread(tables: &Tables) -> Vec<ServiceId> {
    let stops = list_readable::<MachineStop>(tables, &[]).filter(|stop| stop.returned_at != 0);
    let moved = BTreeSet::from_iter(stops.flat_map(|stop| stop.service_ids));
    let mut services = Vec::new();
    for service in tables.all::<Service>().filter(|service| !needs_local_data(service)) {
        // The other replicas serve while one moves.
        let has_several = service.spec.as_ref().and_then(replicas).is_some_and(|count| count > 1);
        let is_labelled = ServiceSettings::of_service(service).rebalance.get().is_some();
        if is_labelled || has_several && moved.contains(&service.id) {
            services.extend(service.id.parse::<ServiceId>().ok());
        }
    }
    services
}

/// Plans moves that rebalance the services. A refused write is not retried, because the next leader
/// checks again, as does the next return of a node.
async fn spread_evenly(store: &Store, now: SystemTime) {
    let view = store.view();
    let services = services_to_spread(&view);
    if services.is_empty() {
        return;
    }
    // A large cluster takes a while.
    let planning = skep_host::spawn_blocking(move || rebalance(&view, &services, now));
    let moves = planning.await.unwrap_or_default();
    if moves.is_empty() {
        return;
    }
    tracing::info!(tasks = moves.len(), "spreading tasks evenly after the return of a node");
    for result in store.batch_of_any_size(&moves, mark).await {
        if let Err(error) = result {
            tracing::debug!(%error, "a task was not marked to move");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)
    }

    #[test]
    fn a_node_that_comes_and_goes_is_never_waited_out() {
        let mut returns = Returns::default();
        let [good, bad]: [NodeId; 2] = ["good", "bad"].map(|id| id.parse().unwrap());
        assert_eq!(returns.due_at(), None);
        returns.insert(good, at(0));
        for minute in 0..20 {
            returns.insert(bad, at(60 * minute));
            assert!(returns.due_at() > Some(at(60 * minute + 60)), "it may go again");
            returns.remove(&bad);
            assert_eq!(returns.due_at(), Some(at(300)), "while it is away, the others count");
        }
    }
}
