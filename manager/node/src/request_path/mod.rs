//! The path of every call that a client makes to this daemon.
//!
//! ```text
//!   control socket ─┐                       ┌─ Daemon, Restore, Diagnosis
//!   dashboard ──────┼─ layers ─── switch ───┤
//!   remote users ───┤                       │
//!   Engine API ─────┘                       └─ gateway ─ the manager's services, here or on the leader
//! ```
//!
//! The layers are listed in [`RequestPath::with_layer`]. Each sees the method's path, the
//! [`Entrance`] and the [`Identity`] in the request's extensions, and the status of the response.
//! To refuse a call, a layer answers `PERMISSION_DENIED` or `UNAUTHENTICATED`. Reads of the Engine
//! API pass the layers too, but with empty bodies: see [`skep_client::backend::DirectCall`].

mod authorize;
mod log;
mod messages;
mod switch;

use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use http::{
    Request, Response,
    header::{AUTHORIZATION, USER_AGENT},
};
use skep_api::shared_answers::SharedAnswers;
use skep_client::{
    backend::Backend,
    channel::ACCEPTS_RECENT,
    entrance::{DASHBOARD_USER_AGENT, Entrance},
    identity::Identity,
};
use tonic::body::Body;
use tower::{Layer, Service, ServiceBuilder, ServiceExt as _, util::BoxCloneSyncService};

pub use self::switch::Switch;
use crate::daemon::{Daemon, State};

/// How long a call waits for a daemon that is starting or joining. A small swarm needs under 1 s.
const PENDING_TIMEOUT: Duration = Duration::from_secs(5);

/// Their answers do not depend on the caller, until the authorization filters them.
const SHARED_METHODS: [&str; 5] = [
    "/skep.v1.Certificates/ListCertificates",
    "/skep.v1.Diagnosis/Diagnose",
    "/skep.v1.Diagnosis/ListServiceHealth",
    "/skep.v1.LocalVolumes/ListLocalVolumes",
    "/skep.v1.Stats/GetUsage",
];

type Layered = BoxCloneSyncService<Request<Body>, Response<Body>, Infallible>;

/// The services of a daemon behind the layers. Cheap to clone.
#[derive(Clone)]
pub struct RequestPath {
    daemon: Arc<Daemon>,
    service: Layered,
}

impl RequestPath {
    /// Builds the request path with the usual layers, and `innermost` after them.
    pub fn with_layer<L>(daemon: Daemon, innermost: L) -> RequestPath
    where
        L: Layer<Switch>,
        L::Service: Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send>
            + Clone
            + Send
            + Sync
            + 'static,
    {
        let shared = Arc::new(daemon.clone());
        let service = ServiceBuilder::new()
            .map_request(identify)
            .layer_fn(log::LogCalls)
            .layer_fn(|inner| authorize::Authorize { daemon: shared.clone(), inner })
            .layer_fn(|inner| {
                let daemon = shared.clone();
                SharedAnswers::new(move |request| version_if_shared(&daemon, request), inner)
            })
            .layer(innermost)
            .service(Switch::new(daemon));
        RequestPath { daemon: shared, service: Layered::new(service) }
    }

    /// The daemon.
    pub fn daemon(&self) -> &Daemon {
        &self.daemon
    }

    /// Returns a backend for clients in this process, whose calls have this entrance.
    pub fn backend(&self, entrance: Entrance) -> Backend {
        Backend::new(self.service.clone()).with_entrance(entrance)
    }
}

impl From<Daemon> for RequestPath {
    fn from(daemon: Daemon) -> RequestPath {
        RequestPath::with_layer(daemon, tower::layer::util::Identity::new())
    }
}

impl Service<Request<Body>> for RequestPath {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = <Layered as Service<Request<Body>>>::Future;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        if !matches!(self.daemon.state(), State::Pending) || switch::is_always_answered(&request) {
            return self.service.call(request);
        }
        // Wait before the layers, because they check and audit nothing while there is no manager.
        let (mut state, service) = (self.daemon.watch_state(), self.service.clone());
        Box::pin(async move {
            let started = state.wait_for(|state| !matches!(state, State::Pending));
            let _ = tokio::time::timeout(PENDING_TIMEOUT, started).await;
            service.oneshot(request).await
        })
    }
}

/// Returns the version of the store, if the call may get the answer to that of another caller.
fn version_if_shared(daemon: &Daemon, request: &Request<Body>) -> Option<u64> {
    request
        .headers()
        .get(ACCEPTS_RECENT)
        .filter(|_| SHARED_METHODS.contains(&request.uri().path()))?;
    let State::Active(node) = daemon.state() else { return None };
    Some(node.manager()?.view().version())
}

/// Sets the entrance of a call on the control socket; other calls already have theirs. Then sets
/// the caller's identity: from its token, else from its certificate, else from its entrance.
fn identify(mut request: Request<Body>) -> Request<Body> {
    let user_agent = request.headers().get(USER_AGENT).and_then(|value| value.to_str().ok());
    let entrance = match user_agent.and_then(|text| text.split(' ').next()) {
        Some(DASHBOARD_USER_AGENT) => Entrance::Dashboard,
        _ => Entrance::ControlSocket,
    };
    let of_entrance = Identity::of_entrance(request.extensions_mut().get_or_insert(entrance));
    let of_token = request
        .headers_mut()
        .remove(AUTHORIZATION)
        .map(|value| Identity::of_authorization(value.as_bytes()));
    let identity = of_token.or_else(|| request.extensions_mut().remove()).unwrap_or(of_entrance);
    request.extensions_mut().insert(identity);
    request
}

#[cfg(test)]
mod tests {
    use skep_ca::Clock;
    use skep_proto::skep::{GetStatusRequest, daemon_client::DaemonClient};
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_daemon_that_is_starting_tells_its_status_at_once() {
        let folder = tempfile::tempdir().unwrap();
        let config = crate::testing::config(folder.path());
        let (daemon, _actor) = Daemon::start(config, Clock::system(), Default::default()).unwrap();
        let began = Instant::now();
        DaemonClient::new(RequestPath::from(daemon)).get_status(GetStatusRequest {}).await.unwrap();
        assert_eq!(began.elapsed(), Duration::ZERO);
    }
}
