//! `/configs`: files for containers.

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
    self, CreateConfigRequest, ListConfigsRequest, RemoveConfigRequest, UpdateConfigRequest,
    Version, list_configs_request::Filters,
};

use super::{
    Context, body::Sent, error::ApiError, find::find, list, parameters::Parameters, reply::Json,
    version::ApiVersion,
};
use crate::{
    json,
    shapes::{Config, ConfigSpec},
};

const FILTERS: [&str; 4] = ["id", "name", "names", "label"];

pub fn routes() -> Router<Arc<Context>> {
    Router::new()
        .route("/configs", get(list))
        .route("/configs/create", post(create))
        .route("/configs/{id}", get(inspect).delete(remove))
        .route("/configs/{id}/update", post(update))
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
    let request = ListConfigsRequest { filters: Some(filters) };
    let found = swarm.list_configs(request).await?.map(|found| found.configs);
    list::answer(found, |configs| list::json(configs.iter().map(Config::from))).await
}

async fn inspect(
    State(context): State<Arc<Context>>,
    Path(id): Path<String>,
) -> Result<Response, ApiError> {
    let mut swarm = context.swarm().await?;
    let found = find::<swarmkit::Config>(&mut swarm, &id).await?;
    Ok(Json(Config::from(&found)).into_response())
}

async fn create(
    State(context): State<Arc<Context>>,
    Extension(version): Extension<ApiVersion>,
    Sent(body): Sent,
) -> Result<Response, ApiError> {
    let spec: ConfigSpec = json::read(&body)?;
    if spec.templating.is_some() {
        version.refuse_old_templating("config")?;
    }
    let mut swarm = context.swarm().await?;
    let request = CreateConfigRequest { spec: Some(spec.into()) };
    let created = swarm.create_config(request).await?.into_inner().config.unwrap_or_default();
    Ok((StatusCode::CREATED, Json(json!({ "ID": created.id }))).into_response())
}

async fn update(
    State(context): State<Arc<Context>>,
    Path(id): Path<String>,
    parameters: Parameters,
    Sent(body): Sent,
) -> Result<(), ApiError> {
    let spec = json::read::<ConfigSpec>(&body)?.into();
    let version = parameters.version("config")?;
    let mut swarm = context.swarm().await?;
    let found = find::<swarmkit::Config>(&mut swarm, &id).await?;
    let request = UpdateConfigRequest {
        config_id: found.id,
        config_version: Some(Version { index: version }),
        spec: Some(spec),
    };
    swarm.update_config(request).await?;
    Ok(())
}

async fn remove(
    State(context): State<Arc<Context>>,
    Path(id): Path<String>,
) -> Result<StatusCode, ApiError> {
    let mut swarm = context.swarm().await?;
    let found = find::<swarmkit::Config>(&mut swarm, &id).await?;
    swarm.remove_config(RemoveConfigRequest { config_id: found.id }).await?;
    Ok(StatusCode::NO_CONTENT)
}
