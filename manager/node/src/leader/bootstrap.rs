//! The first write of a leadership: it creates the objects that every cluster needs, and repairs
//! what a recovery left.

use std::{sync::Arc, time::Duration};

use rand::rngs::StdRng;
use skep_objects::cluster;
use skep_proto::swarmkit::{Cluster, Network, Node, NodeRole, node_status};
use skep_store::{By, StoreError, Tx, UpdateError};
use skep_work::Activity;
use tracing::{error, info};

use super::{LeaderContext, defaults};

/// Delay before the write is retried.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Writes the objects that every cluster needs. Retries until it succeeds or leadership ends.
pub(super) async fn run(context: &LeaderContext) {
    let mut rng = context.manager.random.rng();
    loop {
        let result = context.manager.store.update(|tx| write_missing(tx, context, &mut rng)).await;
        if result.is_ok() {
            Activity::LeaderStart.succeeded();
        }
        match result {
            Ok(true) => {
                return info!(cluster = %context.cluster_id, "initial objects written");
            }
            Ok(false) => return,
            Err(error @ (UpdateError::Refused(_) | UpdateError::Unknown)) => {
                tracing::debug!(%error, "writing the initial objects was refused; retrying");
            }
            Err(error) => {
                error!(failing = Activity::LeaderStart.id(), %error, "writing the initial objects failed; retrying")
            }
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Writes missing objects. Returns whether there were any.
fn write_missing(
    tx: &mut Tx,
    context: &LeaderContext,
    rng: &mut StdRng,
) -> Result<bool, StoreError> {
    let mut wrote = false;
    if let Some(seed) = &context.seed
        && cluster::get(tx).is_none()
    {
        tx.create(defaults::cluster(seed))?;
        tx.create(defaults::ingress(seed, rng))?;
        wrote = true;
    }
    if cluster::get(tx).is_some()
        && tx.get::<Node>(&context.node_id).is_none()
        && context.seed.is_some()
    {
        let port = cluster::get(tx).map_or(0, |c| c.vxlanudp_port);
        tx.create(defaults::founder(context.node_id, context.availability, port))?;
        wrote = true;
    }

    skep_records::settings::reconcile(tx)?;
    wrote |= add_blacklist_expiry(tx)?;
    wrote |= keep_last_manager(tx, context)?;
    wrote |= mark_lost_managers(tx, context)?;

    for network in defaults::predefined_networks(rng) {
        let name = network.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
        let name = name.map(|annotations| annotations.name.clone()).unwrap_or_default();
        if tx.find_one::<Network>(By::Name(name)).is_none() {
            tx.create(network)?;
            wrote = true;
        }
    }
    Ok(wrote)
}

/// Gives an expiry to blacklist entries that stock managers or version 0.1 wrote without one: see
/// [`cluster::NEVER`].
fn add_blacklist_expiry(tx: &mut Tx) -> Result<bool, StoreError> {
    let is_undated = |cluster: &&Arc<Cluster>| {
        cluster.blacklisted_certificates.values().any(|entry| entry.expiry.is_none())
    };
    let Some(mut dated) = cluster::get(tx).filter(is_undated).map(|found| Cluster::clone(found))
    else {
        return Ok(false);
    };
    for entry in dated.blacklisted_certificates.values_mut() {
        entry.expiry.get_or_insert(cluster::NEVER);
    }
    tx.update(dated)?;
    Ok(true)
}

/// Cancels the demotion of this node if it is the only member of the raft group, which happens when
/// the others were lost during the demotion. Returns whether it wrote.
fn keep_last_manager(tx: &mut Tx, context: &LeaderContext) -> Result<bool, StoreError> {
    if context.manager.group.members().len() != 1 {
        return Ok(false);
    }
    let Some(node) = tx.get::<Node>(&context.node_id) else { return Ok(false) };
    let mut node = Node::clone(node);
    let Some(spec) = &mut node.spec else { return Ok(false) };
    if spec.desired_role() == NodeRole::Manager {
        return Ok(false);
    }
    spec.set_desired_role(NodeRole::Manager);
    tx.update(node)?;
    Ok(true)
}

/// If this manager is the only member of the raft group, other managers were lost and their members
/// dropped. Marks their nodes as not ready, so that an operator can remove them at once.
fn mark_lost_managers(tx: &mut Tx, context: &LeaderContext) -> Result<bool, StoreError> {
    if context.manager.group.members().len() != 1 {
        return Ok(false);
    }
    let own = context.node_id.to_string();
    let is_lost = |node: &&Arc<Node>| {
        let wanted = node.spec.as_ref().is_some_and(|s| s.desired_role() == NodeRole::Manager);
        node.id != own && wanted && node.is_ready() && node.role() == NodeRole::Manager
    };
    let lost: Vec<_> = tx.all::<Node>().filter(is_lost).map(|node| Node::clone(node)).collect();
    let any = !lost.is_empty();
    for mut node in lost {
        let status = node.status.get_or_insert_default();
        status.set_state(node_status::State::Unknown);
        status.message = "no member of the raft group any more".to_owned();
        tx.update(node)?;
    }
    Ok(any)
}
