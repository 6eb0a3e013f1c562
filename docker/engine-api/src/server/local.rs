//! Containers, images and volumes, which belong to one engine. Without an engine, lists are empty
//! and nothing is found, so that dashboards and `docker inspect` keep working. Other requests fail
//! with an error that says what to do.

use std::sync::Arc;

use axum::{
    extract::{Request, State},
    response::{IntoResponse as _, Response},
};
use http::{Method, StatusCode};
use serde_json::{Value, json};

use super::{Context, engine::PairedEngine, error::ApiError, reply::Json, socket_binds};

pub const NO_ENGINE: &str = "this is the control plane of a swarm: containers and images belong to the Docker Engine of a \
    node. Ask that one, as in docker -H ssh://NODE, or start skepd with --engine unix:///var/run/docker.sock";

async fn pass(
    context: &Context,
    engine: &PairedEngine,
    mut request: Request,
) -> Result<Response, ApiError> {
    if request.uri().path() == "/containers/create"
        && let Some(socket) = (context.container_socket)()
    {
        request = socket_binds::redirect(request, &socket).await?;
    }
    engine.pass(request).await
}

/// Passes the request to the paired engine, or answers as an empty engine would.
pub async fn answer(
    State(context): State<Arc<Context>>,
    request: Request,
) -> Result<Response, ApiError> {
    if let Some(engine) = &context.engine {
        return pass(&context, engine, request).await;
    }
    let path: Vec<&str> = request.uri().path().split('/').skip(1).collect();
    let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
    let empty = |value: Value| Ok(Json(value).into_response());
    match path.as_slice() {
        ["containers" | "images", "json"] | ["plugins"] if is_read => empty(json!([])),

        ["system", "df"] if is_read => empty(json!({
            "LayersSize": 0, "Images": [], "Containers": [], "Volumes": [], "BuildCache": [],
        })),
        ["containers", "prune"] => empty(json!({ "ContainersDeleted": null, "SpaceReclaimed": 0 })),
        ["images", "prune"] => empty(json!({ "ImagesDeleted": null, "SpaceReclaimed": 0 })),
        ["volumes", "prune"] => empty(json!({ "VolumesDeleted": null, "SpaceReclaimed": 0 })),
        ["build", "prune"] => empty(json!({ "CachesDeleted": null, "SpaceReclaimed": 0 })),
        ["containers", "create"]
        | ["images", "create" | "load" | "search"]
        | ["volumes", "create"]
        | ["build" | "commit" | "session" | "grpc", ..]
        | ["exec", ..]
        | ["plugins", "pull"] => Err(ApiError::new(StatusCode::NOT_IMPLEMENTED, NO_ENGINE)),
        ["containers", id, ..] => Err(ApiError::not_found(format!("No such container: {id}"))),
        ["images", name @ .., "json" | "history" | "get" | "push" | "tag"] if !name.is_empty() => {
            Err(ApiError::not_found(format!("No such image: {}", name.join("/"))))
        }
        ["images", name @ ..] if !name.is_empty() => {
            Err(ApiError::not_found(format!("No such image: {}", name.join("/"))))
        }
        ["volumes", name] => Err(ApiError::not_found(format!("get {name}: no such volume"))),
        ["plugins", name, ..] => Err(ApiError::not_found(format!("plugin {name:?} not found"))),
        _ => Err(ApiError::not_found("page not found")),
    }
}
