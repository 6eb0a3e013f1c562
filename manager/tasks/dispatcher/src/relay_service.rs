//! The gRPC service for the relays of the managers, which keep the sessions of their workers
//! through a change of leader.

use skep_api::OnDisconnect;
use skep_proto::{
    skep::{
        HeartbeatsRequest, HeartbeatsResponse, ResumeAssignmentsRequest, ResumeSessionRequest,
        heartbeats_request::Heartbeat, heartbeats_response::Answer, sessions_server::Sessions,
    },
    swarmkit::{AssignmentsMessage, SessionMessage},
};
use tonic::{Request, Response, Status, async_trait};

use super::{
    DispatcherService, assignment_stream, calling_node,
    node_state::NodeChange,
    service::forwarder,
    session_stream::{self, Messages},
};

#[async_trait]
impl Sessions for DispatcherService {
    type ResumeSessionStream = Messages<SessionMessage>;
    type ResumeAssignmentsStream = Messages<AssignmentsMessage>;

    async fn resume_session(
        &self,
        request: Request<ResumeSessionRequest>,
    ) -> Result<Response<Self::ResumeSessionStream>, Status> {
        let (node, addr) = calling_node(&request)?;
        let leadership = self.leadership_soon().await?;
        let session = leadership.resume(node, &request.get_ref().session_id, &addr)?;
        if let Some(forwarder) = forwarder(&request) {
            session.forwarder.get_or_init(|| forwarder);
        }
        leadership.write(node, Some(NodeChange::Ready { description: None, addr })).await?;
        let on_disconnect = request.extensions().get::<OnDisconnect>();
        Ok(Response::new(session_stream::session(leadership, session, on_disconnect)))
    }

    async fn resume_assignments(
        &self,
        request: Request<ResumeAssignmentsRequest>,
    ) -> Result<Response<Self::ResumeAssignmentsStream>, Status> {
        let (node, addr) = calling_node(&request)?;
        let leadership = self.leadership_soon().await?;
        let ResumeAssignmentsRequest { session_id, messages } = request.into_inner();
        let session = leadership.resume(node, &session_id, &addr)?;
        Ok(Response::new(assignment_stream::assignments(leadership, session, messages)))
    }

    async fn heartbeats(
        &self,
        request: Request<HeartbeatsRequest>,
    ) -> Result<Response<HeartbeatsResponse>, Status> {
        let leadership = self.leadership_soon().await?;
        let period = |Heartbeat { node_id, session_id }: &Heartbeat| {
            leadership.heartbeat(&node_id.parse().ok()?, session_id).ok()?.try_into().ok()
        };
        let heartbeats = request.get_ref().heartbeats.iter();
        let answers = heartbeats.map(|heartbeat| Answer { period: period(heartbeat) }).collect();
        Ok(Response::new(HeartbeatsResponse { answers }))
    }
}
