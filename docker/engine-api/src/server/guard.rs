//! Asks the daemon who may make a request, and answers it with the rights of that client.

use std::sync::Arc;

use axum::{
    extract::Request,
    response::{IntoResponse as _, Response},
};
use futures::future::BoxFuture;
use http::{Method, StatusCode, request::Parts};
use parking_lot::Mutex;
use skep_client::{backend::StoreVersion, identity::Identity};
use skep_proto::roles::Permission;
use tonic::{Code, Status};

use super::{
    Context, Server,
    engine_call::{EngineCall, ReachedEngine, is_audited},
    error::ApiError,
    permissions,
    poll_cache::{self, PollCache},
    stock_swarm,
};

/// Decides about the requests of a listener or a connection.
pub trait Guard: Send + Sync + 'static {
    /// Authenticates a request, and checks that its client has the permission in some stack.
    fn admit<'a>(
        &'a self,
        head: &'a Parts,
        permission: Permission,
    ) -> BoxFuture<'a, Result<Admission, Status>>;

    /// Reports a change that the paired engine handled without a call to the daemon.
    fn passed_to_engine(&self, _: &Admission, _: &Method, _path: &str, _: StatusCode) {}

    /// Whether requests to the paired engine are to be reported.
    fn is_auditing(&self) -> bool {
        true
    }

    /// Reports such a request in full, without a status if its client has left. The response waits
    /// for the future, which may also be dropped.
    fn record_engine_call(
        &self,
        client: &Admission,
        call: &EngineCall,
        status: Option<StatusCode>,
    ) -> BoxFuture<'static, ()> {
        if let Some(status) = status {
            self.passed_to_engine(client, &call.method, &call.path, status);
        }
        Box::pin(async {})
    }
}

/// A request that is reported if it reaches the engine, also when it is dropped.
struct Report<'r> {
    guard: &'r dyn Guard,
    client: &'r Admission,
    call: EngineCall,
    reached: ReachedEngine,
}

impl Report<'_> {
    fn send(&self, status: Option<StatusCode>) -> Option<BoxFuture<'static, ()>> {
        self.reached.take().then(|| self.guard.record_engine_call(self.client, &self.call, status))
    }
}

impl Drop for Report<'_> {
    fn drop(&mut self) {
        self.send(None);
    }
}

/// A client that may make its request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Admission {
    pub identity: Identity,
    /// Whether the client is an administrator. Only administrators reach the paired engine.
    pub is_admin: bool,
}

/// A guard, and the server for the client that it admitted last.
pub(super) struct Guarded {
    guard: Box<dyn Guard>,
    last: Mutex<Option<ClientServer>>,
    polls: PollCache,
}

/// The server that was built for one client.
struct ClientServer {
    client: Admission,
    server: Server,
}

impl Server {
    /// Returns this server with `guard` checking its requests.
    #[must_use]
    pub fn with_guard(self, guard: impl Guard) -> Server {
        Server {
            guarded: Some(Arc::new(Guarded {
                guard: Box::new(guard),
                last: Mutex::default(),
                polls: PollCache::default(),
            })),
            ..self
        }
    }

    /// Routes a request that its guard admits.
    pub(super) async fn route(self, request: Request) -> Response {
        let Some(guarded) = self.guarded.clone() else {
            return stock_swarm::route(&self.context, self.router, request).await;
        };
        let (head, body) = request.into_parts();
        let client = match guarded
            .guard
            .admit(&head, permissions::needed(&head.method, head.uri.path()))
            .await
        {
            Ok(client) => client,
            Err(refusal) if refusal.code() == Code::ResourceExhausted => {
                return ApiError::new(StatusCode::TOO_MANY_REQUESTS, refusal.message())
                    .into_response();
            }
            Err(refusal) => return ApiError::of_daemon(refusal).into_response(),
        };
        let server = if client.identity == Identity::Root {
            self
        } else {
            guarded.server_for(&client, &self.context)
        };
        let (mut request, guard) = (Request::from_parts(head, body), &*guarded.guard);
        if client.identity == Identity::Discovery
            && let Some(key) = poll_cache::Key::of(&request)
            && let Some(replica) = server.context.backend.replica()
            && replica.leader.is_ok()
        {
            let store: Arc<dyn StoreVersion> = replica.objects;
            // Unboxed, it would be stored several times in the future of every request.
            let handler = Box::pin(stock_swarm::route(&server.context, server.router, request));
            return guarded.polls.answer(&store, key, handler).await;
        }
        let Some(engine) =
            server.context.engine.as_ref().filter(|_| is_audited(&request) && guard.is_auditing())
        else {
            return stock_swarm::route(&server.context, server.router, request).await;
        };
        let report = match EngineCall::of(engine, &mut request).await {
            Ok(call) => Report { guard, client: &client, call, reached: ReachedEngine::default() },
            Err(error) => return error.into_response(),
        };
        request.extensions_mut().insert(report.reached.clone());
        let response = stock_swarm::route(&server.context, server.router, request).await;
        if let Some(written) = report.send(Some(response.status())) {
            written.await;
        }
        response
    }
}

impl Guarded {
    fn server_for(&self, client: &Admission, context: &Context) -> Server {
        let mut last = self.last.lock();
        if let Some(last) = last.as_ref().filter(|last| last.client == *client) {
            return last.server.clone();
        }
        let server = Server::of(Context {
            backend: context.backend.clone().with_identity(client.identity.clone()),
            engine: context.engine.clone().filter(|_| client.is_admin),
            is_restricted: !client.is_admin,
            ..context.clone()
        });
        *last = Some(ClientServer { client: client.clone(), server: server.clone() });
        server
    }
}
