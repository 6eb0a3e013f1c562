//! `/secrets`: what containers get to read and nobody else is shown.

use std::sync::Arc;

use axum::{
    Extension, Router,
    extract::{Path, State},
    response::{IntoResponse as _, Response},
    routing::{get, post},
};
use http::StatusCode;
use serde_json::json;
use skep_proto::swarmkit::{
    self, CreateSecretRequest, ListSecretsRequest, RemoveSecretRequest, UpdateSecretRequest,
    Version, list_secrets_request::Filters,
};

use super::{
    Context, body::Sent, error::ApiError, find::find, list, parameters::Parameters, reply::Json,
    version::ApiVersion,
};
use crate::{
    json,
    shapes::{Secret, SecretSpec},
};

const FILTERS: [&str; 4] = ["id", "name", "names", "label"];

pub fn routes() -> Router<Arc<Context>> {
    Router::new()
        .route("/secrets", get(list))
        .route("/secrets/create", post(create))
        .route("/secrets/{id}", get(inspect).delete(remove))
        .route("/secrets/{id}/update", post(update))
}

async fn list(
    State(context): State<Arc<Context>>,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let mut swarm = context.swarm().await?;
    let filters = parameters.filters(&FILTERS)?;
    let filters = Filters {
        names: filters.values("names"),
        name_prefixes: filters.values("name"),
        id_prefixes: filters.values("id"),
        labels: filters.labels("label"),
    };
    let request = ListSecretsRequest { filters: Some(filters) };
    let found = swarm.list_secrets(request).await?.map(|found| found.secrets);
    list::answer(found, |secrets| list::json(secrets.iter().map(Secret::from))).await
}

async fn inspect(
    State(context): State<Arc<Context>>,
    Path(id): Path<String>,
) -> Result<Response, ApiError> {
    let mut swarm = context.swarm().await?;
    let found = find::<swarmkit::Secret>(&mut swarm, &id).await?;
    Ok(Json(Secret::from(&found)).into_response())
}

async fn create(
    State(context): State<Arc<Context>>,
    Extension(version): Extension<ApiVersion>,
    Sent(body): Sent,
) -> Result<Response, ApiError> {
    let spec: SecretSpec = json::read(&body)?;
    if spec.templating.is_some() {
        version.refuse_old_templating("secret")?;
    }
    let mut swarm = context.swarm().await?;
    let request = CreateSecretRequest { spec: Some(spec.into()) };
    let created = swarm.create_secret(request).await?.into_inner().secret.unwrap_or_default();
    Ok((StatusCode::CREATED, Json(json!({ "ID": created.id }))).into_response())
}

async fn update(
    State(context): State<Arc<Context>>,
    Path(id): Path<String>,
    parameters: Parameters,
    Sent(body): Sent,
) -> Result<(), ApiError> {
    let spec = json::read::<SecretSpec>(&body)?.into();
    let version = parameters.version("secret")?;
    let mut swarm = context.swarm().await?;
    let found = find::<swarmkit::Secret>(&mut swarm, &id).await?;
    let request = UpdateSecretRequest {
        secret_id: found.id,
        secret_version: Some(Version { index: version }),
        spec: Some(spec),
    };
    swarm.update_secret(request).await?;
    Ok(())
}

async fn remove(
    State(context): State<Arc<Context>>,
    Path(id): Path<String>,
) -> Result<StatusCode, ApiError> {
    let mut swarm = context.swarm().await?;
    let found = find::<swarmkit::Secret>(&mut swarm, &id).await?;
    swarm.remove_secret(RemoveSecretRequest { secret_id: found.id }).await?;
    Ok(StatusCode::NO_CONTENT)
}
