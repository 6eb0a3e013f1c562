//! What only the leader does: it writes the first objects of a new cluster, and runs the control loops.
//!
//! [`lead`] starts when this manager leads and has applied everything up to its election, and is dropped when the
//! leadership ends. The control loops communicate only through the store.

mod dead_managers;
pub mod defaults;
pub mod raft_timing;

use std::{sync::Arc, time::Duration};

use rand::{SeedableRng as _, rngs::StdRng};
use skep_allocator::AllocatorStatus;
use skep_ca::{Clock, SecurityConfig};
use skep_dispatcher::{DispatcherConfig, DispatcherMetrics, DispatcherService};
use skep_objects::cluster;
use skep_proto::{
    ids::{ClusterId, NodeId},
    swarmkit::{Cluster, Network, Node, NodeRole, node_spec, node_status},
};
use skep_raft_group::RaftGroup;
use skep_store::{By, Store, StoreError, Tx, UpdateError};
use tokio::task::JoinError;
use tokio_util::task::AbortOnDropHandle;
use tracing::{error, info};

use self::defaults::ClusterSeed;
use crate::{
    authority,
    backup::former_members,
    keys,
    logs::{self, LogBroker},
    roles,
};

/// Pause before the first write of a leadership is tried again.
const BOOTSTRAP_RETRY: Duration = Duration::from_millis(200);

/// What the services of every manager use.
#[derive(Clone)]
pub struct ManagerContext {
    /// The cluster's objects.
    pub store: Store,
    /// The raft group.
    pub group: Arc<dyn RaftGroup>,
    /// The time of day.
    pub clock: Clock,
    /// Services that work only while this manager leads.
    pub services: LeaderServices,
}

/// What the control loops of the leader use.
#[derive(Clone)]
pub struct LeaderContext {
    /// What they share with the services.
    pub manager: ManagerContext,
    /// The cluster.
    pub cluster_id: ClusterId,
    /// This node.
    pub node_id: NodeId,
    /// The first objects of a new cluster. Set on the manager that created it, until the process ends.
    pub seed: Option<Arc<ClusterSeed>>,
    /// The availability of the node that creates the cluster.
    pub availability: node_spec::Availability,
}

/// Services that answer on every manager and work only on the leader.
#[derive(Clone)]
pub struct LeaderServices {
    /// Sessions of nodes.
    pub dispatcher: DispatcherService,
    /// Logs of tasks.
    pub logs: LogBroker,
    /// Certificates.
    pub authority: authority::Authority,
    /// What the allocator knows: full networks, and nodes that wait for addresses.
    pub allocator: AllocatorStatus,
}

/// Runs the control loops. None of them returns normally.
pub async fn lead(context: LeaderContext) {
    bootstrap(&context).await;
    let ManagerContext { store, group, clock, services } = context.manager;
    let cache = services.allocator.cache();
    // A task of its own: sessions must not wait while the other loops go through all objects.
    let dispatcher = tokio::spawn(skep_dispatcher::run(services.dispatcher.clone()));
    tokio::select! {
        ended = AbortOnDropHandle::new(dispatcher) => {
            if let Err(Ok(panic)) = ended.map_err(JoinError::try_into_panic) {
                std::panic::resume_unwind(panic);
            }
        }
        () = logs::run(services.logs.clone()) => {}
        () = roles::run(store.clone(), group.clone()) => {}
        () = dead_managers::run(store.clone(), group.clone()) => {}
        () = raft_timing::run(store.clone(), group.clone()) => {}
        () = former_members::watch(store.clone(), group, |found| services.dispatcher.set_duplicate_swarm(found)) => {}
        () = skep_allocator::run(store.clone(), services.allocator.clone()) => {}
        () = keys::run(store.clone(), StdRng::from_os_rng()) => {}
        () = skep_orchestrator::run(store.clone(), cache, clock.clone(), StdRng::from_os_rng()) => {}
        () = skep_orchestrator::rebalance_on_return(store.clone(), clock.clone()) => {}
        () = skep_scheduler::run(store.clone(), clock) => {}
        () = skep_scheduler::enforcer::run(store.clone()) => {}
        () = services.authority.sign() => {}
        () = services.authority.rotate() => {}
    }
}

/// Writes the objects that every cluster needs. Retries until it succeeds or leadership ends.
async fn bootstrap(context: &LeaderContext) {
    loop {
        let result = context
            .manager
            .store
            .update(|tx| write_missing(tx, context, &mut StdRng::from_os_rng()))
            .await;
        match result {
            Ok(true) => {
                return info!(cluster = %context.cluster_id, "initial objects written");
            }
            Ok(false) => return,
            Err(error @ (UpdateError::Refused(_) | UpdateError::Unknown)) => {
                tracing::debug!(%error, "writing the initial objects was refused; retrying");
            }
            Err(error) => {
                error!(failing = "leader-start", %error, "writing the initial objects failed; retrying")
            }
        }
        tokio::time::sleep(BOOTSTRAP_RETRY).await;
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
    wrote |= date_blacklist(tx)?;
    wrote |= keep_last_manager(tx, context)?;
    wrote |= give_up_lost_managers(tx, context)?;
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

/// Gives an expiry to blacklist entries that stock managers or version 0.1 wrote without one: see [`cluster::NEVER`].
fn date_blacklist(tx: &mut Tx) -> Result<bool, StoreError> {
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

/// The only member of the raft group must be a manager, even if it was being demoted before the others were lost.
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

/// If this manager is the only member of the raft group, other managers were lost and their members dropped. Marks
/// their nodes as not ready, so that an operator can remove them at once.
fn give_up_lost_managers(tx: &mut Tx, context: &LeaderContext) -> Result<bool, StoreError> {
    if context.manager.group.members().len() != 1 {
        return Ok(false);
    }
    let own = context.node_id.to_string();
    let is_lost = |node: &&Arc<Node>| {
        let wanted = node.spec.as_ref().is_some_and(|s| s.desired_role() == NodeRole::Manager);
        let ready = node.status.as_ref().is_some_and(|s| s.state() == node_status::State::Ready);
        node.id != own && wanted && ready && node.role() == NodeRole::Manager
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

impl LeaderServices {
    /// For one manager.
    pub fn new(
        store: &Store,
        group: &Arc<dyn RaftGroup>,
        security: &SecurityConfig,
        clock: &Clock,
    ) -> LeaderServices {
        let node_id = security.identity().node_id;
        let dispatcher = DispatcherService::new(DispatcherConfig {
            store: store.clone(),
            group: Arc::clone(group),
            node_id,
            seed: rand::random(),
            metrics: DispatcherMetrics::default(),
        });
        let authority = authority::Authority::new(store.clone(), security.clone(), clock.clone());
        LeaderServices {
            dispatcher,
            logs: LogBroker::new(store.clone(), clock.clone()),
            authority,
            allocator: AllocatorStatus::default(),
        }
    }
}
