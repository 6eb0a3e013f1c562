//! What only the leader does: it writes the first objects of a new cluster, and runs the control
//! loops.
//!
//! [`lead`] starts when this manager leads and has applied everything up to its election, and is
//! dropped when the leadership ends. The control loops are listed in `loops`, and communicate only
//! through the store.

mod bootstrap;
pub mod defaults;
mod lifecycle;
mod loops;
mod maintenance;

use std::sync::Arc;

use rand::Rng as _;
use skep_allocator::AllocatorStatus;
use skep_ca::{Clock, SecurityConfig};
use skep_control::random::RandomSource;
use skep_deployments::Deployer;
use skep_dispatcher::{DispatcherConfig, DispatcherMetrics, DispatcherService};
use skep_membership::authority;
use skep_plugin_client::Plugins;
use skep_proto::{
    ids::{ClusterId, NodeId},
    swarmkit::node_spec,
};
use skep_raft_group::RaftGroup;
use skep_resource_usage::Reports;
use skep_rpc_node_calls::{containers::Links, logs::LogBroker};
use skep_store::Store;
use tokio_util::sync::CancellationToken;

use self::defaults::ClusterSeed;
use crate::diagnosis::DiagnosisService;

/// The dependencies of a manager's services.
#[derive(Clone)]
pub struct ManagerContext {
    /// The cluster's objects.
    pub store: Store,
    /// The raft group.
    pub group: Arc<dyn RaftGroup>,
    /// The time of day.
    pub clock: Clock,
    /// The source of all random numbers.
    pub random: RandomSource,
    /// Services that work only while this manager leads.
    pub services: LeaderServices,
    /// The backups in the swarm's repository. They too work only on the leader.
    pub backups: skep_backups::Backups,
    /// The images that the managers keep.
    pub images: skep_images::Images,
}

/// The dependencies of the leader's control loops.
#[derive(Clone)]
pub struct LeaderContext {
    /// The dependencies that the loops share with the services.
    pub manager: ManagerContext,
    /// The source of notifications.
    pub diagnosis: DiagnosisService,
    /// Updates of images, and reboots.
    pub maintenance: skep_maintenance::Maintenance,
    /// The cluster.
    pub cluster_id: ClusterId,
    /// This node.
    pub node_id: NodeId,
    /// The first objects of a new cluster. Set on the manager that created it, until the process
    /// ends.
    pub seed: Option<Arc<ClusterSeed>>,
    /// The availability of the node that creates the cluster.
    pub availability: node_spec::Availability,
}

/// Services that answer on every manager and work only on the leader.
#[derive(Clone)]
pub struct LeaderServices {
    /// The dispatcher, which holds the sessions of nodes.
    pub dispatcher: DispatcherService,
    /// The broker that passes the logs of tasks to clients.
    pub logs: LogBroker,
    /// The certificate authority, which issues node certificates.
    pub authority: authority::Authority,
    /// What the allocator knows: full networks, and nodes that wait for addresses.
    pub allocator: AllocatorStatus,
    /// The deployer, which runs the deployments of stacks.
    pub deployer: Deployer,
    /// The usage of tasks, for the autoscaler. Every manager has it.
    pub reports: Reports,
    /// The links that bring those reports. They also work on every manager.
    pub links: Links,
    /// The certificates of services, and their proxies.
    pub https: skep_https::Https,
    /// Messages to chat rooms and webhooks.
    pub notifier: skep_notify::Notifier,
    /// CSI plugins and secret drivers.
    pub plugins: Plugins,
}

/// Runs the control loops. Returns only if one of them returns, which is a bug; the result is that
/// loop's name.
pub async fn lead(context: LeaderContext) -> &'static str {
    bootstrap::run(&context).await;
    lifecycle::run(loops::all(&context)).await
}

impl LeaderServices {
    /// Returns access to the volumes of the nodes that are linked to this manager.
    pub fn volumes(&self, store: Store) -> skep_volumes::Volumes {
        skep_volumes::Volumes {
            store,
            reports: self.reports.clone(),
            nodes: Arc::new(self.links.clone()),
        }
    }

    /// Creates the services of one manager.
    pub fn new(
        store: &Store,
        group: &Arc<dyn RaftGroup>,
        security: &SecurityConfig,
        clock: &Clock,
        random: &RandomSource,
        plugins: &Plugins,
        stop: &CancellationToken,
    ) -> LeaderServices {
        let reports = Reports::default();
        let links = Links::new(store.clone(), reports.clone(), stop.clone());

        let node_id = security.identity().node_id;
        let dispatcher = DispatcherService::new(DispatcherConfig {
            store: store.clone(),
            group: Arc::clone(group),
            node_id,
            clock: clock.clone(),
            seed: random.rng().next_u64(),
            metrics: DispatcherMetrics::default(),
            plugins: plugins.clone(),
            daemons: Some(Arc::new(links.clone())),
        });

        let authority = authority::Authority::new(
            store.clone(),
            security.clone(),
            clock.clone(),
            random.clone(),
        );

        let nodes = Arc::new(links.clone());
        let volumes =
            skep_volumes::Volumes { store: store.clone(), reports: reports.clone(), nodes };

        LeaderServices {
            https: skep_https::Https::new(store.clone(), clock.clone(), Arc::new(links.clone())),
            notifier: skep_notify::Notifier::new(store.clone(), group.clone(), clock.clone()),
            plugins: plugins.clone(),
            links,
            reports,
            dispatcher,
            logs: LogBroker::new(store.clone(), clock.clone()),
            authority,
            allocator: AllocatorStatus::default(),
            deployer: Deployer::new(store.clone(), clock.clone(), random.rng())
                .with_volumes(volumes),
        }
    }
}
