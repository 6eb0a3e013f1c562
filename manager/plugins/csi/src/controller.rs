//! Runs a worker for each volume, and wakes it when something changes.

use std::sync::Arc;

use futures::future::BoxFuture;
use skep_plugin_client::{BACKOFF, Plugins};
use skep_proto::{ids::VolumeId, skep::ClusterVolumeRecord, swarmkit::Volume};
use skep_raft_group::RaftGroup;
use skep_store::{Event, Kind, Selector, Store, Tables};
use skep_work::{Activity, Workers};
use tokio::sync::Semaphore;

use crate::worker::{Context, VolumeWorker};

/// Concurrent calls, without slow ones. Each has a connection.
pub(crate) const CALLS_MAX: usize = 64;

/// Serves the cluster volumes while this manager leads. Never returns; safe to drop.
pub fn run(store: Store, group: Arc<dyn RaftGroup>, plugins: Plugins) -> BoxFuture<'static, ()> {
    Box::pin(follow_changes(store, group, plugins))
}

async fn follow_changes(store: Store, group: Arc<dyn RaftGroup>, plugins: Plugins) {
    let context = Arc::new(Context { store, group, plugins, calls: Semaphore::new(CALLS_MAX) });
    let mut workers = Workers::new(Activity::ClusterVolumes, BACKOFF);
    loop {
        // A swarm without volumes does not pay for another watch of its tasks.
        let is_idle = workers.is_empty();
        let kinds: &[Kind] =
            if is_idle { &[Kind::Volume] } else { &[Kind::Volume, Kind::Task, Kind::Node] };
        let (view, mut watcher) = context.store.watch(Selector::kinds(kinds));
        let mut changed = all(&view);
        changed.extend(workers.keys());
        drop(view);
        loop {
            for id in changed.drain(..) {
                workers.wake(id, |wakes| VolumeWorker::new(context.clone(), id, wakes));
            }
            if workers.is_empty() != is_idle {
                break;
            }
            tokio::select! {
                _ = workers.next_ended() => {}
                commit = watcher.next() => {
                    let Ok(commit) = commit else { break };
                    let events = commit.events.iter();
                    changed.extend(events.flat_map(|event| affected(&context.store, event)));
                }
            }
        }
    }
}

/// Returns the IDs of all cluster volumes, including removed ones that still have a record.
fn all(tables: &Tables) -> Vec<VolumeId> {
    let records = skep_records::list_readable::<ClusterVolumeRecord>(tables, &[]);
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
