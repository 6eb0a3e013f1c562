//! Lets the engine answer for its own swarm when the daemon cannot: before a takeover, and during
//! and after an undo. Clients of this socket then work as they do with the engine's.

use axum::{
    Router,
    body::Body,
    extract::Request,
    response::{IntoResponse as _, Response},
};
use http::{HeaderValue, Method, StatusCode, header::CONNECTION};
use skep_proto::skep::DaemonState;
use tower::ServiceExt as _;

use super::{Context, engine::PairedEngine, state};

/// The first segments of the paths whose answers depend on the swarm.
const SWARM_PATHS: [&str; 9] =
    ["swarm", "nodes", "services", "tasks", "secrets", "configs", "networks", "events", "info"];

/// Answers a request with the engine or with the daemon's own routes.
pub(super) async fn route(context: &Context, own: Router, request: Request) -> Response {
    let (head, body) = request.into_parts();
    if let Some(engine) = engine_for(context, head.uri.path()).await {
        return pass(engine, Request::from_parts(head, body)).await;
    }
    let is_read = head.method == Method::GET && is_about_swarm(head.uri.path());
    let retry = context.engine.as_ref().filter(|_| is_read).map(|engine| (engine, head.clone()));
    let Ok(response) = own.oneshot(Request::from_parts(head, body)).await;
    // An undo stops the manager while reads are in flight, and Traefik drops a service whose tasks
    // it cannot list.
    let has_failed =
        response.status().is_server_error() || response.status() == StatusCode::BAD_REQUEST;
    match retry {
        Some((engine, head)) if has_failed && manages_same_swarm(context, engine).await => {
            pass(engine, Request::from_parts(head, Body::empty())).await
        }
        _ => response,
    }
}

/// Closes the connection after the response, so that a container continues with the engine's socket
/// once it has that.
async fn pass(engine: &PairedEngine, request: Request) -> Response {
    let mut response = engine.pass(request).await.into_response();
    response.headers_mut().entry(CONNECTION).or_insert(HeaderValue::from_static("close"));
    response
}

fn is_about_swarm(path: &str) -> bool {
    path.split('/').nth(1).is_some_and(|first| SWARM_PATHS.contains(&first))
}

async fn manages_same_swarm(context: &Context, engine: &PairedEngine) -> bool {
    let Ok(daemon) = state::status(&context.backend).await else { return false };
    let Ok(info) = engine.client.info().await else { return false };
    info.swarm.control_available && info.swarm.cluster.id == daemon.cluster_id
}

/// Returns the paired engine if it should answer a request for this path.
async fn engine_for<'c>(context: &'c Context, path: &str) -> Option<&'c PairedEngine> {
    let engine = context.engine.as_ref()?;
    let enters_swarm = matches!(path, "/swarm/init" | "/swarm/join");
    if enters_swarm || !is_about_swarm(path) || context.backend.replica().is_some() {
        return None;
    }
    let daemon = state::status(&context.backend).await.ok()?;
    let is_outside = daemon.state() == DaemonState::Inactive;
    if !is_outside && matches!(path, "/swarm/leave" | "/swarm/unlock") {
        return None;
    }
    let swarm = engine.client.info().await.ok()?.swarm;
    (swarm.control_available || (is_outside && !swarm.is_inactive())).then_some(engine)
}
