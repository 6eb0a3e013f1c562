//! The remote listener of a manager: up before the raft node is, because the leader dials back
//! while this manager joins. Until then only Health answers.

use std::{
    convert::Infallible,
    io,
    net::SocketAddr,
    sync::{Arc, OnceLock},
    task::{Context, Poll},
};

use futures::{
    FutureExt as _,
    future::{BoxFuture, join_all},
};
use http::{Request, Response};
use skep_api::{Health, Leader, LeaderRoute, RemoteListener};
use skep_ca::SecurityConfig;
use skep_proto::swarmkit::health_server::HealthServer;
use skep_relay::Relay;
use tokio_util::sync::CancellationToken;
use tonic::{Status, body::Body, server::NamedService as _, service::Routes};
use tower::{Service, ServiceExt as _};

use super::{identity::RaftLeader, raft_thread::RaftThread};
use crate::access::port::UserPort;

/// The services of the remote listener. All but Health are added once the raft node runs.
#[derive(Clone)]
pub struct DeferredServices {
    health: HealthServer<Health>,
    services: Arc<OnceLock<Routes>>,
}

impl DeferredServices {
    /// Creates the set with only the health service.
    pub fn new(health: &Health) -> DeferredServices {
        DeferredServices { health: health.service(), services: Arc::default() }
    }

    /// Adds the remaining services. Only the first call has an effect.
    pub fn complete(&self, services: Routes) {
        let _ = self.services.set(services);
    }
}

impl Service<Request<Body>> for DeferredServices {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let service = request.uri().path().trim_start_matches('/').split('/').next();
        if service == Some(HealthServer::<Health>::NAME) {
            return self.health.clone().oneshot(request).boxed();
        }
        match self.services.get() {
            Some(services) => services.clone().oneshot(request).boxed(),
            None => {
                let status = Status::unavailable("this manager is still starting: try again");
                std::future::ready(Ok(status.into_http())).boxed()
            }
        }
    }
}

/// The current leader, once the raft node runs.
#[derive(Clone, Default)]
pub struct DeferredLeader {
    leader: Arc<OnceLock<RaftLeader>>,
    known: Arc<tokio::sync::Notify>,
}

impl DeferredLeader {
    /// Sets the source of the leader. Only the first call has an effect.
    pub fn complete(&self, leader: RaftLeader) {
        let _ = self.leader.set(leader);
        self.known.notify_waiters();
    }
}

impl LeaderRoute for DeferredLeader {
    fn leader(&self) -> Leader {
        self.leader.get().map_or(Leader::Unknown { for_ticks: 0 }, LeaderRoute::leader)
    }

    fn changed(&self) -> BoxFuture<'static, ()> {
        let known = Arc::clone(&self.known);
        let mut notified = Box::pin(known.notified_owned());
        notified.as_mut().enable();
        match self.leader.get() {
            Some(leader) => leader.changed(),
            None => notified.boxed(),
        }
    }
}

/// A remote listener that is bound, and served from [`serve`](Self::serve) on.
pub struct Remote {
    listener: RemoteListener,
    /// Listens on the previous port after a change.
    previous: Option<RemoteListener>,
    /// The listen address.
    pub addr: SocketAddr,
    /// Whether the manager has this port because its engine had the default one.
    pub is_fallback: bool,
}

impl Remote {
    /// Binds. Port 0 lets the system choose.
    pub async fn bind(addr: SocketAddr, security: &SecurityConfig) -> io::Result<Remote> {
        let listener = RemoteListener::bind(addr, Arc::new(security.clone())).await?;
        let addr = listener.local_addr()?;
        Ok(Remote { listener, previous: None, addr, is_fallback: false })
    }

    /// Binds a second listener on the previous port, which other nodes may still use.
    pub async fn bind_previous(&mut self, port: u16, security: &SecurityConfig) -> io::Result<()> {
        let addr = SocketAddr::new(self.addr.ip(), port);
        self.previous = Some(Remote::bind(addr, security).await?.listener);
        Ok(())
    }

    /// Serves until `closing`, and ends raft's thread when its connections are closed.
    pub async fn serve(
        self,
        relay: Relay,
        users: Arc<UserPort>,
        raft: RaftThread,
        closing: CancellationToken,
    ) {
        let mut serving = Vec::new();
        for listener in std::iter::once(self.listener).chain(self.previous) {
            let listener =
                listener.with_raft_runtime(raft.runtime().clone()).with_users(users.clone());
            serving.push(listener.serve(relay.clone(), closing.clone()));
        }
        join_all(serving).await;
    }
}
