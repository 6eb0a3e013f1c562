//! The `/_ping` and `/version` endpoints.

use std::sync::Arc;

use axum::{
    Extension,
    extract::State,
    response::{IntoResponse as _, Response},
};
use http::{HeaderName, HeaderValue, header};
use serde_json::{Value, json};
use skep_docker_client::{Version, typed};
use skep_proto::skep::DaemonState;

use super::{
    Context,
    poll_cache::NotCached,
    reply::Json,
    state,
    version::{ApiVersion, NEWEST, OLDEST},
};

/// Every client pings first. A header reports the node's swarm state.
pub async fn ping(State(context): State<Arc<Context>>) -> Response {
    let status = state::status(&context.backend).await.unwrap_or_default();
    let swarm = match status.state() {
        DaemonState::Active if state::is_manager(&status) => "active/manager",
        DaemonState::Active => "active/worker",
        DaemonState::Pending => "pending",
        DaemonState::Locked => "locked",
        DaemonState::Error => "error",
        DaemonState::Inactive | DaemonState::Unspecified => "inactive",
    };
    let headers = [
        (HeaderName::from_static("swarm"), HeaderValue::from_static(swarm)),
        (header::CACHE_CONTROL, HeaderValue::from_static("no-cache, no-store, must-revalidate")),
        (header::PRAGMA, HeaderValue::from_static("no-cache")),
        (header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8")),
    ];
    let mut response = (headers, "OK").into_response();
    if let Some(engine) = &context.engine
        && let Some(mut of_engine) = engine.client.ping().await
    {
        for name in ["api-version", "builder-version", "docker-experimental"] {
            if let Some(value) = of_engine.remove(name) {
                response.headers_mut().insert(name, value);
            }
        }
    }
    response
}

/// `docker version`. Clients negotiate with it, so it also answers while the engine is down.
pub async fn version(State(context): State<Arc<Context>>) -> Response {
    if let Some(engine) = &context.engine
        && let Some(version) = engine.version().await
    {
        let mut version = Value::Object(version);
        set_accepted_range(&mut version);
        let components = version.get_mut("Components").and_then(Value::as_array_mut);
        components
            .into_iter()
            .flatten()
            .filter_map(|c| c.get_mut("Details"))
            .for_each(set_accepted_range);
        return Json(version).into_response();
    }
    let own = env!("CARGO_PKG_VERSION");
    let api = (NEWEST.to_string(), OLDEST.to_string());
    let version = Json(json!({
        "Platform": { "Name": "Skep" },
        "Components": [{
            "Name": "Engine",
            "Version": own,
            "Details": { "ApiVersion": api.0, "MinAPIVersion": api.1, "Os": "linux", "Arch": architecture() },
        }],
        "Version": own,
        "ApiVersion": api.0,
        "MinAPIVersion": api.1,
        "Os": "linux",
        "Arch": architecture(),
    }));
    // An engine that comes up may not change the store.
    (context.engine.as_ref().map(|_| Extension(NotCached)), version).into_response()
}

/// Replaces the engine's range of API versions with the range that the pair accepts.
fn set_accepted_range(fields: &mut Value) {
    let reported = typed::<Version>(fields).api_version;
    if !reported.is_empty() {
        let newest = ApiVersion::reported(&reported).map_or(NEWEST, |version| version.min(NEWEST));
        fields["ApiVersion"] = newest.to_string().into();
        fields["MinAPIVersion"] = OLDEST.to_string().into();
    }
}

/// This machine's architecture, as Go names it.
pub fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}
