//! Connects the parts of a manager: the remote listener first, and once the raft node runs the
//! services and the loops.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use rand::rngs::StdRng;
use skep_api::{
    ChannelPool, Gateway, GatewayContext, Health, ManagerProcess, gateway::RefusedCalls,
    routes::Listener,
};
use skep_backups::{
    Backups, StockRestic,
    state::{BackupService, BackupSource},
};
use skep_ca::{Clock, KeyFile, SecurityConfig};
use skep_control::random::RandomSource;
use skep_images::{Images, ImagesConfig};
use skep_membership::gossip;
use skep_proto::swarmkit::node_spec::Availability;
use skep_raft::NodeHandle;
use skep_raft_group::RaftGroup;
use skep_relay::{OwnManager, Relay, Term};
use skep_store::Store;
use tokio::{runtime::Handle, sync::watch, task::JoinHandle, time::timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{Manager, ManagerTask, default_port::DefaultPort, open::RunningRaft};
use crate::{
    access::{Access, port::UserPort},
    audit::AuditLog,
    backup::former_members::FormerMembersService,
    diagnosis::{DiagnosisService, ManagerParts, Reporter},
    leader::{LeaderContext, LeaderServices, ManagerContext, defaults::ClusterSeed},
    node::{
        NodeError, NodeFiles,
        identity::{NodeIdentity, RaftLeader, StoreBlacklist},
        raft_admin::RaftAdminService,
        raft_group_handle::RaftGroupHandle,
        raft_thread::RaftThread,
        remote::{DeferredLeader, DeferredServices, Remote},
        run::{SettingsSync, run},
        services,
        watchdog::Watchdog,
    },
};

/// How long a manager that ends waits for the last answers of its listener. If the process ended
/// before, a follower could not tell that the write which it forwarded was refused, and would not
/// take it to the next leader.
const LAST_ANSWERS_TIMEOUT: Duration = Duration::from_millis(500);

/// The parts of a manager that exist before its raft node. The remote listener is one of them,
/// because the leader dials back while this manager joins.
pub struct Frontend {
    pub security: SecurityConfig,
    pub clock: Clock,
    random: RandomSource,
    pub store: Store,
    /// Connections to the other managers.
    pub pool: ChannelPool,
    pub advertise: String,
    pub process: ManagerProcess,
    /// The runtime of raft's thread, which lives as long as the listener.
    pub raft_runtime: Handle,
    /// The source of diagnosis reports, still without the parts that need the raft node.
    reporter: Reporter,

    identity: Arc<NodeIdentity>,
    gateway: GatewayContext,
    relay: Relay,
    user_port: Arc<UserPort>,
    services: DeferredServices,
    leader: DeferredLeader,
    listen_addr: SocketAddr,
    refused_calls: Arc<RefusedCalls>,
    has_fallback_port: bool,
    listener: ListenerTask,
}

/// The task of the remote listener. Dropping it closes the listener in the background.
struct ListenerTask {
    listening: DropGuard,
    task: JoinHandle<()>,
}

impl ListenerTask {
    async fn close(self) {
        drop(self.listening);
        // Streams may stay open for longer.
        let _ = timeout(LAST_ANSWERS_TIMEOUT, self.task).await;
    }
}

impl Frontend {
    /// Starts the remote listener, on which only Health answers for now.
    pub async fn listen(
        security: SecurityConfig,
        clock: Clock,
        remote: Remote,
        advertise: String,
        reporter: Reporter,

        stop: &CancellationToken,
    ) -> Result<Frontend, NodeError> {
        let raft_thread = RaftThread::start().await.map_err(|error| {
            let hint = "raise the limits of threads and open files";
            NodeError::Ended(format!("cannot start a thread for raft: {error}; {hint}"))
        })?;
        let raft_runtime = raft_thread.runtime().clone();

        let store_clock = clock.clone();
        let random = RandomSource::new(rand::make_rng::<StdRng>());
        let store = Store::new(Arc::new(move || store_clock.now()), random.rng());
        let pool = ChannelPool::new(Arc::new(security.clone()));
        let leader = DeferredLeader::default();
        let identity = Arc::new(NodeIdentity::new(security.clone(), advertise.clone()));
        let gateway = GatewayContext {
            identity: identity.clone(),
            blacklist: Arc::new(StoreBlacklist::new(store.clone())),
            leader: Arc::new(leader.clone()),
            pool: pool.clone(),
        };

        let node_id = security.identity().node_id.to_string();
        let process = ManagerProcess { node_id: node_id.clone(), instance: rand::random() };
        let services = DeferredServices::new(&Health::remote().with_process(process.clone()));

        // Closed only after leadership is handed over, which needs messages of the other managers.
        let closing = CancellationToken::new();
        let listening = closing.clone().drop_guard();
        let (listen_addr, has_fallback_port) = (remote.addr, remote.is_fallback);
        let own = OwnManager { node_id, listen: listen_addr };
        let remote_gateway = Gateway::remote(gateway.clone(), services.clone()).until(stop.clone());
        let refused_calls = remote_gateway.refused_calls();
        let relay =
            Relay::new(own, skep_relay::Gateway::new(remote_gateway), store.clone(), stop.clone());
        let user_port = Arc::<UserPort>::default();
        let task =
            tokio::spawn(remote.serve(relay.clone(), user_port.clone(), raft_thread, closing));
        Ok(Frontend {
            security,
            clock,
            random,
            store,
            pool,
            advertise,
            process,
            reporter,
            identity,
            gateway,
            relay,
            user_port,
            services,
            leader,
            listen_addr,
            refused_calls,
            has_fallback_port,
            listener: ListenerTask { listening, task },
            raft_runtime,
        })
    }

    /// Frees the port after a failed start, so that the next one can bind it.
    pub async fn close(self) {
        self.listener.close().await;
    }

    /// Starts the services and the loops over a running raft node.
    pub fn serve(
        self,
        running: RunningRaft,
        seed: Option<ClusterSeed>,
        initial_members: Vec<String>,
        key_file: KeyFile,
        availability: Availability,
        stop: CancellationToken,
    ) -> (Arc<Manager>, ManagerTask) {
        let Frontend { security, clock, random, store, pool, .. } = self;
        let RunningRaft { raft, services: raft_services, leadership, refusals } = running;
        let own = security.identity();
        self.leader.complete(RaftLeader::new(raft.clone()));

        let group: Arc<dyn RaftGroup> = Arc::new(RaftGroupHandle::new(raft.clone(), pool.clone()));
        let gossip_port = Arc::new(watch::Sender::new(gossip::GossipPortOwner::default()));
        let gossip = gossip::run(
            store.clone(),
            Arc::clone(&group),
            self.listen_addr.ip(),
            Arc::clone(&gossip_port),
        );
        tokio::spawn(stop.clone().run_until_cancelled_owned(gossip));

        if self.has_fallback_port {
            let port = DefaultPort {
                ip: self.listen_addr.ip(),
                security: security.clone(),
                store: store.clone(),
                group: group.clone(),
                relay: self.relay.clone(),
                users: self.user_port.clone(),
            };
            tokio::spawn(stop.clone().run_until_cancelled_owned(port.run()));
        }

        let admin = RaftAdminService::new(raft.clone(), store.clone(), pool.clone());
        let plugins = &self.reporter.engine.plugins;
        let services =
            LeaderServices::new(&store, &group, &security, &clock, &random, plugins, &stop);

        // Start the background tasks that every manager runs, whether or not it leads.
        let last_seen = skep_notify::LastSeenFile::new(&self.reporter.state_dir);
        let watching = services.notifier.clone().watch_leader(last_seen);
        tokio::spawn(stop.clone().run_until_cancelled_owned(watching));
        let history = skep_resource_usage::History::default();
        let recording =
            history.clone().record(store.clone(), services.reports.clone(), clock.clone());
        tokio::spawn(stop.clone().run_until_cancelled_owned(recording));
        let (reports, links) = (services.reports.clone(), services.links.clone());
        let requests = skep_rpc_node_calls::usage::request_samples(store.clone(), reports, links);
        tokio::spawn(stop.clone().run_until_cancelled_owned(requests));

        let backups = BackupSource {
            raft: raft.clone(),
            store: store.clone(),
            clock: clock.clone(),
            membership_to_wire: crate::node::machine::membership_to_wire,
        };
        let audit = AuditLog::new(&self.reporter.state_dir, clock.clone());
        let access =
            Arc::new(Access::new(store.clone(), group.clone(), clock.clone(), pool.clone(), audit));
        self.user_port.complete(access.clone());

        let files = NodeFiles::new(&self.reporter.state_dir);
        let images = Images::new(ImagesConfig {
            store: store.clone(),
            group: group.clone(),
            clock: clock.clone(),
            peers: Arc::new(pool.clone()),
            folder: files.images(),
            restic_cache: files.restic_cache(),
        });
        tokio::spawn(stop.clone().run_until_cancelled_owned(images.clone().keep_up()));

        let context = ManagerContext {
            backups: Backups {
                volumes: services.volumes(store.clone()),
                clock: clock.clone(),
                repositories: Arc::new(StockRestic::new(files.restic_cache())),
                state: Arc::new(backups.clone()),
                images: Some(images.clone()),
            },
            images,
            store: store.clone(),
            group,
            clock,
            random,
            services,
        };

        let registries = self.reporter.engine.registries.clone();
        let diagnosis = DiagnosisService::new(Reporter {
            manager: Some(ManagerParts {
                raft: admin.clone(),
                store: store.clone(),
                pool: pool.clone(),
                services: context.services.clone(),
                gossip_port: Arc::clone(&gossip_port),
            }),
            ..self.reporter
        });
        let maintenance = context.maintenance(diagnosis.clone(), access.clone(), registries);

        let offered = services::ManagerServices {
            context: &context,
            access: &access,
            raft: &raft_services,
            admin: &admin,
            diagnosis: &diagnosis,
            maintenance: &maintenance,
            former_members: Arc::new(FormerMembersService::for_manager(raft.clone())),
            backups: Arc::new(BackupService::new(backups.clone())),
            history,
            stop: &stop,
        };
        self.services.complete(offered.routes(Listener::Remote));
        let local = offered.routes(Listener::Local);
        let local = Gateway::local(self.gateway, local).until(stop.clone());
        let own_calls = skep_relay::Gateway::new(local.clone());
        tokio::spawn(run_relay(self.relay, raft.clone(), context.group.clone(), own_calls));

        let original = watch::Sender::new(None);
        let manager = Arc::new(Manager {
            listen_addr: self.listen_addr,
            process: self.process,
            original: original.subscribe(),
            raft: raft.clone(),
            store: store.clone(),
            control: Arc::new(services::control(&context)),
            stale_control: Arc::new(services::control(&context).stale()),
            admin,
            backups,
            local,
            pool: pool.clone(),
            services: context.services.clone(),
            initial_members,
            refusals,
            gossip_port,
            diagnosis: diagnosis.clone(),
            access: access.clone(),
            user_port: self.user_port,
            images: context.images.clone(),
            refused_calls: self.refused_calls,
        });

        let settings = SettingsSync {
            raft,
            store,
            key_file,
            pool,
            identity: self.identity,
            advertise: self.advertise,
            original,
        };
        let context = LeaderContext {
            manager: context,
            diagnosis,
            maintenance,
            cluster_id: own.cluster_id,
            node_id: own.node_id,
            seed: seed.map(Arc::new),
            availability,
        };

        let watchdog = Watchdog::default();
        let watching = watchdog.clone().watch(context.manager.group.clone());
        self.raft_runtime.spawn(stop.clone().run_until_cancelled_owned(watching));

        let running = run(settings, context, leadership, watchdog, stop.clone());
        let listener = self.listener;
        let task = tokio::spawn(async move {
            let exit = running.await;
            raft_services.stop();
            listener.close().await;
            access.audit.close().await;
            exit
        });
        (manager, ManagerTask { task, stop })
    }
}

/// Runs the relay and tells it of each leader, until the raft node ends.
async fn run_relay(
    relay: Relay,
    raft: NodeHandle,
    group: Arc<dyn RaftGroup>,
    own_calls: skep_relay::Gateway,
) {
    let follow = async {
        let mut statuses = raft.watch_status();
        statuses.mark_changed();
        while statuses.changed().await.is_ok() {
            let status = statuses.borrow_and_update();
            if let Some(leader) = status.leader {
                relay.set_term(Term { number: status.term, is_own: leader == status.own });
            }
        }
    };
    tokio::select! {
        () = relay.run(&*group, own_calls) => {}
        () = follow => {}
    }
}
