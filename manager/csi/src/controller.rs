//! Runs a worker for each volume, and wakes it when something changes.

use std::{collections::BTreeMap, sync::Arc};

use futures::{StreamExt as _, stream::FuturesUnordered};
use skep_plugins::Plugins;
use skep_proto::{ids::VolumeId, skep::ClusterVolumeRecord, swarmkit::Volume};
use skep_raft_group::RaftGroup;
use skep_store::{Event, Kind, Selector, Store, Tables};
use tokio::sync::{Notify, Semaphore};

use crate::worker::{self, Context};

/// Concurrent calls, without slow ones. Each has a connection.
pub(crate) const CALLS_MAX: usize = 64;

/// Serves the cluster volumes while this manager leads. Never returns; safe to drop.
pub async fn run(store: Store, group: Arc<dyn RaftGroup>, plugins: Plugins) {
    let context = Context { store, group, plugins, calls: Semaphore::new(CALLS_MAX) };
    let mut workers = FuturesUnordered::new();
    let mut wakers: BTreeMap<VolumeId, Arc<Notify>> = BTreeMap::new();
    loop {
        // A swarm without volumes does not pay for another watch of its tasks.
        let is_idle = wakers.is_empty();
        let kinds: &[Kind] =
            if is_idle { &[Kind::Volume] } else { &[Kind::Volume, Kind::Task, Kind::Node] };
        let (view, mut watcher) = context.store.watch(Selector::kinds(kinds));
        let mut changed = all(&view);
        changed.extend(wakers.keys());
        drop(view);
        loop {
            for id in changed.drain(..) {
                let start = || {
                    let waker = Arc::new(Notify::new());
                    workers.push(worker::run(&context, id, waker.clone()));
                    waker
                };
                wakers.entry(id).or_insert_with(start).notify_one();
            }
            if wakers.is_empty() != is_idle {
                break;
            }
            tokio::select! {
                Some(id) = workers.next() => drop(wakers.remove(&id)),
                commit = watcher.next() => {
                    let Ok(commit) = commit else { break };
                    let events = commit.events.iter();
                    changed.extend(events.flat_map(|event| affected(&context.store, event)));
                }
            }
        }
    }
}

/// The volumes, and removed ones that still have a record.
fn all(tables: &Tables) -> Vec<VolumeId> {
    let records = skep_resources::list::<ClusterVolumeRecord>(tables, &[]).flatten();
    let ids = tables.all::<Volume>().map(|volume| volume.id.parse());
    ids.chain(records.map(|record| record.volume_id.parse())).flatten().collect()
}

fn affected(store: &Store, event: &Event) -> Vec<VolumeId> {
    match event {
        Event::Volume(change) => vec![change.id.into()],
        Event::Task(change) => {
            let attachments = change.object().into_iter().flat_map(|task| &task.volumes);
            attachments.flat_map(|attachment| attachment.id.parse()).collect()
        }
        Event::Node(change) if change.new.is_none() => all(&store.view()),
        _ => Vec::new(),
    }
}
