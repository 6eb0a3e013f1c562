//! The service for clients. It reads this manager's own store, so it also works without a quorum.

use std::{future::ready, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream};
use skep_objects::{
    names,
    service::{
        compose_containers,
        one_off::{Purpose, purpose_of_task},
    },
    task::containers::{self, container_id, is_running, reporter},
};
use skep_proto::{
    containers::Method,
    reason::Reason,
    skep::{
        ContainerCall, ContainerFrame, ListContainersRequest, ListContainersResponse, NodeCommand,
        TaskContainer, container_frame::Kind, containers_server::Containers,
        list_containers_request::Subject,
    },
    swarmkit::{Node, Task},
};
use skep_raft_group::RaftGroup;
use skep_store::{Store, Tables};
use tokio::time::timeout;
use tonic::{Request, Response, Status, Streaming};

use super::links::{CallError, Frames, Links, OpenCall};

/// How long a search for a task waits for writes that this manager may not have seen yet.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// Serves `skep.v1.Containers`.
pub struct ContainersService {
    /// The swarm's objects.
    pub store: Store,
    /// The raft group.
    pub group: Arc<dyn RaftGroup>,
    /// The nodes that can be called.
    pub links: Links,
}

impl ContainersService {
    async fn call(
        &self,
        method: Method,
        request: Request<Streaming<ContainerFrame>>,
    ) -> Result<Response<Frames>, Status> {
        let mut frames = request.into_inner();
        let call = frames.message().await?.as_ref().and_then(ContainerFrame::call).cloned();
        let call = call.filter(|call| call.operation().method() == method);
        let call = call.ok_or_else(|| {
            Status::invalid_argument("the first frame must be a call that this method takes")
        })?;
        if call.operation().is_for_one_off() && self.locate(&call).is_err() {
            // The client has just heard of the task from the leader.
            let _ = timeout(CATCH_UP_TIMEOUT, self.group.read_barrier()).await;
        }
        let (container_id, node) = self.locate(&call)?;
        let host = names::hostname(&node).to_owned();
        let input = frames.take_while(|frame| ready(frame.is_ok())).boxed();
        let command = NodeCommand { call: Some(call), container_id, ..Default::default() };

        let describe = |error| match error {
            CallError::NoLink => {
                let why = skep_resource_usage::why_unlinked(&node);
                let message = format!("node {host} cannot be reached: {why}");
                Reason::NodeUnreachable.attach(Status::failed_precondition(message))
            }
            CallError::TooMany => {
                Status::resource_exhausted(format!("node {host} has too many open calls; end some"))
            }
            CallError::TimedOut => Reason::NodeUnreachable.attach(Status::unavailable(format!(
                "skepd on node {host} does not answer; check the node and its network"
            ))),
        };
        let open = self.links.call(reporter(&node), command, input).await.map_err(describe)?;
        Ok(Response::new(output(open, host)))
    }

    fn locate(&self, call: &ContainerCall) -> Result<(String, Arc<Node>), Status> {
        let (view, task_id) = (self.store.view(), &call.task_id);
        let task = view.get_text::<Task>(task_id).ok_or_else(|| {
            Status::not_found(format!("task {task_id} not found; it may have been replaced"))
        })?;
        let is_for_one_off = call.operation().is_for_one_off();
        if is_for_one_off && purpose_of_task(task) != Some(Purpose::Run) {
            return Err(Status::invalid_argument("only a task of 'skep run' can be attached to"));
        }
        // An engine reports the ID when the container starts. Until then the node looks it up.
        let found = container_id(task)
            .or(is_for_one_off.then_some(""))
            .zip(view.get_text::<Node>(&task.node_id));
        let (container_id, node) = found.ok_or_else(|| {
            Status::failed_precondition(format!(
                "task {} has no container; see 'skep service explain {task_id}'",
                names::task(task)
            ))
        })?;
        Ok((container_id.to_owned(), node.clone()))
    }

    fn list(&self, subject: &Subject) -> ListContainersResponse {
        let view = self.store.view();
        let (service, tasks) = match subject {
            Subject::Task(given) => containers::by_task(&view, given),
            Subject::Container(given) => (None, by_container(&view, given)),
        };
        let container = |task: &Task| TaskContainer {
            task_id: task.id.clone(),
            name: names::task(task),
            hostname: containers::hostname(&view, task).to_owned(),
            is_running: is_running(task),
            is_restricted: false,
        };
        ListContainersResponse {
            containers: tasks.into_iter().map(container).collect(),
            service_id: service.map(|service| service.id.clone()).unwrap_or_default(),
        }
    }
}

/// Finds the tasks whose container has this name or ID, or would have this name under Compose.
fn by_container<'t>(tables: &'t Tables, given: &str) -> Vec<&'t Task> {
    let tasks = containers::by_container(tables, given);
    if !tasks.is_empty() {
        return tasks;
    }
    let record_of = |stack: &str| skep_records::get_readable(tables, &[stack]).unwrap_or_default();
    compose_containers::by_name(tables, given, record_of)
}

/// Streams the node's frames up to and including its end frame. Anything else that stops them is an
/// error.
fn output(call: OpenCall, host: String) -> Frames {
    let frames = stream::unfold(Some((call, host)), |open| async {
        let (mut call, host) = open?;
        Some(match call.output.message().await.ok().flatten().and_then(|frame| frame.kind) {
            Some(end @ Kind::End(_)) => (Ok(end.into()), None),
            Some(Kind::Failure(failure)) => (
                Err(Status::new(failure.code.into(), format!("node {host}: {}", failure.message))),
                None,
            ),
            Some(kind) => (Ok(kind.into()), Some((call, host))),
            None => (
                Err(Status::unavailable(format!(
                    "the connection to skepd on node {host} was lost"
                ))),
                None,
            ),
        })
    });
    frames.boxed()
}

#[tonic::async_trait]
impl Containers for ContainersService {
    type ExecStream = Frames;
    type CopyStream = Frames;
    type ForwardStream = Frames;
    type GetStreamStream = Frames;

    async fn list_containers(
        &self,
        request: Request<ListContainersRequest>,
    ) -> Result<Response<ListContainersResponse>, Status> {
        let subject = request
            .into_inner()
            .subject
            .ok_or_else(|| Status::invalid_argument("name a task or a container"))?;
        if matches!(subject, Subject::Task(_)) && self.list(&subject).containers.is_empty() {
            // Without a leader, what is known here is all there is.
            let _ = timeout(CATCH_UP_TIMEOUT, self.group.read_barrier()).await;
        }
        Ok(Response::new(self.list(&subject)))
    }

    async fn exec(
        &self,
        request: Request<Streaming<ContainerFrame>>,
    ) -> Result<Response<Frames>, Status> {
        self.call(Method::Exec, request).await
    }

    async fn copy(
        &self,
        request: Request<Streaming<ContainerFrame>>,
    ) -> Result<Response<Frames>, Status> {
        self.call(Method::Copy, request).await
    }

    async fn forward(
        &self,
        request: Request<Streaming<ContainerFrame>>,
    ) -> Result<Response<Frames>, Status> {
        self.call(Method::Forward, request).await
    }

    async fn get_stream(
        &self,
        request: Request<Streaming<ContainerFrame>>,
    ) -> Result<Response<Frames>, Status> {
        self.call(Method::GetStream, request).await
    }
}
