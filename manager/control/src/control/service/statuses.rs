//! How many tasks of a service there should be, run, and are done.

use std::collections::{HashMap, HashSet};

use skep_objects::{node::is_lost, task::is_on_lost_node};
use skep_orchestrator::{is_current_run, is_eligible};
use skep_proto::{
    ids::ServiceId,
    swarmkit::{
        ListServiceStatusesRequest, ListServiceStatusesResponse, Node, Service, Task, TaskState,
        list_service_statuses_response::ServiceStatus, service_spec::Mode,
    },
};
use skep_store::{By, Tables};
use tonic::{Response, Status};

use super::super::{ControlService, errors::ControlError};

/// The most services in one request: a cluster of the largest size that we build for.
const SERVICES_MAX: usize = 100_000;

/// Returns a status for each service ID in the request. An unknown service gets all zeros.
pub(in super::super) async fn statuses(
    control: &ControlService,
    request: ListServiceStatusesRequest,
) -> Result<Response<ListServiceStatusesResponse>, Status> {
    let asked = request.services.len();
    if asked > SERVICES_MAX {
        return Err(ControlError::argument(format!(
            "the status of {asked} services is asked for; at most {SERVICES_MAX} are allowed"
        ))
        .into());
    }
    let services = request.services.iter().filter_map(|id| id.parse().ok().map(By::Service));
    let visits = asked + control.visits::<Task>(By::Or(services.collect()));
    let count = move |tables: &Tables| {
        // Each service is counted once, however often it is asked for.
        let mut counted: HashMap<&str, ServiceStatus> = HashMap::new();
        // For a long list, one look at all nodes is cheaper than a lookup for each task.
        let may_be_lost =
            asked < tables.count::<Node>() || tables.all::<Node>().any(|node| is_lost(node));
        let mut one =
            |id| counted.entry(id).or_insert_with(|| count_tasks(tables, id, may_be_lost)).clone();
        Ok(request.services.iter().map(|id| one(id.as_str())).collect())
    };
    let statuses = control.query(visits, count).await?;
    Ok(statuses.map(|statuses| ListServiceStatusesResponse { statuses }))
}

/// Counts the tasks of one service, in the way that every list and explanation shows them.
pub fn status(tables: &Tables, id: &str) -> ServiceStatus {
    count_tasks(tables, id, true)
}

/// `may_be_lost` is false if no node is lost.
fn count_tasks(tables: &Tables, id: &str, may_be_lost: bool) -> ServiceStatus {
    let mut status = ServiceStatus { service_id: id.to_owned(), ..Default::default() };
    let Some(service) = tables.get_text::<Service>(id) else { return status };
    let Ok(typed) = id.parse::<ServiceId>() else { return status };
    let mode = service.spec.as_ref().and_then(|spec| spec.mode.as_ref());
    // Where the number follows from the nodes, those count that have a task which is wanted, and
    // those that will get one.
    let wanted_state = match mode {
        Some(Mode::Replicated(replicated)) => {
            status.desired_tasks = replicated.replicas;
            None
        }
        Some(Mode::ReplicatedJob(job)) => {
            status.desired_tasks = job.max_concurrent;
            None
        }
        Some(Mode::GlobalJob(_)) => Some(TaskState::Complete as i32),
        Some(Mode::Global(_)) | None => Some(TaskState::Running as i32),
    };
    let mut nodes: HashSet<&str> = HashSet::new();
    if wanted_state.is_some() {
        let members = tables.all::<Node>().filter(|node| is_eligible(service, node));
        nodes.extend(members.map(|node| node.id.as_str()));
    }
    for task in tables.find::<Task>(By::Service(typed)).filter(|t| is_current_run(service, t)) {
        let state = task.status.as_ref().map_or(0, |status| status.state);
        let is_lost = || may_be_lost && is_on_lost_node(tables, task);
        status.running_tasks += u64::from(state == TaskState::Running as i32 && !is_lost());
        status.completed_tasks += u64::from(state == TaskState::Complete as i32);
        if wanted_state == Some(task.desired_state) {
            nodes.insert(&task.node_id);
        }
    }
    if wanted_state.is_some() {
        status.desired_tasks = nodes.len() as u64;
    }
    status
}
