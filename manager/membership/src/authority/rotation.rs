//! The root rotation loop: asks nodes with an old certificate to renew it, and ends the rotation
//! when all are up to date. A node that is down delays it until it comes back or is removed.

use std::time::Duration;

use skep_ca::{
    root::RootError,
    rotation::{ExpectedTls, Issuer, finish, needs_renewal, rotate_batch, target_issuer},
};
use skep_objects::cluster;
use skep_proto::{
    ids::{ClusterId, NodeId},
    swarmkit::{Cluster, IssuanceStatus, Node, RootCa, issuance_status::State},
};
use skep_store::{Commit, Event, Kind, Selector, Store, StoreError, Tables, UpdateError};
use skep_work::Activity;

use super::{join_admission::state, signers::with_source};

/// Delay between two rounds of a rotation.
const ROUND_INTERVAL: Duration = Duration::from_secs(3);
/// The nodes that renew in a round, if the leader has the key of the new root.
const ROUND_NODES: usize = 500;
/// An external CA gets ten requests a second, as from a stock manager.
const EXTERNAL_ROUND_NODES: usize = 30;

/// The next step of a rotation.
#[derive(Clone, Debug, PartialEq)]
enum Round {
    /// No rotation is in progress.
    Idle,
    /// Ask these nodes to renew. Empty if all remaining ones have been asked.
    Ask(Vec<NodeId>),
    /// All nodes are up to date: the rotation can end.
    Finish,
}

/// Carries out rotations. Never returns; safe to drop: the next leader continues.
pub async fn run(store: Store, cluster_id: ClusterId) {
    loop {
        let (view, mut watcher) = store.watch(Selector::kinds(&[Kind::Cluster]));
        let mut rotating = is_rotating(cluster::get(&view).map(|c| &**c));
        drop(view);
        loop {
            tokio::select! {
                commit = watcher.next() => match commit {
                    Ok(commit) => rotating = after(&commit, &cluster_id).unwrap_or(rotating),
                    Err(_) => break,
                },
                () = tokio::time::sleep(ROUND_INTERVAL), if rotating => {
                    if let Err(error) = round(&store, &cluster_id).await {
                        tracing::warn!(failing = Activity::CertificateSigning.id(), error = %with_source(&error), "a round of the root rotation failed; it is tried again");
                    }
                }
            }
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum RoundError {
    #[error("the new root CA cannot be used")]
    Root(#[from] RootError),
    #[error("the rotation was not written")]
    Store(#[from] UpdateError<StoreError>),
}

async fn round(store: &Store, cluster_id: &ClusterId) -> Result<(), RoundError> {
    let view = store.view();
    let Some(present) = cluster::get(&view).and_then(|cluster| cluster.root_ca.clone()) else {
        return Ok(());
    };
    if present.root_rotation.is_none() {
        return Ok(());
    }
    let target = target_issuer(&present)?;
    let decision = decide(&view, &present, &target);
    drop(view);
    match decision {
        Round::Idle => {}
        Round::Ask(nodes) => ask(store, nodes, &target).await?,
        Round::Finish => {
            if end(store, cluster_id, &present, &target).await? {
                tracing::info!(
                    "the root rotation has ended: the new root is in use, with new join tokens"
                );
            }
        }
    }
    Ok(())
}

fn decide(tables: &Tables, root: &RootCa, target: &Issuer) -> Round {
    if root.root_rotation.is_none() {
        return Round::Idle;
    }
    let expected = ExpectedTls::of(root);
    if !tables.all::<Node>().any(|node| expected.is_late(node)) {
        return Round::Finish;
    }
    let has_key = root.root_rotation.as_ref().is_some_and(|new| !new.ca_key.is_empty());
    let count = if has_key { ROUND_NODES } else { EXTERNAL_ROUND_NODES };
    let nodes = rotate_batch(tables.all::<Node>().map(|node| &**node), target, count);
    Round::Ask(nodes.iter().filter_map(|node| node.id.parse().ok()).collect())
}

async fn ask(
    store: &Store,
    nodes: Vec<NodeId>,
    target: &Issuer,
) -> Result<(), UpdateError<StoreError>> {
    let results = store.batch_of_any_size(&nodes, |tx, node_id| {
        // Check again: the node may have renewed in the meantime.
        let still = tx.get::<Node>(node_id).is_some_and(|node| {
            needs_renewal(node, target)
                && !matches!(state(node), State::Renew | State::Pending | State::Rotate)
        });
        if !still {
            return Ok(());
        }
        tx.modify::<Node>(node_id, |node| {
            let certificate = node.certificate.get_or_insert_default();
            certificate.status =
                Some(IssuanceStatus { state: State::Rotate.into(), err: String::new() });
        })
        .map(|_| ())
    });
    results.await.into_iter().collect()
}

/// Ends the rotation, unless it was replaced by another or some node is not up to date. Returns
/// whether it did.
async fn end(
    store: &Store,
    cluster_id: &ClusterId,
    decided_on: &RootCa,
    target: &Issuer,
) -> Result<bool, UpdateError<StoreError>> {
    store
        .update(|tx| {
            let Some(present) = cluster::get(tx) else { return Ok(false) };
            let requires_fips = present.fips;
            let Some(root) = &present.root_ca else { return Ok(false) };
            if root.root_rotation != decided_on.root_rotation
                || decide(tx, root, target) != Round::Finish
            {
                return Ok(false);
            }
            let Some(done) = finish(root, requires_fips) else { return Ok(false) };
            tx.modify::<Cluster>(cluster_id, |cluster| cluster.root_ca = Some(done))?;
            Ok(true)
        })
        .await
}

fn is_rotating(cluster: Option<&Cluster>) -> bool {
    cluster.and_then(|c| c.root_ca.as_ref()).is_some_and(|root| root.root_rotation.is_some())
}

/// Returns whether a rotation is in progress after the commit, or `None` if the cluster object did
/// not change.
fn after(commit: &Commit, cluster_id: &ClusterId) -> Option<bool> {
    commit.events.iter().rev().find_map(|event| match event {
        Event::Cluster(change) if change.id == (*cluster_id).into() => {
            Some(is_rotating(change.new.as_deref()))
        }
        _ => None,
    })
}
