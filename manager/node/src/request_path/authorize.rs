//! The layer that enforces the rights of users, and writes the audit log. The calls of `skep`, of
//! the dashboard and of the Engine API all pass it. Root's reads pass unchanged, and so do its
//! writes in a swarm without users.

use std::{
    convert::Infallible,
    future::pending,
    net::IpAddr,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures::{FutureExt as _, future::BoxFuture};
use http::{Request, Response};
use skep_access::{
    Principal, Scope,
    rules::{Decoded, Need, Rule},
};
use skep_api::routes::{self, Route};
use skep_client::{
    backend::DirectCall, channel::BROWSER_ADDR, entrance::Entrance, identity::Identity,
};
use skep_control::audit_summary;
use skep_proto::{reason::Reason, roles::Permission, skep::SignInRequest};
use tokio::time::timeout;
use tonic::{Code, Status, body::Body};
use tower::{Service, ServiceExt as _};

use super::messages::{UserResponse, decode_request, until_revoked};
use crate::{
    access::{Access, throttled},
    audit::{Outcome, Record},
    daemon::Daemon,
    users::SIGNED_IN_USER,
};

/// Reads that are audited like changes.
const READS_OF_KEYS: [&str; 2] = ["/skep.v1.Daemon/GetKeys", "/docker.swarmkit.v1.CA/GetUnlockKey"];

/// The method that every daemon answers, also on the discovery socket.
const GET_STATUS: &str = "/skep.v1.Daemon/GetStatus";

const GET_DEVICE_CODE: &str = "/skep.v1.Authentication/GetDeviceCode";
const SIGN_IN: &str = "/skep.v1.Authentication/SignIn";

/// How long a refused call's request body is awaited, to add details to the refusal.
const REFUSED_REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(super) struct Authorize<S> {
    pub daemon: Arc<Daemon>,
    pub inner: S,
}

impl<S> Service<Request<Body>> for Authorize<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send>
        + Clone
        + Send
        + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let (identity, inner) = (
            request.extensions().get::<Identity>().cloned().unwrap_or(Identity::Anonymous),
            self.inner.clone(),
        );
        let route = routes::route(request.uri().path());
        let is_audited = route.is_some_and(is_audited);
        let is_root = identity == Identity::Root;
        if is_root && !is_audited
            || identity == Identity::Discovery && request.uri().path() == GET_STATUS
        {
            return inner.oneshot(request).boxed();
        }

        // Before the swarm has users, only the creation of the first one is audited, and a key that
        // a browser gets.
        let path = request.uri().path();
        let is_key_for_browser = READS_OF_KEYS.contains(&path)
            && request.extensions().get::<Entrance>() == Some(&Entrance::Dashboard);
        let is_needed = |access: &Arc<Access>| {
            !is_root
                || access.is_enabled()
                || path.starts_with("/skep.v1.Users/")
                || is_key_for_browser
        };
        let refusal = match (Access::of(&self.daemon).filter(is_needed), route) {
            (Some(access), Some(route)) => {
                let call =
                    Call::new(self.daemon.clone(), access, identity, route, is_audited, &request);
                return call.run(request, inner).map(Ok).boxed();
            }
            _ if is_root => return inner.oneshot(request).boxed(),
            (None, _) => Reason::NotManager
                .attach(Status::unavailable("This node is not a swarm manager; call another one")),
            (_, None) => Status::unimplemented("unknown method"),
        };
        std::future::ready(Ok(refusal.into_http())).boxed()
    }
}

/// Returns whether calls of this method are audited: writes, and reads of keys. Methods for nodes
/// are left out: the node's own agent calls them as root, but no person has asked for those
/// changes.
fn is_audited(route: &Route) -> bool {
    let path = route.method.path;
    (!route.is_read() || READS_OF_KEYS.contains(&path)) && Rule::of(path).need != Need::Node
}

/// One call. If it is dropped before its answer, its record says that the result is unknown.
struct Call {
    daemon: Arc<Daemon>,
    access: Arc<Access>,
    identity: Identity,
    route: &'static Route,
    rule: Rule,
    entrance: Entrance,
    /// The address of the client, or of the dashboard's browser.
    source: Option<IpAddr>,
    target: skep_access::Target,
    /// Whether the call still has to be recorded, even if it is allowed.
    is_audited: bool,
}

impl Call {
    fn new(
        daemon: Arc<Daemon>,
        access: Arc<Access>,
        identity: Identity,
        route: &'static Route,
        is_audited: bool,
        request: &Request<Body>,
    ) -> Call {
        let entrance =
            request.extensions().get::<Entrance>().cloned().unwrap_or(Entrance::ControlSocket);
        let browser = || request.headers().get(BROWSER_ADDR)?.to_str().ok()?.parse().ok();
        let source =
            if entrance == Entrance::Dashboard { browser() } else { entrance.remote_addr() };
        let rule = Rule::of(route.method.path);
        Call {
            daemon,
            access,
            identity,
            route,
            rule,
            entrance,
            source,
            target: Default::default(),
            is_audited,
        }
    }

    async fn run<S>(mut self, mut request: Request<Body>, inner: S) -> Response<Body>
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    {
        let principal = match self.admit(&mut request).await {
            Ok(principal) => principal,
            Err(status) => {
                self.record(None, Outcome::refusal(&status));
                return status.into_http();
            }
        };

        if self.is_audited && self.access.is_enabled() {
            self.access.audit.open().await;
        }
        let is_direct = request.extensions().get::<DirectCall>().is_some();
        // The request of a stream goes on after the response has begun.
        if principal.is_some() && self.route.method.client_streaming {
            request = request.map(|body| until_revoked(body, self.revoked(principal.as_ref())));
        }

        let revoked = self.revoked(principal.as_ref());
        let response = tokio::select! {
            biased;
            Ok(response) = inner.oneshot(request) => response,
            // Dropping the call records that the result is unknown.
            status = revoked => return status.into_http(),
        };

        let status = Status::from_header_map(response.headers());
        if let Some(status) = status.as_ref().filter(|_| self.route.method.path == SIGN_IN) {
            if [SignInRequest::PENDING, SignInRequest::SLOW_DOWN].contains(&status.message()) {
                self.is_audited = false;
            } else if status.code() == Code::Unauthenticated
                && self.access.is_throttled(self.source)
            {
                self.record(None, Outcome::Throttled);
                return throttled().into_http();
            }
            self.access.count_failure(self.source, status.code());
        }

        if let Some(changes) = audit_summary::of(response.headers()) {
            self.target.object = format!("{} ({changes})", self.target.object);
        }
        let outcome = Outcome::of(status.as_ref());
        if self.is_audited || matches!(outcome, Outcome::Refused(_)) {
            self.record(
                response.headers().get(SIGNED_IN_USER).and_then(|name| name.to_str().ok()),
                outcome,
            );
            // Flush before answering, so that every result a client has seen is in the file even if
            // this process is killed.
            self.access.audit.flush().await;
        }

        match (principal, status) {
            (None, _) => response,
            (Some(principal), Some(status)) => {
                self.scrubbed(&principal, status).map_or(response, Status::into_http)
            }
            (Some(principal), None) => {
                self.filtered(principal, response, is_direct).unwrap_or_else(Status::into_http)
            }
        }
    }

    /// Checks everything that can be checked before the call is made. Returns the user, or `None`
    /// for root and for methods that need no user.
    async fn admit(&mut self, request: &mut Request<Body>) -> Result<Option<Principal>, Status> {
        let principal = match self.rule.need {
            Need::Anybody => return self.admit_anybody(request).await.map(|()| None),
            _ if self.identity == Identity::Root => None,
            need => match self.access.admit(&self.identity, self.source, need).await {
                Err(status) if status.code() == Code::PermissionDenied => {
                    return Err(self.detailed_refusal(request).await.unwrap_or(status));
                }
                admitted => Some(admitted?),
            },
        };

        let is_restricted = principal.as_ref().is_some_and(|principal| !principal.is_admin());
        let decoded = if is_restricted || self.is_audited {
            self.decode(request, principal.as_ref()).await?
        } else {
            None
        };

        // A failed check is repeated after catching up, because the store may lack a recent write.
        if let Some(decoded) = decoded
            && principal.as_ref().is_some_and(|principal| {
                is_restricted
                    && self.access.with_scope(principal, |scope| decoded.check(scope)).is_err()
            })
        {
            let (identity, now) = (&self.identity, self.access.clock.now().into());
            self.access
                .decide_again(|tables| {
                    decoded
                        .check(&Scope { tables, principal: &Principal::of(tables, identity, now)? })
                })
                .await?;
        }

        if is_restricted
            && !self.route.is_read()
            && matches!(self.rule.need, Need::Somewhere(needed) if needed >= Permission::Operate)
        {
            self.access.check_enforcers().await?;
        }
        Ok(principal)
    }

    /// Builds a detailed refusal for a user who may not call the method at all. Decoding the
    /// request gives the object for the audit log, and the role and the stack that would be
    /// sufficient.
    async fn detailed_refusal(&mut self, request: &mut Request<Body>) -> Option<Status> {
        let user = self.access.principal(&self.identity).ok()?;
        let decoded = timeout(REFUSED_REQUEST_TIMEOUT, self.decode(request, Some(&user)))
            .await
            .ok()?
            .ok()??;
        let refusal =
            Status::from(self.access.with_scope(&user, |scope| decoded.check(scope)).err()?);
        Some(refusal).filter(|status| status.code() == Code::PermissionDenied)
    }

    /// Admits a call that needs no user, and throttles those that contact an identity provider. A
    /// sign-in with an ID token is not throttled here, so that a valid token is never refused.
    async fn admit_anybody(&mut self, request: &mut Request<Body>) -> Result<(), Status> {
        let decoded = self.decode(request, None).await?;
        let sign_in = decoded.as_ref().and_then(Decoded::get::<SignInRequest>);
        let is_device_code = self.route.method.path == GET_DEVICE_CODE;
        if (is_device_code || sign_in.is_some_and(|request| request.id_token.is_empty()))
            && self.access.is_throttled(self.source)
        {
            return Err(throttled());
        }
        if is_device_code {
            self.access.count_failure(self.source, Code::Unauthenticated);
        }
        Ok(())
    }

    /// Decodes the request, and notes its object for the audit log. Returns `None` if the method's
    /// rule needs nothing from the request.
    async fn decode(
        &mut self,
        request: &mut Request<Body>,
        user: Option<&Principal>,
    ) -> Result<Option<Decoded>, Status> {
        let (revoked, reading) =
            (self.revoked(user), decode_request(request, self.route, self.rule));
        let decoded = tokio::select! {
            biased;
            decoded = reading => decoded?,
            status = revoked => return Err(status),
        };
        let Some(decoded) = decoded else { return Ok(None) };
        self.target = match user {
            Some(user) => self.access.with_scope(user, |scope| decoded.target_for(scope)),
            None => decoded.target(&self.access.store.view()),
        };
        Ok(Some(decoded))
    }

    /// Resolves when the user loses a right.
    fn revoked(&self, user: Option<&Principal>) -> BoxFuture<'static, Status> {
        let Some(user) = user.cloned() else { return pending().boxed() };
        let (access, identity) = (self.access.clone(), self.identity.clone());
        async move { access.revoked(&identity, &user).await }.boxed()
    }

    /// Removes the names of other stacks' objects from an error. Returns `None` if it has none.
    fn scrubbed(&self, principal: &Principal, status: Status) -> Option<Status> {
        let mut text = status.message().to_owned();
        // Errors with these codes only repeat what the client has sent.
        if ![Code::NotFound, Code::AlreadyExists, Code::PermissionDenied].contains(&status.code()) {
            self.access.with_scope(principal, |scope| scope.scrub(&mut text));
        }
        let metadata = status.metadata().clone();
        (text != status.message()).then(|| Status::with_metadata(status.code(), text, metadata))
    }

    fn filtered(
        &self,
        principal: Principal,
        mut response: Response<Body>,
        is_direct: bool,
    ) -> Result<Response<Body>, Status> {
        let (filter, is_stream) = (
            self.rule.filter.filter(|_| !principal.is_admin()),
            self.route.method.server_streaming,
        );
        if is_direct {
            filter.map_or(Ok(()), |filter| {
                self.access.with_scope(&principal, |scope| {
                    (filter.direct)(response.extensions_mut(), scope)
                })
            })?;
        } else if filter.is_some() || is_stream {
            let user = UserResponse {
                access: self.access.clone(),
                identity: self.identity.clone(),
                principal: principal.into(),
                filter,
                is_stream,
            };
            response = response.map(|body| user.wrap(body));
        }
        Ok(response)
    }

    /// Adds the call to the audit log. `user` is the user who signed in with this call, if any.
    fn record(&mut self, user: Option<&str>, outcome: Outcome) {
        self.is_audited = false;
        if self.identity != Identity::Root && !self.access.is_enabled() {
            return;
        }
        let source = match (&self.entrance, self.source) {
            (Entrance::Dashboard, Some(browser)) => format!("{}:{browser}", self.entrance),
            (entrance, _) => entrance.to_string(),
        };
        let action = self.route.method.path.rsplit('/').next().unwrap_or_default();
        let mut record = Record::new(
            &self.daemon,
            &self.identity,
            source,
            action.strip_prefix("Record").unwrap_or(action),
        );
        let skep_access::Target { object, stack } = std::mem::take(&mut self.target);
        (record.object, record.stack) = (object, stack);
        if self.route.method.path == SIGN_IN {
            record.user = user.unwrap_or(Identity::Anonymous.name()).to_owned();
        }
        self.access.audit.add(record, outcome);
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        if self.is_audited {
            self.record(None, Outcome::Unknown);
        }
    }
}
