//! The relay's handling of each dispatcher call. The gateway does the authorization: a session
//! exists only after the gateway has allowed it to be opened.

use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
};

use futures::{FutureExt as _, future::BoxFuture};
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full, Limited};
use skep_api::Caller;
use skep_proto::swarmkit::{
    AssignmentsRequest, HeartbeatRequest, HeartbeatResponse, UpdateTaskStatusRequest,
};
use tonic::{Status, body::Body};
use tower::{Service, ServiceExt as _};

use crate::{
    Relay, message,
    session::Session,
    stream::{Kind, LISTEN_SUBSCRIPTIONS, resumable},
};

const SESSION: &str = "/docker.swarmkit.v1.Dispatcher/Session";
const ASSIGNMENTS: &str = "/docker.swarmkit.v1.Dispatcher/Assignments";
const HEARTBEAT: &str = "/docker.swarmkit.v1.Dispatcher/Heartbeat";
const UPDATE_TASK_STATUS: &str = "/docker.swarmkit.v1.Dispatcher/UpdateTaskStatus";

/// The maximum size of a heartbeat request, which contains only a session ID.
const HEARTBEAT_BYTES_MAX: usize = 64 * 1024;

type Answer = Result<Response<Body>, Infallible>;

impl Service<Request<Body>> for Relay {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Answer>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        // A call that a manager forwards has already passed that manager's relay.
        let worker = request.extensions().get::<Caller>().filter(|caller| caller.is_worker());
        let Some(worker) = worker else { return self.pass(request).boxed() };
        let path = request.uri().path();
        if path == HEARTBEAT && !self.0.heartbeats.are_batched(self.term()) {
            return self.pass(request).boxed();
        }
        let relay = self.clone();
        match (path, self.0.sessions.of(worker)) {
            (SESSION, _) => {
                relay.open(Kind::Session, Session::new(worker.clone()), request).boxed()
            }
            (ASSIGNMENTS, Some(session)) => relay.assignments(session, request).boxed(),
            (LISTEN_SUBSCRIPTIONS, Some(session)) => {
                relay.open(Kind::Subscriptions, session, request).boxed()
            }
            (HEARTBEAT, Some(session)) => relay.heartbeat(session, request).boxed(),
            (UPDATE_TASK_STATUS, Some(session)) => {
                let keep = move |report: Option<UpdateTaskStatusRequest>| {
                    relay.0.unchecked.keep(&session.reports, report.map(|report| report.updates));
                };
                self.pass(request.map(|body| message::inspect(body, keep))).boxed()
            }
            _ => self.pass(request).boxed(),
        }
    }
}

impl Relay {
    /// Passes a call to the gateway.
    pub(crate) fn pass(&self, request: Request<Body>) -> impl Future<Output = Answer> + use<> {
        self.0.gateway.clone().oneshot(request)
    }

    async fn open(self, kind: Kind, session: Arc<Session>, request: Request<Body>) -> Answer {
        let response = self.pass(request).await?;
        if message::refusal(&response).is_some() {
            return Ok(response);
        }
        let response = response.map(|body| resumable(self.clone(), kind, session.clone(), body));
        Ok(match kind {
            Kind::Session => response.map(|body| self.0.own.localize(&session.worker, body)),
            Kind::Assignments | Kind::Subscriptions => response,
        })
    }

    async fn assignments(self, session: Arc<Session>, request: Request<Body>) -> Answer {
        let named = session.clone();
        let learn_id = move |request: Option<AssignmentsRequest>| {
            if let Some(id) = request.and_then(|request| request.session_id.parse().ok()) {
                named.id.get_or_init(|| id);
            }
        };
        let request = request.map(|body| message::inspect(body, learn_id));
        self.open(Kind::Assignments, session, request).await
    }

    async fn heartbeat(self, session: Arc<Session>, request: Request<Body>) -> Answer {
        let (head, body) = request.into_parts();
        let body = match Limited::new(body, HEARTBEAT_BYTES_MAX).collect().await {
            Ok(body) => body.to_bytes(),
            Err(error) => {
                let text = format!("cannot read the heartbeat: {error}");
                return Ok(Status::invalid_argument(text).into_http());
            }
        };
        let node = session.worker.node_id.parse();
        let id = message::decode::<HeartbeatRequest>(&body).map(|sent| sent.session_id.parse());
        if let (Ok(node), Some(Ok(id))) = (node, id)
            && let Some(period) = self.0.heartbeats.send(node, id, self.term()).await
        {
            return Ok(message::response(&HeartbeatResponse { period: Some(period) }));
        }
        self.pass(Request::from_parts(head, Body::new(Full::new(body)))).await
    }
}
