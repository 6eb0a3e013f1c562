//! `/networks`: those of the swarm, and in paired mode those of the engine too.
//!
//! As in the stock engine, a network that both know is inspected in the engine, which knows its
//! containers and peers, and is listed from the swarm.

use std::{collections::HashSet, sync::Arc};

use axum::{
    Extension, Router,
    body::Body,
    extract::{Path, Request, State},
    response::{IntoResponse as _, Response},
    routing::{get, post},
};
use bytes::Bytes;
use http::{StatusCode, header::CONTENT_LENGTH, request::Parts};
use serde::Deserialize as _;
use serde_json::{Value, json};
use skep_docker_client as docker;
use skep_proto::swarmkit;

use super::{
    Context, StackDeploy,
    body::RequestBody,
    engine::PairedEngine,
    error::ApiError,
    find::find,
    local::NO_ENGINE,
    network_owner::{Owner, owner},
    parameters::Parameters,
    reply::Json,
    swarm_networks,
    version::ApiVersion,
};
use crate::{
    backend::Swarm,
    json,
    shapes::{LOCAL_PLUGIN_LABEL, Network, NetworkCreate},
};

const FILTERS: [&str; 7] = ["dangling", "driver", "id", "label", "name", "scope", "type"];
/// The first version in which an inspected network has its `Status`.
const STATUS_SINCE: ApiVersion = ApiVersion(52);

pub fn routes() -> Router<Arc<Context>> {
    Router::new()
        .route("/networks", get(list))
        .route("/networks/create", post(create))
        .route("/networks/prune", post(prune))
        .route("/networks/{id}", get(inspect).delete(remove))
}

/// Returns a client of the swarm for lookups. Local work includes such lookups, so with an engine
/// they do not wait for a quorum.
pub(super) async fn lookup(context: &Context) -> Result<Swarm, ApiError> {
    let swarm = context.swarm().await?;
    Ok(match context.engine {
        Some(_) => context.backend.control_or_stale().await.0,
        None => swarm,
    })
}

async fn list(
    State(context): State<Arc<Context>>,
    Extension(version): Extension<ApiVersion>,
    Extension(deploy): Extension<StackDeploy>,
    parameters: Parameters,
    request: Request,
) -> Result<Response, ApiError> {
    deploy.before_list(&context, &parameters).await?;
    let swarm = lookup(&context).await;
    // Traefik asks for the swarm's networks in each poll, which must not wait for a slow engine.
    let is_swarm_only = swarm.is_ok()
        && parameters.any_filters().is_ok_and(|filters| filters.values("scope") == ["swarm"]);
    let local = match context.engine.as_ref().filter(|_| !is_swarm_only) {
        Some(engine) => Some(engine.ask::<Vec<Value>>(request).await?),
        None => None,
    };
    let found = match swarm {
        Ok(mut swarm) => swarm_networks::list(&mut swarm, &parameters.filters(&FILTERS)?).await?,
        // An engine has networks without a swarm too.
        Err(_) if local.is_some() => Vec::new(),
        Err(error) => return Err(error),
    };
    let ids: HashSet<&str> = found.iter().map(|network| network.id.as_str()).collect();
    let mut all: Vec<Value> = found.iter().map(|network| json!(shape(network, version))).collect();
    if let Some(local) = local {
        let is_new = |network: &Value| {
            docker::Network::deserialize(network).is_ok_and(|it| !ids.contains(&*it.id))
        };
        all.extend(local.into_iter().filter(is_new));
    }
    Ok(Json(all).into_response())
}

fn shape(network: &swarmkit::Network, version: ApiVersion) -> Network<'_> {
    let mut shape = Network::from(network);
    shape.for_version(version.0);
    shape
}

async fn inspect(
    State(context): State<Arc<Context>>,
    Extension(version): Extension<ApiVersion>,
    Path(id): Path<String>,
    parameters: Parameters,
    request: Request,
) -> Result<Response, ApiError> {
    let local = match &context.engine {
        Some(engine) => Some(engine.ask(request).await),
        None => None,
    };
    let mut network = match local {
        Some(Ok(network)) => network,
        unknown => {
            let of_engine = unknown.and_then(Result::err);
            let mut swarm = lookup(&context).await.map_err(|error| of_engine.unwrap_or(error))?;
            if !matches!(parameters.get("scope"), "" | "swarm") {
                return Err(ApiError::not_found(format!("network {id} not found")));
            }
            json!(shape(&find(&mut swarm, &id).await?, version))
        }
    };
    // The engine counts only the addresses of its own containers.
    if version >= STATUS_SINCE
        && let Ok(docker::Network { id, scope, .. }) = docker::Network::deserialize(&network)
        && scope == "swarm"
        && let Ok(mut swarm) = lookup(&context).await
        && let Some(status) = swarm_networks::status(&mut swarm, &id).await
    {
        network["Status"] = status;
    }
    Ok(Json(network).into_response())
}

async fn create(
    State(context): State<Arc<Context>>,
    mut parts: Parts,
    RequestBody(body): RequestBody,
) -> Result<Response, ApiError> {
    let mut asked: NetworkCreate = json::read(&body)?;
    if asked.name.trim().is_empty() {
        return Err(ApiError::bad_request("invalid name: name is empty"));
    }
    let owner = owner(&asked, context.engine.as_ref()).await?;
    if owner == Owner::Engine {
        let Some(engine) = &context.engine else {
            return Err(ApiError::new(StatusCode::NOT_IMPLEMENTED, NO_ENGINE));
        };
        if let Ok(mut swarm) = lookup(&context).await
            && swarm_networks::has(&mut swarm, &asked.name).await?
        {
            return Err(swarm_networks::name_conflict(&asked.name));
        }
        let body = if asked.driver == "overlay" { without_driver(&body) } else { body };
        parts.headers.remove(CONTENT_LENGTH);
        return engine.pass(Request::from_parts(parts, Body::from(body))).await;
    }
    if owner == Owner::SwarmWithLocalPlugin {
        asked.labels.to_mut().insert(LOCAL_PLUGIN_LABEL.to_owned(), String::new());
    }
    let mut swarm = context.swarm().await?;
    // Only the manager knows which swarm networks exist: the engine may still have one that was
    // removed.
    if let Some(engine) = &context.engine
        && local_network(engine, &asked.name).await.is_some_and(|it| it.name == asked.name)
    {
        return Err(swarm_networks::name_conflict(&asked.name));
    }
    let id = swarm_networks::create(&mut swarm, asked).await?;
    Ok((StatusCode::CREATED, Json(json!({ "Id": id, "Warning": "" }))).into_response())
}

/// A configuration has no driver, but a newer engine that is no manager refuses one with `overlay`.
fn without_driver(body: &Bytes) -> Bytes {
    let Ok(Value::Object(mut fields)) = serde_json::from_slice(body) else { return body.clone() };
    fields.retain(|name, _| !name.eq_ignore_ascii_case("Driver"));
    Value::Object(fields).to_string().into()
}

async fn remove(
    State(context): State<Arc<Context>>,
    Path(id): Path<String>,
    request: Request,
) -> Result<Response, ApiError> {
    let swarm = context.swarm().await;
    if let Some(engine) = &context.engine {
        let is_local = match &swarm {
            Ok(_) => local_network(engine, &id).await.is_some(),
            Err(_) => true,
        };
        if is_local {
            return engine.pass(request).await;
        }
    }
    let network: swarmkit::Network = find(&mut lookup(&context).await?, &id).await?;
    swarm_networks::remove(&mut swarm?, network.id).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Asks the engine for its local network with this name or ID.
pub(super) async fn local_network(engine: &PairedEngine, given: &str) -> Option<docker::Network> {
    engine.client.network(given).await.ok().filter(docker::Network::is_local)
}

/// Removes unused networks and returns their names.
async fn prune(
    State(context): State<Arc<Context>>,
    parameters: Parameters,
    request: Request,
) -> Result<Response, ApiError> {
    let mut removed = match context.swarm().await {
        // Without a quorum, only local networks can be removed.
        Ok(_) if context.engine.is_some() && context.backend.check_leader().await.is_err() => {
            Vec::new()
        }
        Ok(mut swarm) => {
            let filters = parameters.filters(&["label", "label!", "until"])?;
            swarm_networks::prune(&mut swarm, &filters).await?
        }
        Err(_) if context.engine.is_some() => Vec::new(),
        Err(error) => return Err(error),
    };
    if let Some(engine) = &context.engine {
        removed.extend(engine.ask::<docker::PrunedNetworks>(request).await?.networks_deleted);
    }
    let removed = (!removed.is_empty()).then_some(removed);
    Ok(Json(json!({ "NetworksDeleted": removed })).into_response())
}
