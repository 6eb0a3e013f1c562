//! The operator's calls. Each goes to the control socket of a manager, and is not repeated.

use std::{sync::Arc, time::Duration};

use futures::stream;
use parking_lot::Mutex;
use prost::Message as _;
use skep_client::channel::Channel;
use skep_objects::names::hostname;
use skep_proto::{
    skep::{
        AbortCanariesRequest, AcceptVolumeRequest, CancelVolumeOperationsRequest,
        DeploymentRequest, DeploymentRequestPart, DetachVolumeRequest, DrainRequest,
        MoveVolumesRequest, PinVolumeRequest, PromoteCanariesRequest, RebalanceRequest,
        ReleaseSlotsRequest, RenewCertificateRequest, RestoreRevisionRequest,
        SnapshotVolumeRequest, StartRunRequest, TransferLeadershipRequest, UnpinVolumeRequest,
        certificates_client::CertificatesClient, deployments_client::DeploymentsClient,
        local_volumes_client::LocalVolumesClient, moves_client::MovesClient,
        raft_admin_client::RaftAdminClient, workloads_client::WorkloadsClient,
    },
    swarmkit::{control_client::ControlClient, update_service_request::Rollback, *},
};
use skep_store::Object as _;
use tokio::{task::JoinHandle, time::timeout};
use tonic::Status;

use super::{ledger::Ledger, specs::named};
use crate::{
    timeline,
    world::{Machine, volumes::VOLUME},
};

/// The timeout of Docker's clients.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(20);

/// A call with the line for the timeline.
pub struct Call {
    what: String,
    pub request: Request,
}

pub enum Request {
    CreateNetwork(&'static str),
    CreateSecret(&'static str),
    CreateConfig(String),
    CreateService(Box<ServiceSpec>),
    UpdateService(Box<UpdateServiceRequest>),
    RemoveService(String),
    UpdateNode(UpdateNodeRequest),
    RemoveNode(String),
    Drain(DrainRequest),
    Rebalance,
    Deploy(Box<DeploymentRequest>),
    TransferLeadership,
    Promote(PromoteCanariesRequest),
    Abort(AbortCanariesRequest),
    RestoreRevision(RestoreRevisionRequest),
    Release(ReleaseSlotsRequest),
    StartRun(StartRunRequest),
    MoveVolumes(MoveVolumesRequest),
    SnapshotVolume,
    CancelVolumeOperations,
    UnpinVolume(String),
    PinVolume(PinVolumeRequest),
    AcceptVolume(AcceptVolumeRequest),
    CreateDriverSecret(Box<SecretSpec>),
    CreateVolume(Box<VolumeSpec>),
    UpdateVolume(Box<UpdateVolumeRequest>),
    DetachVolume(DetachVolumeRequest),
    RemoveVolume(String),
    RenewCertificate(String),
}

impl Call {
    pub fn new(what: impl Into<String>, request: Request) -> Call {
        Call { what: what.into(), request }
    }

    pub fn update_service(
        what: &str,
        service: &Service,
        change: impl FnOnce(&mut ServiceSpec),
    ) -> Call {
        let mut spec = service.spec.clone().unwrap_or_default();
        change(&mut spec);
        Call::write_service(what, service, spec, Rollback::None)
    }

    pub fn roll_back(service: &Service) -> Call {
        Call::write_service(
            "roll back",
            service,
            service.spec.clone().unwrap_or_default(),
            Rollback::Previous,
        )
    }

    fn write_service(what: &str, service: &Service, spec: ServiceSpec, rollback: Rollback) -> Call {
        let request = UpdateServiceRequest {
            service_id: service.id.clone(),
            service_version: service.meta.as_ref().and_then(|meta| meta.version),
            spec: Some(spec),
            rollback: rollback.into(),
        };
        let what = format!("{what}: {}", service.name().unwrap_or_default());
        Call::new(what, Request::UpdateService(Box::new(request)))
    }

    pub fn remove_service(service: &Service) -> Call {
        let what = format!("remove: {}", service.name().unwrap_or_default());
        Call::new(what, Request::RemoveService(service.id.clone()))
    }

    pub fn update_node(what: &str, node: &Node, change: impl FnOnce(&mut NodeSpec)) -> Call {
        let mut spec = node.spec.clone().unwrap_or_default();
        change(&mut spec);
        let node_version = node.meta.as_ref().and_then(|meta| meta.version);
        let request =
            UpdateNodeRequest { node_id: node.id.clone(), node_version, spec: Some(spec) };
        Call::new(format!("{what}: {} {}", hostname(node), node.id), Request::UpdateNode(request))
    }

    /// Makes the call on a machine whose daemon runs.
    pub fn start(self, machine: &Machine, ledger: &Arc<Mutex<Ledger>>) -> Option<JoinHandle<()>> {
        let (channel, ledger) = (machine.daemon()?.control.clone(), ledger.clone());
        let Call { what, request } = self;
        timeline::record("operator", format_args!("{what} (on {})", machine.host.name));
        Some(machine.host.spawn(async move {
            match timeout(CALL_TIMEOUT, request.send(channel, &ledger)).await {
                Ok(Ok(())) => timeline::record("operator", format_args!("{what}: done")),
                Ok(Err(status)) => {
                    timeline::record(
                        "operator",
                        format_args!("{what}: {:?}: {}", status.code(), status.message()),
                    );
                }
                Err(_) => timeline::record("operator", format_args!("{what}: timed out")),
            }
        }))
    }
}

impl Request {
    pub async fn send(
        self,
        channel: impl Into<Channel>,
        ledger: &Mutex<Ledger>,
    ) -> Result<(), Status> {
        let channel = channel.into();
        let mut control = ControlClient::new(channel.clone());
        let mut workloads = WorkloadsClient::new(channel.clone());
        let mut volumes = LocalVolumesClient::new(channel.clone());

        match self {
            Request::MoveVolumes(request) => {
                volumes.move_volumes(request).await?;
            }
            Request::SnapshotVolume => {
                volumes
                    .snapshot_volume(SnapshotVolumeRequest {
                        name: VOLUME.into(),
                        ..Default::default()
                    })
                    .await?;
            }
            Request::CancelVolumeOperations => {
                volumes
                    .cancel_volume_operations(CancelVolumeOperationsRequest { name: VOLUME.into() })
                    .await?;
            }
            Request::UnpinVolume(node_id) => {
                ledger.lock().has_unpinned = true;
                volumes
                    .unpin_volume(UnpinVolumeRequest {
                        name: VOLUME.into(),
                        node_id,
                        dry_run: false,
                    })
                    .await?;
            }
            Request::PinVolume(request) => {
                volumes.pin_volume(request).await?;
            }
            Request::AcceptVolume(request) => {
                ledger.lock().accepted_losses += 1;
                volumes.accept_volume(request).await?;
            }
            Request::CreateDriverSecret(spec) => {
                control.create_secret(CreateSecretRequest { spec: Some(*spec) }).await?;
            }
            Request::CreateVolume(spec) => {
                control.create_volume(CreateVolumeRequest { spec: Some(*spec) }).await?;
            }
            Request::UpdateVolume(request) => {
                control.update_volume(*request).await?;
            }
            Request::DetachVolume(request) => {
                volumes.detach_volume(request).await?;
            }
            Request::RemoveVolume(volume_id) => {
                control.remove_volume(RemoveVolumeRequest { volume_id, force: false }).await?;
            }
            Request::RenewCertificate(name) => {
                let request = RenewCertificateRequest { name };
                CertificatesClient::new(channel).renew_certificate(request).await?;
            }
            Request::Promote(request) => {
                workloads.promote_canaries(request).await?;
            }
            Request::Abort(request) => {
                workloads.abort_canaries(request).await?;
            }
            Request::RestoreRevision(request) => {
                workloads.restore_revision(request).await?;
            }
            Request::StartRun(request) => {
                workloads.start_run(request).await?;
            }
            Request::Release(request) => {
                ledger
                    .lock()
                    .released
                    .insert((request.service_name.clone(), request.slot.unwrap_or_default()));
                workloads.release_slots(request).await?;
            }
            Request::CreateNetwork(name) => {
                let spec = Some(NetworkSpec { annotations: named(name), ..Default::default() });
                control.create_network(CreateNetworkRequest { spec }).await?;
            }
            Request::CreateSecret(name) => {
                let spec = SecretSpec {
                    annotations: named(name),
                    data: "secret".into(),
                    ..Default::default()
                };
                control.create_secret(CreateSecretRequest { spec: Some(spec) }).await?;
            }
            Request::CreateConfig(name) => {
                let spec = ConfigSpec {
                    annotations: named(&name),
                    data: "text".into(),
                    ..Default::default()
                };
                let created =
                    control.create_config(CreateConfigRequest { spec: Some(spec) }).await?;
                ledger.lock().configs.extend(created.into_inner().config.map(|config| config.id));
            }
            Request::CreateService(spec) => {
                let created =
                    control.create_service(CreateServiceRequest { spec: Some(*spec) }).await?;
                ledger
                    .lock()
                    .services
                    .extend(created.into_inner().service.map(|service| service.id));
            }
            Request::UpdateService(request) => {
                control.update_service(*request).await?;
            }
            Request::RemoveService(id) => {
                ledger.lock().unwanted_services.insert(id.clone());
                control.remove_service(RemoveServiceRequest { service_id: id.clone() }).await?;
                ledger.lock().removed_services.insert(id);
            }
            Request::UpdateNode(request) => {
                control.update_node(request).await?;
            }
            Request::RemoveNode(node_id) => {
                control.remove_node(RemoveNodeRequest { node_id, force: true }).await?;
            }
            Request::Drain(request) => {
                MovesClient::new(channel).drain(request).await?;
            }
            Request::Rebalance => {
                MovesClient::new(channel).rebalance(RebalanceRequest::default()).await?;
            }
            Request::Deploy(request) => {
                let parts = [request.encode_to_vec(), Vec::new()];
                let parts =
                    stream::iter(parts.map(|data| DeploymentRequestPart { data: data.into() }));
                DeploymentsClient::new(channel).submit_deployment(parts).await?;
            }
            Request::TransferLeadership => {
                let request = TransferLeadershipRequest::default();
                RaftAdminClient::new(channel).transfer_leadership(request).await?;
            }
        }
        Ok(())
    }
}

impl std::fmt::Display for Call {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.what)
    }
}
