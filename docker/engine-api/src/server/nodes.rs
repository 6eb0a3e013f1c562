//! `/nodes`: the machines of the swarm.

use std::sync::Arc;

use axum::{
    Extension, Router,
    extract::{Path, State},
    response::{IntoResponse as _, Response},
    routing::{get, post},
};
use skep_proto::swarmkit::{
    self, ListNodesRequest, NodeRole, UpdateNodeRequest, Version, list_nodes_request::Filters,
    node_spec::Membership,
};

use super::{
    Context, body::RequestBody, error::ApiError, find::find, list, own_labels,
    parameters::Parameters, reply::Json, version::ApiVersion,
};
use crate::{
    json, machines,
    shapes::{Node, NodeSpec},
};

const FILTERS: [&str; 6] = ["id", "name", "label", "node.label", "role", "membership"];

pub fn routes() -> Router<Arc<Context>> {
    Router::new()
        .route("/nodes", get(list))
        .route("/nodes/{id}", get(inspect).delete(remove))
        .route("/nodes/{id}/update", post(update))
}

async fn list(
    State(context): State<Arc<Context>>,
    Extension(version): Extension<ApiVersion>,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let mut swarm = context.swarm().await?;
    let filters = parameters.filters(&FILTERS)?;
    let filters = Filters {
        name_prefixes: filters.values("name"),
        id_prefixes: filters.values("id"),
        labels: filters.labels("label"),
        node_labels: filters.labels("node.label"),
        roles: filters.words("role", NodeRole::from_str_name)?,
        memberships: filters.words("membership", Membership::from_str_name)?,
        ..Default::default()
    };
    // The reply to a full list carries the permit that limits concurrent long lists.
    let found = if filters == Filters::default() {
        let all = swarm.list_nodes(ListNodesRequest::default()).await?;
        all.map(|all| machines::present_all(all.nodes))
    } else {
        machines::list(&mut swarm, filters).await?.into()
    };
    list::answer(found, move |nodes| list::json(nodes.iter().map(|node| shape(node, version))))
        .await
}

fn shape(node: &swarmkit::Node, version: ApiVersion) -> Node<'_> {
    let mut shape = Node::from(node);
    own_labels::hide_in_node(&mut shape);
    shape.for_version(version.0);
    shape
}

async fn inspect(
    State(context): State<Arc<Context>>,
    Path(id): Path<String>,
    Extension(version): Extension<ApiVersion>,
) -> Result<Response, ApiError> {
    let node = find::<swarmkit::Node>(&mut context.swarm().await?, &id).await?;
    Ok(Json(shape(&node, version)).into_response())
}

async fn update(
    State(context): State<Arc<Context>>,
    Path(id): Path<String>,
    parameters: Parameters,
    RequestBody(body): RequestBody,
) -> Result<(), ApiError> {
    let spec: NodeSpec = json::read(&body)?;
    let version = parameters.version("node")?;
    let mut swarm = context.swarm().await?;
    let mut spec = spec.try_into()?;
    let node = find::<swarmkit::Node>(&mut swarm, &id).await?;
    own_labels::restore_in_node(&node, &mut spec);
    let request = UpdateNodeRequest {
        node_id: node.id,
        node_version: Some(Version { index: version }),
        spec: Some(spec),
    };
    machines::update(&mut swarm, request).await?;
    Ok(())
}

async fn remove(
    State(context): State<Arc<Context>>,
    Path(id): Path<String>,
    parameters: Parameters,
) -> Result<(), ApiError> {
    let mut swarm = context.swarm().await?;
    let node = find::<swarmkit::Node>(&mut swarm, &id).await?;
    machines::remove(&mut swarm, &node.id, &id, parameters.flag("force")).await?;
    Ok(())
}
