//! The services of a manager's two listeners.
//!
//! The table in [`skep_api::routes`] says which listener offers which service.

use std::{convert::Infallible, sync::Arc};

use skep_api::{
    Health, RaftServices,
    routes::{self, Listener},
};
use skep_backups::state::BackupService;
use skep_control::{attachments::AttachmentService, control::ControlService, watch::WatchService};
use skep_deployments::DeploymentsService;
use skep_membership::pairing::PairingService;
use skep_proto::{
    skep::{
        audit_server::AuditServer, authentication_server::AuthenticationServer,
        backups_server::BackupsServer, certificates_server::CertificatesServer,
        containers_server::ContainersServer, deployments_server::DeploymentsServer,
        diagnosis_server::DiagnosisServer, former_members_server::FormerMembersServer,
        image_files_server::ImageFilesServer, images_server::ImagesServer,
        lists_server::ListsServer, local_volumes_server::LocalVolumesServer,
        maintenance_server::MaintenanceServer, moves_server::MovesServer,
        networks_server::NetworksServer, node_links_server::NodeLinksServer,
        notifications_server::NotificationsServer, pairing_server::PairingServer,
        raft_admin_server::RaftAdminServer, repository_server::RepositoryServer,
        scheduling_server::SchedulingServer, sessions_server::SessionsServer,
        shutdowns_server::ShutdownsServer, stats_server::StatsServer,
        summaries_server::SummariesServer, swarm_images_server::SwarmImagesServer,
        users_server::UsersServer, workloads_server::WorkloadsServer,
    },
    swarmkit::{
        ca_server::CaServer, control_server::ControlServer, dispatcher_server::DispatcherServer,
        log_broker_server::LogBrokerServer, logs_server::LogsServer, node_ca_server::NodeCaServer,
        resource_allocator_server::ResourceAllocatorServer, watch_server::WatchServer,
    },
};
use skep_rpc_data::{
    images::{Cleaner, SwarmImagesService},
    volumes::{RepositoryService, VolumesService},
};
use skep_rpc_node_calls::{containers::ContainersService, usage::StatsService};
use skep_rpc_workloads::{
    https::CertificatesService, moves::MovesService, networks::NetworksService,
    scheduling::SchedulingService, workloads::WorkloadsService,
};
use tonic::{body::Body, server::NamedService, service::Routes};
use tower::Service;

use super::raft_admin::RaftAdminService;
use crate::{
    access::Access, audit::AuditService, backup::former_members::FormerMembersService,
    diagnosis::DiagnosisService, leader::ManagerContext, users::UsersService,
};

/// The parts from which a manager's services are built.
pub struct ManagerServices<'a> {
    pub context: &'a ManagerContext,
    pub access: &'a Arc<Access>,
    pub raft: &'a RaftServices,
    pub admin: &'a RaftAdminService,
    pub diagnosis: &'a DiagnosisService,
    pub maintenance: &'a skep_maintenance::Maintenance,
    pub former_members: Arc<FormerMembersService>,
    pub backups: Arc<BackupService>,
    pub history: skep_resource_usage::History,
    pub stop: &'a tokio_util::sync::CancellationToken,
}

impl ManagerServices<'_> {
    /// Builds the routes of the services that this listener offers.
    pub fn routes(&self, listener: Listener) -> Routes {
        let ManagerContext { services: leader, random, .. } = self.context;
        let store = || self.context.store.clone();
        let group = || self.context.group.clone();
        let clock = || self.context.clock.clone();
        let watch = || WatchService::new(store()).until(self.stop.clone());

        let (admin, health) = match listener {
            Listener::Remote => (self.admin.clone(), Health::remote()),
            Listener::Local => (self.admin.for_operators(), Health::local()),
        };
        let users = UsersService::new(self.access.clone());
        let containers =
            ContainersService { store: store(), group: group(), links: leader.links.clone() };
        let (reports, history) = (leader.reports.clone(), self.history.clone());
        let stats = StatsService { store: store(), reports, history };
        let images = Cleaner::new(store(), group(), leader.reports.clone(), leader.links.clone());
        let swarm_images = SwarmImagesService {
            store: store(),
            group: group(),
            clock: clock(),
            images: self.context.images.clone(),
        };
        let volumes = VolumesService::new(leader.volumes(store()), group(), clock(), random.rng());
        let repository =
            RepositoryService { backups: self.context.backups.clone(), group: group() };
        let networks = NetworksService::new(store(), group(), leader.allocator.clone());
        let scheduling =
            SchedulingService::new(store(), group(), clock()).with_https(leader.https.clone());

        Offered { listener, routes: Routes::default() }
            .with(AuditServer::new(AuditService(self.access.clone())))
            .with(AuthenticationServer::new(users.clone()))
            .with(BackupsServer::from_arc(self.backups.clone()))
            .with(CaServer::new(leader.authority.ca_service()))
            .with(CertificatesServer::new(CertificatesService::new(leader.https.clone(), group())))
            .with(ContainersServer::new(containers))
            .with(ControlServer::new(control(self.context)))
            .with(DeploymentsServer::new(DeploymentsService::new(leader.deployer.clone(), group())))
            .with(DiagnosisServer::new(self.diagnosis.clone()))
            .with(DispatcherServer::new(leader.dispatcher.clone()))
            .with(FormerMembersServer::from_arc(self.former_members.clone()))
            .with(health.service())
            .with(ImageFilesServer::new(self.context.images.clone()))
            .with(ImagesServer::new(images))
            .with(ListsServer::new(control(self.context)))
            .with(LocalVolumesServer::new(volumes))
            .with(LogBrokerServer::new(leader.logs.clone()))
            .with(LogsServer::new(leader.logs.clone()))
            .with(MaintenanceServer::new(self.maintenance.clone()))
            .with(MovesServer::new(MovesService::new(store(), group(), clock())))
            .with(NetworksServer::new(networks))
            .with(NodeCaServer::new(leader.authority.node_ca_service()))
            .with(NodeLinksServer::new(leader.links.clone()))
            .with(NotificationsServer::new(leader.notifier.clone()))
            .with(PairingServer::new(PairingService::new(store())))
            .with(self.raft.raft())
            .with(RaftAdminServer::new(admin))
            .with(self.raft.raft_membership())
            .with(self.raft.raft_stream())
            .with(RepositoryServer::new(repository))
            .with(ResourceAllocatorServer::new(AttachmentService::new(store(), random.rng())))
            .with(SchedulingServer::new(scheduling))
            .with(SessionsServer::new(leader.dispatcher.clone()))
            .with(ShutdownsServer::new(self.maintenance.clone()))
            .with(StatsServer::new(stats))
            .with(SummariesServer::new(watch()))
            .with(SwarmImagesServer::new(swarm_images))
            .with(UsersServer::new(users))
            .with(WatchServer::new(watch()))
            .with(WorkloadsServer::new(WorkloadsService::new(store(), group(), clock())))
            .routes
            .prepare()
    }
}

/// Creates the Control service, for the listeners and for callers in this process.
pub fn control(context: &ManagerContext) -> ControlService {
    ControlService::new(
        context.store.clone(),
        context.group.clone(),
        context.services.authority.ca_change(),
        context.random.rng(),
    )
    .with_plugins(context.services.plugins.clone())
}

/// Collects the services that one listener offers.
struct Offered {
    listener: Listener,
    routes: Routes,
}

impl Offered {
    fn with<S>(mut self, server: S) -> Offered
    where
        S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>,
        S: NamedService + Clone + Send + Sync + 'static,
        S::Future: Send + 'static,
    {
        if routes::offers(self.listener, S::NAME) {
            self.routes = self.routes.add_service(server);
        }
        self
    }
}
