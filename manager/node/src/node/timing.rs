//! Applies the cluster's raft timing to this member, so that all members use the same.

use skep_objects::cluster;
use skep_raft::{NodeHandle, Settings, Timing};
use skep_store::{Kind, Selector, Store, Tables};

use skep_control::raft_timing::is_fast;

/// Returns the raft timing that the cluster's settings select.
pub fn timing(tables: &Tables) -> Timing {
    if is_fast(tables) { Timing::fast() } else { Timing::swarmkit() }
}

/// Applies the cluster's timing and snapshot settings.
pub async fn follow(store: &Store, raft: &NodeHandle) {
    loop {
        let (view, mut watcher) = store.watch(Selector::kinds(&[Kind::Cluster]));
        apply(&view, raft).await;
        drop(view);
        while watcher.next().await.is_ok() {
            apply(&store.view(), raft).await;
        }
    }
}

async fn apply(tables: &Tables, raft: &NodeHandle) {
    let Some(cluster) = cluster::get(tables) else { return };
    let spec = cluster.spec.as_ref().and_then(|spec| spec.raft.as_ref());
    let timing = timing(tables);
    // Clients that do not know these fields send zero.
    let or_default = |value: Option<u64>, default| value.filter(|&v| v != 0).unwrap_or(default);
    let defaults = skep_raft::Config::new(timing, 0);
    raft.configure(Settings {
        tick: timing.tick,
        pre_vote: timing.pre_vote,
        snapshot_entries: or_default(spec.map(|s| s.snapshot_interval), defaults.snapshot_entries),
        keep_entries: or_default(
            spec.map(|s| s.log_entries_for_slow_followers),
            defaults.keep_entries,
        ),
    })
    .await;
}
