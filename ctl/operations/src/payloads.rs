//! The calls of the Control service for secrets and configs, with one type for both.

use std::collections::BTreeMap;

use bytes::Bytes;
use skep_ctl_base::{
    connect::Connection,
    errors::Failure,
    objects::{Selection, Stored as _},
};
use skep_deployer::payload::{Kind, Payload, StoredPayload};
use skep_proto::swarmkit::{
    Config, CreateConfigRequest, CreateSecretRequest, Meta, Secret, UpdateConfigRequest,
    UpdateSecretRequest,
};
use tonic::Status;

/// Lists the secrets or configs that match `selection`.
pub async fn list(
    connection: &Connection,
    kind: Kind,
    selection: Selection,
) -> Result<Vec<StoredPayload>, Failure> {
    let failed = Failure::call(format!("list {}s", kind.noun()));
    Ok(match kind {
        Kind::Secret => Secret::list(connection, selection)
            .await
            .map_err(failed)?
            .into_iter()
            .map(Into::into)
            .collect(),
        Kind::Config => Config::list(connection, selection)
            .await
            .map_err(failed)?
            .into_iter()
            .map(Into::into)
            .collect(),
    })
}

/// Creates a secret or config, and returns its ID.
pub async fn create(connection: &Connection, payload: &Payload) -> Result<String, Status> {
    let mut control = connection.control();
    let id = match payload.kind {
        Kind::Secret => {
            let request = connection.request(CreateSecretRequest { spec: payload.secret_spec() });
            control.create_secret(request).await?.into_inner().secret.map(|secret| secret.id)
        }
        Kind::Config => {
            let request = connection.request(CreateConfigRequest { spec: payload.config_spec() });
            control.create_config(request).await?.into_inner().config.map(|config| config.id)
        }
    };
    id.ok_or_else(|| Status::internal("the reply has no object"))
}

/// Replaces the labels, and returns the new version. Fails with `InvalidArgument` if `data` is
/// neither empty nor the stored data.
pub async fn update(
    connection: &Connection,
    stored: &StoredPayload,
    labels: BTreeMap<String, String>,
    data: Bytes,
) -> Result<Option<Meta>, Status> {
    let (id, version) = (stored.id.clone(), stored.version);
    let payload = Payload { labels, data, ..stored.payload.clone() };

    let mut control = connection.control();
    Ok(match payload.kind {
        Kind::Secret => {
            let request = UpdateSecretRequest {
                secret_id: id,
                secret_version: version,
                spec: payload.secret_spec(),
            };
            let reply = control.update_secret(connection.request(request)).await?;
            reply.into_inner().secret.and_then(|secret| secret.meta)
        }
        Kind::Config => {
            let request = UpdateConfigRequest {
                config_id: id,
                config_version: version,
                spec: payload.config_spec(),
            };
            let reply = control.update_config(connection.request(request)).await?;
            reply.into_inner().config.and_then(|config| config.meta)
        }
    })
}

/// Removes a secret or config. Managers refuse while something uses it.
pub async fn remove(connection: &Connection, stored: &StoredPayload) -> Result<(), Status> {
    match stored.payload.kind {
        Kind::Secret => Secret::remove(connection, &stored.id, false).await,
        Kind::Config => Config::remove(connection, &stored.id, false).await,
    }
}
