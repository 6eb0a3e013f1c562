//! The gateway: authenticates, authorizes and routes every request on both listeners.
//!
//! In this order: it finds the method and checks that the listener offers it; determines the
//! caller; authorizes it; and forwards the call if only the leader serves it and another manager
//! leads. The listener stores the connection's [`Caller`] in the request's extensions. The gateway
//! replaces it by the effective caller, which services read. Forwarding metadata never reaches a
//! service.

mod authorize;
mod await_leader;
mod forward;
mod forwarded_body;
mod leader_change;
mod refused_calls;
mod size_limit;
mod until_sent;

use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
};

use futures::{FutureExt as _, future::BoxFuture};
use http::{Request, Response};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::{Status, body::Body};
use tower::{Service, ServiceExt as _};

use crate::{
    caller::{Caller, CallerKind},
    deadline,
    disconnect::StreamGuard,
    identity::{Blacklist, IdentitySource, OwnIdentity},
    leader::{Leader, LeaderRoute},
    metadata,
    pool::ChannelPool,
    routes::{self, Exposure, Listener, Route},
    versions,
};
pub use authorize::{Denied, FormerManagers, authorize};
pub use await_leader::NO_LEADER;
pub use forward::{FORWARD_TIMEOUT, MAX_UNARY_BYTES, STREAM_RETRY_TIMEOUT};
pub use leader_change::is_leader_lost;
pub use refused_calls::RefusedCalls;
pub use size_limit::MAX_MESSAGE_BYTES;
pub use until_sent::UntilSent;

/// What the gateway needs from the rest of the manager.
#[derive(Clone)]
pub struct GatewayContext {
    /// This node's identity.
    pub identity: Arc<dyn IdentitySource>,
    /// The removed and demoted nodes.
    pub blacklist: Arc<dyn Blacklist>,
    /// Tells which manager is the leader, so that calls can be forwarded to it.
    pub leader: Arc<dyn LeaderRoute>,
    /// Connections to other managers.
    pub pool: ChannelPool,
}

/// The [`GatewayContext`], plus the state that all calls through the gateway share.
#[derive(Clone)]
struct GatewayState {
    context: GatewayContext,
    stop: Option<CancellationToken>,
    probe: leader_change::LeaderProbe,
    refused: Arc<RefusedCalls>,
}

impl std::ops::Deref for GatewayState {
    type Target = GatewayContext;

    fn deref(&self) -> &GatewayContext {
        &self.context
    }
}

/// The gateway for the services `S` of a listener. Cheap to clone; always ready.
#[derive(Clone)]
pub struct Gateway<S> {
    listener: Listener,
    context: Arc<GatewayState>,
    services: S,
}

impl<S> Gateway<S> {
    /// Creates the gateway of the remote listener.
    pub fn remote(context: GatewayContext, services: S) -> Self {
        Self::of(Listener::Remote, context, services)
    }

    /// Creates the gateway of the control socket. Callers are authenticated as this node.
    pub fn local(context: GatewayContext, services: S) -> Self {
        Self::of(Listener::Local, context, services)
    }

    fn of(listener: Listener, context: GatewayContext, services: S) -> Self {
        let state = GatewayState {
            context,
            stop: None,
            probe: Default::default(),
            refused: Arc::default(),
        };
        Self { listener, context: Arc::new(state), services }
    }

    /// Ends forwarded streams with `UNAVAILABLE` when this manager stops, so that their callers
    /// switch to another manager at once, and not only after the listener's grace period. Local
    /// services end their own streams.
    #[must_use]
    pub fn until(mut self, stop: CancellationToken) -> Self {
        self.context =
            Arc::new(GatewayState { stop: Some(stop), ..GatewayState::clone(&self.context) });
        self
    }

    /// Returns the counter of calls that this gateway and its clones have denied.
    pub fn refused_calls(&self) -> Arc<RefusedCalls> {
        self.context.refused.clone()
    }

    /// Authorizes a request, and stores the effective caller in its extensions. [`Service::call`]
    /// begins with this; use it alone for a call that reaches its handler without encoded messages.
    pub fn admit(&self, request: &mut Request<Body>) -> Result<&'static Route, Status> {
        let path = request.uri().path();
        let route = routes::route(path)
            .filter(|route| route.on(self.listener) != Exposure::Absent)
            .ok_or_else(|| Status::unimplemented(format!("unknown method {path}")))?;

        let own = self.context.identity.identity();
        let caller = match self.listener {
            Listener::Local => own_caller(own.as_deref()),
            Listener::Remote => {
                let peer = request
                    .extensions_mut()
                    .remove::<Caller>()
                    .ok_or_else(|| Status::internal("the listener did not set the caller"))?;
                let own = own.ok_or_else(|| {
                    Status::unavailable("this node has no certificate yet; try again later")
                })?;
                let claim = metadata::claim(request.headers());
                let (access, former) = (route.method.access, self.former_managers(route));
                authorize(access, &peer, claim, &own, &*self.context.blacklist, former)
                    .inspect_err(|denied| {
                        self.context.refused.record(route.method.path, &peer, denied)
                    })?
            }
        };

        versions::check_caller(self.listener, route.method.path, request.headers())?;
        metadata::strip(request.headers_mut());
        request.extensions_mut().insert(caller);
        Ok(route)
    }
}

impl<S> Gateway<S> {
    /// Decides whether to accept manager certificates of demoted nodes. The raft services accept
    /// them, because the raft group's membership is more current than the store. So does a manager
    /// that only forwards the call: its store may be outdated and still list a node as a worker
    /// that was just promoted. The leader checks again, also for a join of the raft group.
    fn former_managers(&self, route: &Route) -> FormerManagers {
        let decided_here = route.on(self.listener) == Exposure::Here
            || self.context.leader.leader() == Leader::Local;
        let is_join = route.method.path == JOIN_PATH;
        if decided_here && (is_join || !route.is_of_raft()) {
            FormerManagers::Refused
        } else {
            FormerManagers::Admitted
        }
    }
}

const JOIN_PATH: &str = "/docker.swarmkit.v1.RaftMembership/Join";

/// Returns the caller of requests on the control socket, which is this node. Its ID is empty until
/// the node has a certificate.
fn own_caller(own: Option<&OwnIdentity>) -> Caller {
    let Some(own) = own else {
        return Caller { kind: CallerKind::Local, ..Caller::anonymous("127.0.0.1:0") };
    };
    Caller {
        node_id: own.node_id.clone(),
        cluster_id: own.cluster_id.clone(),
        units: own.units.clone(),
        remote_addr: own.addr.clone(),
        kind: CallerKind::Local,
    }
}

impl<S> Service<Request<Body>> for Gateway<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>
        + Clone
        + Send
        + 'static,
    S::Future: Send,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let route = match self.admit(&mut request) {
            Ok(route) => route,
            Err(status) => return std::future::ready(Ok(status.into_http())).boxed(),
        };
        if !route.takes_large_messages() {
            request = request.map(size_limit::limited);
        }
        let services = self.services.clone();
        // Other unary calls go through `forward` even on the leader, so that they can be sent to
        // the next leader if this one loses leadership.
        let here = route.on(self.listener) == Exposure::Here
            || (!route.is_unary() || route.is_in_memory())
                && self.context.leader.leader() == Leader::Local;
        if here {
            serve(route, services, request).boxed()
        } else {
            forward::forward(self.context.clone(), route, request, services).map(Ok).boxed()
        }
    }
}

/// Passes a request to a local service, with the caller's deadline.
async fn serve<S>(
    route: &Route,
    services: S,
    mut request: Request<Body>,
) -> Result<Response<Body>, Infallible>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
{
    let deadline = deadline::deadline(request.headers(), Instant::now());
    let guard = route.method.server_streaming.then(|| StreamGuard::new(&mut request));
    let answer = services.oneshot(request);
    let response = match deadline {
        None => answer.await?,
        Some(deadline) => match tokio::time::timeout_at(deadline, answer).await {
            Ok(answer) => answer?,
            Err(_) => {
                let text = "the caller's deadline passed before there was an answer";
                return Ok(Status::deadline_exceeded(text).into_http());
            }
        },
    };
    Ok(match guard {
        Some(guard) => guard.attach(response),
        None => until_sent::attach(response),
    })
}
