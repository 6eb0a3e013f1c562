//! Writes clones into the label of their node, and takes them out when they are gone.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use skep_objects::node::clones::{self, CLONES_MAX, Machine};
use skep_proto::{ids::NodeId, swarmkit::Node};
use skep_store::{StoreError, Tables};
use tokio::{sync::Notify, time::sleep};

use super::Claim;
use crate::leadership::Leadership;

/// A clone is forgotten when it has made no claim for this long while the original answered. That
/// covers its reboot: a running one claims at least every 15 s.
pub const FORGET_DELAY: Duration = Duration::from_secs(90);
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The listed clones, by the node that lists them, with the time of their last claim.
pub struct ListedClones {
    last_claims: Mutex<BTreeMap<(NodeId, Machine), Duration>>,
    added: Notify,
}

impl ListedClones {
    /// Reads the clones that earlier leaders have listed.
    pub fn new(tables: &Tables) -> ListedClones {
        let mut last_claims = BTreeMap::new();
        for node in tables.all::<Node>() {
            let Ok(id) = node.id.parse() else { continue };
            let listed = clones::listed(node).into_iter();
            last_claims.extend(listed.map(|clone| ((id, clone), Duration::ZERO)));
        }
        ListedClones { last_claims: Mutex::new(last_claims), added: Notify::new() }
    }
}

/// Notes that a listed clone still runs.
pub(super) fn note_claim(leadership: &Leadership, claim: &Claim<'_>) {
    let Some(node) = listing_node(leadership, claim) else { return };
    let listed = &leadership.listed_clones;
    listed.last_claims.lock().insert((node, claim.machine.clone()), leadership.listened());
    listed.added.notify_one();
}

/// Lists the claimant as a clone. If the write fails, its next claim repeats it.
pub(super) async fn add(leadership: &Leadership, claim: &Claim<'_>) {
    let Some(node) = listing_node(leadership, claim) else { return };
    note_claim(leadership, claim);

    let add = |listed: &mut Vec<Machine>| {
        if !listed.contains(&claim.machine) && listed.len() < CLONES_MAX {
            listed.push(claim.machine.clone());
        }
    };
    if change_label(leadership, node, add).await == Some(true) {
        tracing::warn!(%node, clone = %claim.machine, "a second machine has the identity of this node; refusing it");
    }
}

/// Takes the clones that are gone out of the labels. Never returns.
pub async fn forget_silent(leadership: &Leadership) {
    let ListedClones { last_claims, added } = &leadership.listed_clones;
    loop {
        if last_claims.lock().is_empty() {
            added.notified().await;
        }
        sleep(CHECK_INTERVAL).await;

        for (node, clone) in silent_clones(leadership) {
            let remove = |listed: &mut Vec<Machine>| listed.retain(|other| *other != clone);
            if change_label(leadership, node, remove).await.is_some() {
                tracing::info!(%node, %clone, "the clone of this node is gone");
                last_claims.lock().remove(&(node, clone));
            }
        }
    }
}

/// Returns the clones to forget. Time in which the original is silent too does not count: after a
/// power cut, the clone may be the first to start.
fn silent_clones(leadership: &Leadership) -> Vec<(NodeId, Machine)> {
    let (now, view) = (leadership.listened(), leadership.store.view());
    let mut last_claims = leadership.listed_clones.last_claims.lock();
    last_claims.retain(|(node, _), _| view.get::<Node>(node).is_some());

    let mut silent = Vec::new();
    for ((node, clone), last_claim) in last_claims.iter_mut() {
        if !leadership.sessions.of(node).is_some_and(|session| session.is_answering(now)) {
            *last_claim = now;
        } else if now.saturating_sub(*last_claim) >= FORGET_DELAY {
            silent.push((*node, clone.clone()));
        }
    }
    silent
}

fn listing_node(leadership: &Leadership, claim: &Claim<'_>) -> Option<NodeId> {
    let view = leadership.store.view();
    clones::listing_node(&view, view.get::<Node>(&claim.node)?).id.parse().ok()
}

/// Changes the list in a node's label. Returns whether it differed, or `None` if the write failed.
async fn change_label(
    leadership: &Leadership,
    node: NodeId,
    change: impl FnOnce(&mut Vec<Machine>),
) -> Option<bool> {
    let written = leadership.store.update(|tx| -> Result<bool, StoreError> {
        let before = tx.get::<Node>(&node).map(|node| clones::listed(node));
        let Some(before) = before else { return Ok(false) };
        let mut after = before.clone();
        change(&mut after);
        if after == before {
            return Ok(false);
        }
        tx.modify::<Node>(&node, |node| clones::set_listed(node, &after)).map(|_| true)
    });
    let log = |error: &_| tracing::debug!(%node, %error, "cannot write the list of clones");
    written.await.inspect_err(log).ok()
}
