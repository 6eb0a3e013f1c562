//! The services of a manager's two listeners.

use std::sync::Arc;

use skep_api::{Health, RaftServices};
use skep_proto::{
    skep::{
        audit_server::AuditServer, authentication_server::AuthenticationServer,
        backups_server::BackupsServer, containers_server::ContainersServer,
        deployments_server::DeploymentsServer, diagnosis_server::DiagnosisServer,
        former_members_server::FormerMembersServer, lists_server::ListsServer,
        moves_server::MovesServer, networks_server::NetworksServer,
        node_links_server::NodeLinksServer, pairing_server::PairingServer,
        raft_admin_server::RaftAdminServer, scheduling_server::SchedulingServer,
        sessions_server::SessionsServer, stats_server::StatsServer,
        summaries_server::SummariesServer, users_server::UsersServer,
        workloads_server::WorkloadsServer,
    },
    swarmkit::{
        ca_server::CaServer, control_server::ControlServer, dispatcher_server::DispatcherServer,
        log_broker_server::LogBrokerServer, logs_server::LogsServer, node_ca_server::NodeCaServer,
        resource_allocator_server::ResourceAllocatorServer, watch_server::WatchServer,
    },
};
use tonic::service::Routes;

use super::raft_admin::RaftAdminService;
use crate::{
    access::Access,
    attachments::AttachmentService,
    audit::AuditService,
    backup::{former_members::FormerMembersService, service::BackupService},
    containers::ContainersService,
    control::ControlService,
    deployments::DeploymentsService,
    diagnosis::DiagnosisService,
    leader::ManagerContext,
    moves::MovesService,
    networks::NetworksService,
    pairing::PairingService,
    scheduling::SchedulingService,
    usage::StatsService,
    users::UsersService,
    watch::WatchService,
    workloads::WorkloadsService,
};

/// For other nodes.
pub fn remote(
    context: &ManagerContext,
    access: &Arc<Access>,
    raft: &RaftServices,
    admin: &RaftAdminService,
    diagnosis: &DiagnosisService,
    former: FormerMembersService,
) -> Routes {
    common(context, access, admin, diagnosis)
        .add_service(FormerMembersServer::new(former))
        .add_service(NodeLinksServer::new(context.services.links.clone()))
        .add_service(raft.raft())
        .add_service(raft.raft_stream())
        .add_service(raft.raft_membership())
        .add_service(Health::remote().service())
        .prepare()
}

/// For this machine's operator and this node's own agent.
pub fn local(
    context: &ManagerContext,
    access: &Arc<Access>,
    admin: &RaftAdminService,
    diagnosis: &DiagnosisService,
    backups: BackupService,
    history: skep_usage::History,
) -> Routes {
    let ManagerContext { store, group, services, .. } = context;
    common(context, access, &admin.for_operators(), diagnosis)
        .add_service(BackupsServer::new(backups))
        .add_service(ContainersServer::new(ContainersService {
            store: store.clone(),
            group: group.clone(),
            links: services.links.clone(),
        }))
        .add_service(StatsServer::new(StatsService {
            store: store.clone(),
            reports: services.reports.clone(),
            history,
        }))
        .add_service(ListsServer::new(control(context)))
        .add_service(SummariesServer::new(WatchService::new(context.store.clone())))
        .add_service(Health::local().service())
        .prepare()
}

/// The Control service, also for callers in this process.
pub fn control(context: &ManagerContext) -> ControlService {
    ControlService::new(
        context.store.clone(),
        context.group.clone(),
        context.services.authority.ca_change(),
        context.random.rng(),
    )
}

fn common(
    context: &ManagerContext,
    access: &Arc<Access>,
    admin: &RaftAdminService,
    diagnosis: &DiagnosisService,
) -> Routes {
    let users = UsersService::new(access.clone());
    Routes::new(ControlServer::new(control(context)))
        .add_service(UsersServer::new(users.clone()))
        .add_service(AuthenticationServer::new(users))
        .add_service(AuditServer::new(AuditService(access.clone())))
        .add_service(WatchServer::new(WatchService::new(context.store.clone())))
        .add_service(DispatcherServer::new(context.services.dispatcher.clone()))
        .add_service(SessionsServer::new(context.services.dispatcher.clone()))
        .add_service(LogBrokerServer::new(context.services.logs.clone()))
        .add_service(LogsServer::new(context.services.logs.clone()))
        .add_service(ResourceAllocatorServer::new(AttachmentService::new(
            context.store.clone(),
            context.random.rng(),
        )))
        .add_service(CaServer::new(context.services.authority.ca_service()))
        .add_service(NodeCaServer::new(context.services.authority.node_ca_service()))
        .add_service(SchedulingServer::new(SchedulingService::new(
            context.store.clone(),
            context.group.clone(),
            context.clock.clone(),
        )))
        .add_service(DeploymentsServer::new(DeploymentsService::new(
            context.services.deployer.clone(),
            context.group.clone(),
        )))
        .add_service(MovesServer::new(MovesService::new(
            context.store.clone(),
            context.group.clone(),
            context.clock.clone(),
        )))
        .add_service(WorkloadsServer::new(WorkloadsService::new(
            context.store.clone(),
            context.group.clone(),
            context.clock.clone(),
        )))
        .add_service(NetworksServer::new(NetworksService::new(
            context.store.clone(),
            context.group.clone(),
            context.services.allocator.clone(),
        )))
        .add_service(PairingServer::new(PairingService::new(context.store.clone())))
        .add_service(RaftAdminServer::new(admin.clone()))
        .add_service(DiagnosisServer::new(diagnosis.clone()))
}
