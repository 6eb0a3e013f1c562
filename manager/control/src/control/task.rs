//! Tasks: made by the control loops, here only seen and removed.

use std::{borrow::Cow, collections::BTreeMap, sync::Arc};

use skep_proto::{
    ids::TaskId,
    swarmkit::{
        GetTaskRequest, GetTaskResponse, ListTasksRequest, ListTasksResponse, Node,
        RemoveTaskRequest, RemoveTaskResponse, Service, Task, TaskSpec,
        list_tasks_request::Filters, task_spec::Runtime,
    },
};
use skep_store::{By, Tables};
use tonic::{Response, Status};

use super::{
    ControlService,
    errors::ControlError,
    filters::{Filter, any_or_empty, bounded, common_filter},
    id_of, wanted,
};

/// Returns the task with the requested ID.
pub(super) async fn get(
    control: &ControlService,
    request: GetTaskRequest,
) -> Result<GetTaskResponse, ControlError> {
    let view = control.read().await?;
    Ok(GetTaskResponse { task: Some(Task::clone(wanted(&view, &request.task_id)?)) })
}

/// Lists the tasks that match the filters. The label filter uses the labels of the service.
pub(super) async fn list(
    control: &ControlService,
    request: ListTasksRequest,
) -> Result<Response<ListTasksResponse>, Status> {
    let tasks = find(control, request, |task| Task::clone(task)).await?;
    Ok(tasks.map(|tasks| ListTasksResponse { tasks }))
}

/// Maps each task of the list with `take`.
pub(super) async fn find<R: Send + 'static>(
    control: &ControlService,
    request: ListTasksRequest,
    take: fn(&Arc<Task>) -> R,
) -> Result<Response<Vec<R>>, Status> {
    let task_filters = request.filters.clone().unwrap_or_default();
    // No index has the names of tasks.
    let visits = if task_filters.names.is_empty() && task_filters.name_prefixes.is_empty() {
        control.visits::<Task>(by(&common_filter!(request.filters)?, &task_filters))
    } else {
        control.visits::<Task>(By::All)
    };
    let found = move |tables: &Tables| -> Result<Vec<R>, ControlError> {
        let filter = common_filter!(request.filters)?;
        for (len, what) in [
            (task_filters.service_ids.len(), "service ids"),
            (task_filters.node_ids.len(), "node ids"),
            (task_filters.desired_states.len(), "desired states"),
            (task_filters.runtimes.len(), "runtimes"),
        ] {
            bounded(len, what)?;
        }
        let admits = |task: &Task| admits(tables, &task_filters, task);
        Ok(filter.list_by(by(&filter, &task_filters), tables, service_labels, admits, take))
    };
    control.query(visits, found).await
}

/// Returns the narrowest index query that covers the filters. Clients often ask for the tasks of
/// one service or node.
fn by(filter: &Filter, task_filters: &Filters) -> By {
    // An invalid ID matches no task.
    match filter.by() {
        By::All if !task_filters.service_ids.is_empty() => By::Or(
            task_filters
                .service_ids
                .iter()
                .filter_map(|id| id.parse().ok().map(By::Service))
                .collect(),
        ),
        By::All if !task_filters.node_ids.is_empty() => By::Or(
            task_filters.node_ids.iter().filter_map(|id| id.parse().ok().map(By::Node)).collect(),
        ),
        by => by,
    }
}

fn service_labels(task: &Task) -> Option<&BTreeMap<String, String>> {
    task.service_annotations.as_ref().map(|annotations| &annotations.labels)
}

fn admits(tables: &Tables, filters: &Filters, task: &Task) -> bool {
    any_or_empty(&filters.service_ids, &task.service_id)
        && any_or_empty(&filters.node_ids, &task.node_id)
        && any_or_empty(&filters.desired_states, &task.desired_state)
        && needs_runtime(task.spec.as_deref(), &filters.runtimes)
        && (!filters.up_to_date || up_to_date(tables, task))
}

/// Whether a task needs one of these runtimes, which are in lower case. Without any, every task
/// does.
pub(super) fn needs_runtime(spec: Option<&TaskSpec>, runtimes: &[String]) -> bool {
    let needed: Cow<str> = match spec.and_then(|spec| spec.runtime.as_ref()) {
        Some(Runtime::Container(_)) => "container".into(),
        Some(Runtime::Attachment(_)) => "attachment".into(),
        Some(Runtime::Generic(generic)) => generic.kind.to_lowercase().into(),
        None => "".into(),
    };
    runtimes.is_empty() || runtimes.iter().any(|runtime| *runtime == needed)
}

/// Whether an update leaves the task alone. Docker's client waits until it has enough of these.
fn up_to_date(tables: &Tables, task: &Task) -> bool {
    let node = tables.get_text::<Node>(&task.node_id).map(AsRef::as_ref);
    let service = tables.get_text::<Service>(&task.service_id);
    service.is_some_and(|service| !skep_orchestrator::is_dirty(service, task, node))
}

/// Removes a task in any state. If its service still needs it, it is replaced.
pub(super) async fn remove(
    control: &ControlService,
    request: RemoveTaskRequest,
) -> Result<RemoveTaskResponse, ControlError> {
    control
        .write_checked(&request, |tx| {
            let id: TaskId = id_of(&**wanted::<Task>(tx, &request.task_id)?)?;
            Ok(tx.remove::<Task>(&id)?)
        })
        .await?;
    Ok(RemoveTaskResponse {})
}
