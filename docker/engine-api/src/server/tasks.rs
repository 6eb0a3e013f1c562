//! The `/tasks` endpoints.

use std::sync::Arc;

use axum::{
    Extension, Router,
    extract::{Path, State},
    response::{IntoResponse as _, Response},
    routing::get,
};
use skep_proto::swarmkit::{self, ListTasksRequest, TaskState, list_tasks_request::Filters};

use super::{
    Context,
    error::ApiError,
    find::{Named, find},
    list::{self, Array, PageWriter},
    parameters::Parameters,
    reply::Json,
    version::ApiVersion,
};
use crate::{backend::Swarm, shapes::TaskShapes};

const FILTERS: [&str; 8] =
    ["id", "name", "label", "service", "node", "desired-state", "runtime", "_up-to-date"];

pub fn routes() -> Router<Arc<Context>> {
    Router::new().route("/tasks", get(list)).route("/tasks/{id}", get(inspect))
}

async fn list(
    State(context): State<Arc<Context>>,
    Extension(version): Extension<ApiVersion>,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let mut swarm = context.swarm().await?;
    let filters = parameters.filters(&FILTERS)?;

    let mut asked = Filters {
        name_prefixes: filters.values("name"),
        id_prefixes: filters.values("id"),
        labels: filters.labels("label"),
        runtimes: filters.values("runtime"),
        up_to_date: filters.values("_up-to-date").iter().any(|value| value == "true"),
        ..Default::default()
    };
    if asked.runtimes.is_empty() {
        asked.runtimes.push("container".into());
    }
    for service in filters.values("service") {
        asked.service_ids.push(service_id(&context, &mut swarm, service).await?);
    }
    for node in filters.values("node") {
        asked.node_ids.push(find::<swarmkit::Node>(&mut swarm, &node).await?.id);
    }
    asked.desired_states = filters.words("desired-state", TaskState::from_str_name)?;

    let narrowing = [&asked.name_prefixes, &asked.id_prefixes, &asked.service_ids, &asked.node_ids];
    let is_all = narrowing.iter().all(|values| values.is_empty());
    let request = ListTasksRequest { filters: Some(asked) };
    let mut shapes = TaskShapes::for_version(version.0);
    if let Some(pages) = context.backend.pages::<swarmkit::Task>(request.clone()).await {
        return list::paged(pages?, shapes).await;
    }

    // Without paging, an unfiltered list needs a permit, which is held until the JSON is built.
    let permit = if is_all { Some(context.all_tasks.take().await?) } else { None };
    let found = swarm.list_tasks(request).await?.map(|found| found.tasks);
    list::answer(found, move |tasks| {
        let _permit = permit;
        list::json(tasks.iter().map(|task| shapes.shape(task)))
    })
    .await
}

impl PageWriter<swarmkit::Task> for TaskShapes {
    async fn write(
        &mut self,
        page: Vec<swarmkit::Task>,
        array: &mut Array,
    ) -> Result<(), ApiError> {
        array.extend(page.iter().map(|task| self.shape(task)))
    }
}

/// Resolves the service that a filter names to its ID. Clients poll with full IDs. The leader finds
/// those in its own store without a read barrier, which the list that follows has anyway.
async fn service_id(
    context: &Context,
    swarm: &mut Swarm,
    given: String,
) -> Result<String, ApiError> {
    if context.backend.leading().is_some() {
        let mut own = context.backend.stale().control();
        if let Ok(Some(_)) = <swarmkit::Service as Named>::get(&mut own, &given).await {
            return Ok(given);
        }
    }
    Ok(find::<swarmkit::Service>(swarm, &given).await?.id)
}

async fn inspect(
    State(context): State<Arc<Context>>,
    Path(id): Path<String>,
    Extension(version): Extension<ApiVersion>,
) -> Result<Response, ApiError> {
    let mut swarm = context.swarm().await?;
    let task = find::<swarmkit::Task>(&mut swarm, &id).await?;
    Ok(Json(TaskShapes::for_version(version.0).shape(&task)).into_response())
}
