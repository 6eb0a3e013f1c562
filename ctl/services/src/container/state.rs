//! Reads the problems that only a task's container shows: OOM kills, the output of a failing health
//! check, and the addresses on which it listens.

use std::{net::SocketAddr, time::Duration};

use futures::future::join_all;
use skep_client::containers;
use skep_ctl_base::{connect::Connection, errors::one_line};
use skep_ctl_operations::task;
use skep_docker_types::StateAnswer;
use skep_proto::{
    skep::{ContainerCall, ContainerOperation, TaskExplanation},
    swarmkit::{Task, TaskState, list_tasks_request::Filters},
};
use tonic::{Code, Status};

/// Tasks whose containers are asked.
const TASKS_MAX: usize = 10;
/// An explanation does not wait longer for a node.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The end of a health check's output that is shown.
const OUTPUT_CHARS_MAX: usize = 300;

/// Adds hints from the container of each task, and from that of the last failed task in its slot. A
/// node without skepd adds nothing.
pub async fn add_hints(
    connection: &Connection,
    service_id: &str,
    explained: &mut [TaskExplanation],
) {
    let filters = Filters { service_ids: vec![service_id.to_owned()], ..Default::default() };
    let mut failed = task::list(connection, filters).await.unwrap_or_default();
    failed.retain(|task| {
        task.status.as_ref().is_some_and(|status| status.state() == TaskState::Failed)
    });

    let previous = |explained: &TaskExplanation| {
        let in_slot = |task: &&Task| {
            task.slot == explained.slot && (explained.slot > 0 || task.node_id == explained.node_id)
        };
        let last =
            failed.iter().filter(in_slot).max_by_key(|task| skep_objects::task::created_at(task));
        last.map(|task| task.id.clone())
            .filter(|id| *id != explained.task_id && explained.state() <= TaskState::Running)
    };

    // Only `TASKS_MAX` tasks are examined, so those that run without an earlier failure go last.
    let mut tasks: Vec<_> = explained.iter_mut().map(|task| (previous(task), task)).collect();
    tasks.sort_by_key(|(previous, task)| previous.is_none() && task.state() == TaskState::Running);
    let asking = tasks.into_iter().take(TASKS_MAX).map(|(previous, task)| async move {
        let (current, earlier) = tokio::join!(
            troubles(connection, Some(&task.task_id)),
            troubles(connection, previous.as_ref())
        );
        task.hints.extend(current);
        let previous = previous.unwrap_or_default();
        task.hints.extend(earlier.into_iter().map(|trouble| {
            format!("in the last failed task of this slot ({previous}), {trouble}")
        }));
    });
    join_all(asking).await;
}

async fn troubles(connection: &Connection, task_id: Option<&String>) -> Vec<String> {
    let Some(task_id) = task_id else { return Vec::new() };
    let container = match container_state(connection, task_id).await {
        Ok(container) => container,
        Err(status) if status.code() == Code::Unavailable => {
            return vec![format!(
                "OOM kills and health checks are unknown: {}",
                one_line(status.message())
            )];
        }
        Err(_) => return Vec::new(),
    };
    let oom = (container.state.oom_killed || container.has_oom_event).then(|| {
        "a process was killed for lack of memory (OOM); raise the service's memory limit".to_owned()
    });
    oom.into_iter().chain(failed_check(&container)).collect()
}

/// Returns the exit code and the output of the task's last health check, if it failed.
pub async fn health_check_failure(connection: &Connection, task_id: &str) -> Option<String> {
    failed_check(&container_state(connection, task_id).await.ok()?)
}

/// Fetches the addresses on which the task accepts TCP connections. Returns `None` if its node
/// cannot tell.
pub async fn listeners(connection: &Connection, task_id: &str) -> Option<Vec<SocketAddr>> {
    ask_state(connection, task_id, containers::LISTENERS_QUERY).await.ok()?.listeners
}

async fn container_state(connection: &Connection, task_id: &str) -> Result<StateAnswer, Status> {
    ask_state(connection, task_id, "").await
}

async fn ask_state(
    connection: &Connection,
    task_id: &str,
    query: &str,
) -> Result<StateAnswer, Status> {
    let call = ContainerCall::new(task_id, ContainerOperation::State);
    let (backend, call) = (connection.backend(), ContainerCall { query: query.into(), ..call });
    let answer = tokio::time::timeout(TIMEOUT, containers::ask(&backend, call)).await;
    let body = answer.unwrap_or_else(|_| Err(Status::unavailable("its node does not answer")))?;
    Ok(serde_json::from_slice(&body).unwrap_or_default())
}

fn failed_check(container: &StateAnswer) -> Option<String> {
    let last = container.state.last_check().filter(|last| last.exit_code != 0)?;
    let output = Vec::from_iter(one_line(&last.output).chars());
    let end = String::from_iter(&output[output.len().saturating_sub(OUTPUT_CHARS_MAX)..]);
    let end = if end.is_empty() { "no output" } else { &end };
    Some(format!("the health check exited with {}: {end}", last.exit_code))
}
