//! Fast raft timing. A label of the cluster enables it, and the leader removes the label while a
//! stock manager is a member.
//!
//! With fast timing the group also compresses large log entries. Stock managers support neither, so
//! the label is removed before one is admitted. This loop removes it if an earlier version has
//! admitted one.

use std::{convert::Infallible, sync::Arc, time::Duration};

use skep_objects::cluster;
use skep_proto::swarmkit::{Cluster, ClusterSpec};
use skep_raft_group::{RaftGroup, RaftGroupError};
use skep_store::{Store, Tables, Tx, UpdateError};
use tracing::info;

/// The label that sets the raft timing; without it the group uses SwarmKit's.
pub const TIMING_LABEL: &str = "skep.raft.timing";
/// Value of [`TIMING_LABEL`]: 100 ms ticks and PreVote, for groups without stock managers.
pub const TIMING_FAST: &str = "fast";

/// Pause before a write that did not succeed is tried again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Returns whether the spec selects fast raft timing: its `TIMING_LABEL` is `TIMING_FAST`.
pub fn ticks_fast(spec: &ClusterSpec) -> bool {
    let labels = spec.annotations.as_ref().map(|annotations| &annotations.labels);
    labels.and_then(|labels| labels.get(TIMING_LABEL)).is_some_and(|value| value == TIMING_FAST)
}

/// Whether the cluster uses fast timing. A manager without the cluster object uses SwarmKit's
/// timing, which only makes it slower to campaign.
pub fn is_fast(tables: &Tables) -> bool {
    cluster::get(tables).is_some_and(|cluster| cluster.spec.as_ref().is_some_and(ticks_fast))
}

/// Switches the group to SwarmKit's timing, for stock managers.
pub async fn slow_down(store: &Store) -> Result<(), UpdateError<Infallible>> {
    if is_fast(&store.view()) {
        info!("switching the raft group to SwarmKit's timing for a stock manager");
        store.update(remove_label).await?;
    }
    Ok(())
}

fn remove_label(tx: &mut Tx) -> Result<(), Infallible> {
    let Some(mut cluster) = cluster::get(tx).map(|cluster| Cluster::clone(cluster)) else {
        return Ok(());
    };
    let annotations = cluster.spec.as_mut().and_then(|spec| spec.annotations.as_mut());
    if annotations.is_some_and(|annotations| annotations.labels.remove(TIMING_LABEL).is_some()) {
        // The object exists, and the store has no rule about this label.
        let _ = tx.update(cluster);
    }
    Ok(())
}

/// Checks for stock managers after each change of the group.
pub async fn run(store: Store, group: Arc<dyn RaftGroup>) {
    loop {
        let stock = is_fast(&store.view())
            && matches!(group.check_all_ours().await, Err(RaftGroupError::StockManager { .. }));
        if stock && slow_down(&store).await.is_err() {
            tokio::time::sleep(RETRY_PAUSE).await;
            continue;
        }
        group.changed().await;
    }
}

#[cfg(test)]
mod tests {
    use rand::{SeedableRng as _, rngs::StdRng};
    use skep_proto::swarmkit::Annotations;
    use skep_raft_group::testing::TestGroup;
    use skep_store::{Kind, Selector, solo::lead_alone};

    use super::*;

    #[tokio::test]
    async fn a_stock_manager_that_is_found_slows_the_group_down() {
        let clock = Arc::new(|| std::time::SystemTime::UNIX_EPOCH);
        let store = Store::new(clock, StdRng::seed_from_u64(1));
        let _solo = lead_alone(&store);
        let labels = [(TIMING_LABEL.to_owned(), TIMING_FAST.to_owned())].into();
        let annotations = Some(Annotations { labels, ..Default::default() });
        let spec = Some(ClusterSpec { annotations, ..Default::default() });
        let cluster = Cluster { id: "c".into(), spec, ..Default::default() };
        store.update(|tx| tx.create(cluster)).await.unwrap();
        let group = Arc::new(TestGroup::of(&["n1"]));
        let running = tokio::spawn(run(store.clone(), group.clone()));
        tokio::task::yield_now().await;
        assert!(is_fast(&store.view()));
        let (_, mut watcher) = store.watch(Selector::kinds(&[Kind::Cluster]));
        group.set_stock(Some("n2"));
        group.join(2, "n2");
        watcher.next().await.unwrap();
        assert!(!is_fast(&store.view()));
        running.abort();
    }
}
