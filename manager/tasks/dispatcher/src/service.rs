//! The gRPC service: identifies the caller and its session, and calls the module that answers.

use std::sync::Arc;

use skep_api::{Caller, CallerKind, OnDisconnect};
use skep_objects::{
    node::{clones::Machine, has_no_engine},
    task::{containers, state},
};
use skep_proto::{
    ids::{NodeId, TaskId},
    swarmkit::{
        AssignmentsMessage, AssignmentsRequest, HeartbeatRequest, HeartbeatResponse,
        SessionMessage, SessionRequest, Task, TaskState, TasksMessage, TasksRequest,
        UpdateTaskStatusRequest, UpdateTaskStatusResponse, UpdateVolumeStatusRequest,
        UpdateVolumeStatusResponse, dispatcher_server::Dispatcher,
    },
};
use skep_store::{Store, StoreError};
use tonic::{Request, Response, Status, async_trait};

use super::{
    DispatcherService, assignment_stream,
    clones::{self, Claim, Refusal, empty_session},
    key_steps,
    node_state::NodeChange,
    sent_task::waits_when_ready,
    session_stream::{self, Messages},
    status_reports::{bounded, with_pull_advice},
};

#[async_trait]
impl Dispatcher for DispatcherService {
    type SessionStream = Messages<SessionMessage>;
    type TasksStream = Messages<TasksMessage>;
    type AssignmentsStream = Messages<AssignmentsMessage>;

    async fn session(
        &self,
        request: Request<SessionRequest>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let (node, addr) = calling_node(&request)?;
        let leadership = self.leadership_soon().await?;
        let on_disconnect = request.extensions().get::<OnDisconnect>().cloned();
        let forwarder = forwarder(&request);
        let SessionRequest { description, session_id } = request.into_inner();

        let was_emptied = session_id == empty_session::ID;
        let session_id = if was_emptied { "" } else { &session_id };
        let hostname = description.as_ref().map_or("", |description| &description.hostname);
        let claim = Claim { node, machine: Machine::new(&addr, hostname), session_id };
        // Boxed, because thousands of nodes may register at once.
        let _registering = match Box::pin(clones::admit(&leadership, &claim)).await {
            Ok(guard) => guard,
            Err(Refusal::InUse { incumbent }) => {
                let text = format!("the machine at {incumbent} may still be running this node");
                return Err(Status::unavailable(text));
            }
            Err(Refusal::Clone { original }) => {
                let refusal = skep_proto::clones::refusal(&original.ip);
                if was_emptied || has_no_engine(description.as_ref()) {
                    return Err(refusal);
                }
                return Ok(Response::new(empty_session::session(&leadership, refusal)));
            }
        };

        let session = match leadership.sessions.check(&node, session_id) {
            Ok(session) => {
                leadership.write(node, Some(NodeChange::Ready { description, addr })).await?;
                session
            }
            Err(_) => leadership.register(node, description, addr).await?,
        };
        // An engine names its last session for as long as it runs.
        if session_id.is_empty() {
            key_steps::restarted(&leadership.store, node).await?;
        }
        if let Some(forwarder) = forwarder {
            session.forwarder.get_or_init(|| forwarder);
        }
        Ok(Response::new(session_stream::session(leadership, session, on_disconnect.as_ref())))
    }

    async fn heartbeat(
        &self,
        request: Request<HeartbeatRequest>,
    ) -> Result<Response<HeartbeatResponse>, Status> {
        let (node, _) = calling_node(&request)?;
        let leadership = self.leadership_soon().await?;
        let period = leadership.heartbeat(&node, &request.get_ref().session_id)?;
        let period = period
            .try_into()
            .map_err(|_| Status::internal("the heartbeat period is too long to be sent"))?;
        Ok(Response::new(HeartbeatResponse { period: Some(period) }))
    }

    async fn update_task_status(
        &self,
        request: Request<UpdateTaskStatusRequest>,
    ) -> Result<Response<UpdateTaskStatusResponse>, Status> {
        let (node, _) = calling_node(&request)?;
        let leadership = self.leadership_soon().await?;
        let UpdateTaskStatusRequest { session_id, updates } = request.into_inner();
        if session_id == empty_session::ID {
            return Ok(Response::new(UpdateTaskStatusResponse {}));
        }
        leadership.session_or_former(&node, &session_id)?;
        leadership.unanswered.answered(&node);

        let view = leadership.store.view();
        let (mut accepted, mut unassigned) = (Vec::with_capacity(updates.len()), Vec::new());
        let mut foreign = 0;
        for update in updates {
            let (Ok(id), Some(status)) = (update.task_id.parse(), update.status) else { continue };
            let Some(task) = view.get::<Task>(&id) else { continue };
            // After a restore, a task that the worker has run may be another node's. If the report
            // were refused, the worker would end its session and repeat it for ever.
            if task.node_id != node.as_str() {
                foreign += 1;
                unassigned.extend(task.node_id.is_empty().then_some(id));
                continue;
            }
            // States are compared by number, so an unknown one could never be overtaken. The rest
            // of the report is accepted, because a newer engine would otherwise repeat it for ever.
            if TaskState::try_from(status.state).is_err() {
                tracing::warn!(%node, task = %id, state = status.state, "a node reports a state that is not known here");
                continue;
            }
            tracing::trace!(
                task = %id,
                state = status.state().as_str_name(),
                time = status.timestamp.as_ref().map(tracing::field::display),
                "a node reports a status"
            );
            let status = bounded(with_pull_advice(status, || containers::hostname(&view, task)));
            if crate::task_ends::hold(&leadership, &view, (id, task), &status) {
                leadership.metrics.statuses.inc();
                continue;
            }
            // A prepared task stays so until it is told to start, and its update waits for that.
            let is_awaited = status.state() == TaskState::Ready && waits_when_ready(task);
            accepted.push((id, status, is_awaited));
        }
        drop(view);
        if foreign > 0 {
            tracing::warn!(%node, tasks = foreign, "a node reports tasks that are not assigned to it");
        }
        if !unassigned.is_empty() {
            remove_unassigned(&leadership.store, &unassigned).await?;
        }
        leadership.metrics.statuses.inc_by(accepted.len() as u64);
        let mut reports = leadership.reports.lock();
        for (task, status, is_awaited) in accepted {
            reports.task(task, status);
            if is_awaited {
                reports.flush(task);
            }
        }
        drop(reports);
        leadership.reported.notify_one();
        Ok(Response::new(UpdateTaskStatusResponse {}))
    }

    async fn update_volume_status(
        &self,
        request: Request<UpdateVolumeStatusRequest>,
    ) -> Result<Response<UpdateVolumeStatusResponse>, Status> {
        let (node, _) = calling_node(&request)?;
        let leadership = self.leadership_soon().await?;
        let UpdateVolumeStatusRequest { session_id, updates } = request.into_inner();
        if session_id == empty_session::ID {
            return Ok(Response::new(UpdateVolumeStatusResponse {}));
        }
        leadership.session_or_former(&node, &session_id)?;
        let view = leadership.store.view();
        let mut reports = leadership.reports.lock();
        for update in updates.iter().filter(|update| update.unpublished) {
            let Ok(volume) = update.id.parse() else { continue };
            if view.get::<skep_proto::swarmkit::Volume>(&volume).is_some() {
                reports.unpublished(volume, node);
            }
        }
        drop(reports);
        leadership.reported.notify_one();
        Ok(Response::new(UpdateVolumeStatusResponse {}))
    }

    async fn tasks(
        &self,
        request: Request<TasksRequest>,
    ) -> Result<Response<Self::TasksStream>, Status> {
        let (node, _) = calling_node(&request)?;
        let leadership = self.leadership()?;
        let session = leadership.sessions.check(&node, &request.get_ref().session_id)?;
        Ok(Response::new(assignment_stream::tasks(leadership, session)))
    }

    async fn assignments(
        &self,
        request: Request<AssignmentsRequest>,
    ) -> Result<Response<Self::AssignmentsStream>, Status> {
        let (node, _) = calling_node(&request)?;
        let leadership = self.leadership()?;
        if request.get_ref().session_id == empty_session::ID {
            return Ok(Response::new(empty_session::assignments()));
        }
        let session = leadership.sessions.check(&node, &request.get_ref().session_id)?;
        Ok(Response::new(assignment_stream::assignments(leadership, session, 0)))
    }
}

/// Returns the manager that forwarded the call, if any.
pub(super) fn forwarder<T>(request: &Request<T>) -> Option<Arc<str>> {
    match &request.extensions().get::<Caller>()?.kind {
        CallerKind::Forwarded { by } => Some(by.clone()),
        _ => None,
    }
}

/// Returns the calling node and its IP address, as determined by the gateway.
pub fn calling_node<T>(request: &Request<T>) -> Result<(NodeId, String), Status> {
    let caller = request
        .extensions()
        .get::<Caller>()
        .ok_or_else(|| Status::internal("the caller of this method is not known"))?;
    let node = caller.node_id.parse().map_err(|error| {
        Status::permission_denied(format!("the caller's certificate names no node: {error}"))
    })?;
    Ok((node, caller.remote_ip().map(|ip| ip.to_string()).unwrap_or_default()))
}

/// Removes reported tasks that have no node, so that they are replaced. Such a task has run in a
/// history that a restore has dropped. If it were assigned to its worker again, that would neither
/// start it nor report it once more.
async fn remove_unassigned(store: &Store, tasks: &[TaskId]) -> Result<(), Status> {
    let removed = store.update(|tx| {
        for id in tasks {
            // The task may have been assigned in the meantime.
            if tx.get::<Task>(id).is_some_and(|task| state(task) <= TaskState::Assigned as i32) {
                tx.remove::<Task>(id)?;
            }
        }
        Ok::<(), StoreError>(())
    });
    removed.await.map_err(|error| Status::unavailable(error.to_string()))
}
