//! Sends the writes of a deployment through the Control service.

use crate::payloads;
use skep_ctl_base::{connect::Connection, objects::Stored as _, wait::is_transient};
use skep_deployer::Write;
use skep_proto::swarmkit::{
    CreateExtensionRequest, CreateNetworkRequest, CreateResourceRequest, CreateServiceRequest,
    Extension, Network, RemoveResourceRequest, Service, UpdateResourceRequest,
    UpdateServiceRequest,
};
use tonic::{Code, Status};

/// Makes one write.
pub async fn send(connection: &Connection, write: &Write) -> Result<(), Status> {
    let mut control = connection.control();
    match write {
        Write::CreateNetwork(spec) => {
            let request = CreateNetworkRequest { spec: Some(spec.clone()) };
            control.create_network(connection.request(request)).await.map(drop)
        }
        Write::RemoveNetwork(network) => Network::remove(connection, &network.id, false).await,
        Write::CreatePayload(payload) => payloads::create(connection, payload).await.map(drop),
        Write::Relabel(stored, labels) => {
            payloads::update(connection, stored, labels.clone(), Default::default()).await.map(drop)
        }
        Write::RemovePayload(stored) => payloads::remove(connection, stored).await,
        Write::CreateService(spec) => {
            let request = CreateServiceRequest { spec: Some(spec.clone()) };
            control.create_service(connection.request(request)).await.map(drop)
        }
        Write::UpdateService(seen, spec) | Write::RevertService(seen, spec) => {
            let request = UpdateServiceRequest {
                service_id: seen.id.clone(),
                service_version: seen.meta.and_then(|meta| meta.version),
                spec: Some(spec.clone()),
                ..Default::default()
            };
            control.update_service(connection.request(request)).await.map(drop)
        }
        Write::RemoveService(service) => Service::remove(connection, &service.id, false).await,
        Write::Resource(write) => send_resource(connection, write).await,
        Write::Optional(write) => match Box::pin(send(connection, write)).await {
            Err(status) if is_transient(status.code()) => Err(status),
            _ => Ok(()),
        },
    }
}

async fn send_resource(connection: &Connection, write: &skep_records::Write) -> Result<(), Status> {
    let mut control = connection.control();
    let resource = write.resource().clone();
    match write {
        skep_records::Write::Create(_) => {
            // The kind of a resource must be registered as an extension first.
            let Extension { annotations, description, .. } =
                skep_records::extension(&resource.kind);
            let registered = control
                .create_extension(
                    connection.request(CreateExtensionRequest { annotations, description }),
                )
                .await;
            if let Some(status) =
                registered.err().filter(|status| status.code() != Code::AlreadyExists)
            {
                return Err(status);
            }

            let request = CreateResourceRequest {
                annotations: resource.annotations,
                kind: resource.kind,
                payload: resource.payload,
            };
            control.create_resource(connection.request(request)).await.map(drop)
        }
        skep_records::Write::Update(_) => {
            let request = UpdateResourceRequest {
                resource_id: resource.id,
                resource_version: resource.meta.and_then(|meta| meta.version),
                annotations: None,
                payload: resource.payload,
            };
            control.update_resource(connection.request(request)).await.map(drop)
        }
        skep_records::Write::Remove(_) => control
            .remove_resource(connection.request(RemoveResourceRequest { resource_id: resource.id }))
            .await
            .map(drop),
    }
}
