//! `/volumes`: the cluster volumes, beside those of the paired engine. As in the stock engine, a
//! name means the local volume if there are both.

use std::sync::Arc;

use axum::{
    Extension, Router,
    body::Body,
    extract::{Path, Request, State},
    response::{IntoResponse as _, Response},
    routing::{get, post},
};
use http::{StatusCode, request::Parts};
use serde_json::{Value, json};
use skep_objects::{
    node::plugins::{is_same, short, tagged},
    volumes::cluster_volumes::name,
};
use skep_proto::swarmkit::{
    CreateVolumeRequest, ListVolumesRequest, RemoveVolumeRequest, UpdateVolumeRequest, Version,
    Volume,
};
use tonic::Code;

use super::{
    Context,
    body::RequestBody,
    engine,
    error::ApiError,
    local,
    networks::lookup,
    parameters::{Filters, Parameters},
    reply::Json,
    version::ApiVersion,
};
use crate::{json, shapes};

/// Older clients see only local volumes.
const SINCE: ApiVersion = ApiVersion(42);

type Answer = Result<Response, ApiError>;

pub fn routes() -> Router<Arc<Context>> {
    Router::new()
        .route("/volumes", get(list))
        .route("/volumes/create", post(create))
        .route("/volumes/{id}", get(inspect).put(update).delete(remove))
}

/// Lists the cluster volumes that this client sees on this node.
async fn all(context: &Context, version: ApiVersion) -> Result<Vec<Volume>, ApiError> {
    if version < SINCE || context.is_restricted {
        return Ok(Vec::new());
    }
    let Ok(mut swarm) = lookup(context).await else { return Ok(Vec::new()) };
    match swarm.list_volumes(ListVolumesRequest::default()).await {
        // The leader is an engine before version 23.
        Err(status) if status.code() == Code::Unimplemented => Ok(Vec::new()),
        reply => Ok(reply?.into_inner().volumes),
    }
}

/// Finds a cluster volume by its name or full ID. A prefix of an ID does not count, because the
/// short name of a local volume could be one.
async fn find(
    context: &Context,
    version: ApiVersion,
    given: &str,
) -> Result<Option<Volume>, ApiError> {
    Ok(all(context, version)
        .await?
        .into_iter()
        .find(|volume| volume.id == given || name(volume) == given))
}

/// Whether the engine has the volume at this path.
async fn is_local(context: &Context, path: &str) -> Result<bool, ApiError> {
    let Some(engine) = &context.engine else { return Ok(false) };
    Ok(engine.pass(engine::get(path)).await?.status() != StatusCode::NOT_FOUND)
}

async fn list(
    State(context): State<Arc<Context>>,
    Extension(version): Extension<ApiVersion>,
    parameters: Parameters,
    request: Request,
) -> Answer {
    let mut answer = json!({ "Volumes": [], "Warnings": null });
    let found = all(&context, version).await;
    if let Some(engine) = &context.engine {
        if found.as_ref().is_ok_and(Vec::is_empty) {
            return engine.pass(request).await;
        }
        answer = engine.ask(request).await?;
    }
    let filters = parameters.any_filters()?;
    match found {
        Ok(volumes) => {
            let shapes = volumes.iter().map(shapes::Volume::from);
            let shown = shapes.filter(|volume| matches(&filters, volume));
            append(&mut answer, "Volumes", shown.map(|volume| json!(volume)));
        }
        Err(error) => append(&mut answer, "Warnings", [json!(error.to_string())]),
    }
    Ok(Json(answer).into_response())
}

fn append(answer: &mut Value, field: &str, more: impl IntoIterator<Item = Value>) {
    if let Some(list) = answer.get_mut(field) {
        *list = list.as_array().into_iter().flatten().cloned().chain(more).collect();
    }
}

/// Returns whether a cluster volume passes the filters `name`, `driver`, `dangling` and `label`. It
/// never counts as dangling, because cleanup scripts remove what that filter lists.
fn matches(filters: &Filters, volume: &shapes::Volume) -> bool {
    let is_in_name = |pattern: &str| {
        regex_lite::Regex::new(pattern).is_ok_and(|regex| regex.is_match(&volume.name))
    };
    filters.allows("name", is_in_name)
        && filters.allows("driver", |driver| is_same(driver, &volume.driver))
        && filters.allows("dangling", |value| matches!(value, "0" | "false"))
        && filters.all_labels_in("label", &volume.labels)
}

async fn create(
    context: State<Arc<Context>>,
    Extension(version): Extension<ApiVersion>,
    parts: Parts,
    RequestBody(body): RequestBody,
) -> Answer {
    let mut asked: shapes::VolumeCreate = json::read(&body).unwrap_or_default();
    if asked.cluster_volume_spec.is_none() || version < SINCE {
        return local::answer(context, Request::from_parts(parts, Body::from(body))).await;
    }
    if matches!(&*asked.driver, "" | "local") {
        return Err(ApiError::bad_request("a cluster volume needs a CSI plugin; set --driver"));
    }
    // A stock leader publishes a volume only if its driver has the name that nodes report.
    asked.driver = tagged(short(&asked.driver)).into();
    let request = CreateVolumeRequest { spec: Some(asked.try_into()?) };
    let created = context.swarm().await?.create_volume(request).await?.into_inner();
    let volume = created.volume.unwrap_or_default();
    Ok((StatusCode::CREATED, Json(shapes::Volume::from(&volume))).into_response())
}

async fn inspect(
    context: State<Arc<Context>>,
    Extension(version): Extension<ApiVersion>,
    Path(id): Path<String>,
    request: Request,
) -> Answer {
    let local = local::answer(context.clone(), request).await;
    if local.as_ref().map_or_else(ApiError::status, Response::status) == StatusCode::NOT_FOUND
        && let Some(volume) = find(&context, version, &id).await?
    {
        return Ok(Json(shapes::Volume::from(&volume)).into_response());
    }
    local
}

async fn update(
    State(context): State<Arc<Context>>,
    Path(id): Path<String>,
    parameters: Parameters,
    RequestBody(body): RequestBody,
) -> Result<(), ApiError> {
    let mut swarm = context.swarm().await?;
    let volume_version = Some(Version { index: parameters.version("volume")? });
    let availability = json::read::<shapes::VolumeUpdate>(&body)?.spec.availability()?;
    let missing = || ApiError::not_found(format!("volume {id} not found"));
    let Volume { id: volume_id, mut spec, .. } =
        find(&context, SINCE, &id).await?.ok_or_else(missing)?;
    if let Some(availability) = availability {
        spec.get_or_insert_default().set_availability(availability);
    }
    swarm.update_volume(UpdateVolumeRequest { volume_id, volume_version, spec }).await?;
    Ok(())
}

async fn remove(
    context: State<Arc<Context>>,
    Extension(version): Extension<ApiVersion>,
    Path(id): Path<String>,
    parameters: Parameters,
    request: Request,
) -> Answer {
    let path = request.uri().path().to_owned();
    if !is_local(&context, &path).await?
        && let Some(volume) = find(&context, version, &id).await?
    {
        let request = RemoveVolumeRequest { volume_id: volume.id, force: parameters.flag("force") };
        context.swarm().await?.remove_volume(request).await?;
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    local::answer(context, request).await
}
