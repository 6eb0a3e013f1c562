//! Users on the manager's port: gRPC for `skep`, and the Engine API for Docker's clients.

use std::{
    net::IpAddr,
    pin::pin,
    sync::{Arc, OnceLock, Weak},
    time::{Duration, SystemTime},
};

use futures::{FutureExt as _, future::BoxFuture};
use hyper::{body::Incoming, server::conn::http2, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use rustls::ServerConfig;
use skep_ca::users::{USER_ALPN, UserCa};
use skep_client::{entrance::Entrance, identity::Identity};
use skep_engine_api::server::{Server, serve_connection};
use skep_host::net::Stream;
use skep_objects::names;
use skep_proto::swarmkit::Node;
use skep_records::{ReadResult as _, users};
use skep_work::Activity;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tower::ServiceExt as _;
use tracing::{debug, warn};

use super::{Access, engine_guard::EngineGuard, revocable::Revocable};
use crate::{config::host_and_port, daemon::State, request_path::RequestPath};

/// How often a manager renews the certificate that it presents to users.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(3600);

/// Concurrent calls on a connection.
const STREAMS_MAX: u32 = 256;

/// The interval of HTTP/2 pings, which detect dead clients.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(60);

/// The daemon's servers.
pub struct Servers {
    pub path: RequestPath,
    pub engine_api: Server,
}

/// The part of a manager's listener that is for users. It accepts them once the manager and the
/// daemon's servers run.
#[derive(Default)]
pub struct UserPort {
    access: OnceLock<Arc<Access>>,
    servers: OnceLock<Weak<Servers>>,
    tls: Mutex<Option<Tls>>,
}

struct Tls {
    hosts: Vec<String>,
    made_at: SystemTime,
    config: Arc<ServerConfig>,
}

impl UserPort {
    /// Gives the port the access control of its manager, once that runs.
    pub fn complete(&self, access: Arc<Access>) {
        let _ = self.access.set(access);
    }
}

/// Passes the servers to the user port of each manager that the daemon starts. Never returns while
/// the daemon runs; safe to drop.
pub async fn attach(servers: Servers) {
    let servers = Arc::new(servers);
    let mut states = servers.path.daemon().watch_state();
    loop {
        let state = states.borrow_and_update().clone();
        let follow = async {
            if let State::Active(node) = state {
                let mut managers = node.watch_manager();
                drop(node);
                managers.mark_changed();
                while managers.changed().await.is_ok() {
                    if let Some(manager) = &*managers.borrow_and_update() {
                        let _ = manager.user_port().servers.set(Arc::downgrade(&servers));
                    }
                }
            }
            std::future::pending().await
        };
        tokio::select! {
            () = follow => {}
            changed = states.changed() => if changed.is_err() { return; }
        }
    }
}

/// Returns the names and addresses by which clients may reach any manager.
fn hosts(access: &Access, stored: &[String]) -> Vec<String> {
    let view = access.store.view();
    let mut hosts: Vec<String> = ["localhost", "127.0.0.1", "::1"].map(str::to_owned).into();
    for member in access.group.members() {
        hosts.extend(host_and_port(&member.addr).map(|addr| addr.host));
        hosts.extend(
            view.get_text::<Node>(&member.node_id).map(|node| names::hostname(node).to_owned()),
        );
    }
    hosts.extend_from_slice(stored);
    hosts
}

impl skep_api::listener::UserPort for UserPort {
    fn server_config(&self) -> Option<Arc<ServerConfig>> {
        let access = self.access.get().filter(|_| self.servers.get().is_some())?;
        let authority = users::authority(&access.store.view()).unreadable_as_absent()?;
        let hosts = hosts(access, &authority.hosts);
        let mut tls = self.tls.lock();
        let now = access.clock.now();
        // If the clock was set back, the certificate is not valid yet and must be renewed too.
        let is_fresh =
            |tls: &Tls| now.duration_since(tls.made_at).is_ok_and(|age| age < RENEWAL_INTERVAL);
        if tls.as_ref().is_none_or(|tls| tls.hosts != hosts || !is_fresh(tls)) {
            let config = UserCa::open(&authority).and_then(|ca| ca.server_config(&hosts, now));
            let config = config
                .inspect_err(
                    |error| warn!(failing = Activity::UserCertificate.id(), %error, "cannot accept users"),
                )
                .ok()?;
            Activity::UserCertificate.succeeded();
            *tls = Some(Tls { hosts, made_at: now, config });
        }
        tls.as_ref().map(|tls| tls.config.clone())
    }

    fn serve(
        &self,
        stream: TlsStream<Stream>,
        from: IpAddr,
        stop: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        let Some(servers) = self.servers.get().and_then(Weak::upgrade) else {
            return async {}.boxed();
        };

        let session = stream.get_ref().1;
        let certificate = session
            .peer_certificates()
            .and_then(<[_]>::first)
            .map(|der| Identity::of_certificate(der));

        // `skep` selects gRPC by ALPN. All other clients get the Engine API.
        let served = if session.alpn_protocol() == Some(USER_ALPN) {
            serve_grpc(servers.path.clone(), stream, Entrance::Remote(from), certificate, stop)
                .boxed()
        } else {
            let (entrance, cut) = (Entrance::DockerRemote(from), CancellationToken::new());
            let guard = EngineGuard::remote(
                servers.path.daemon().clone(),
                entrance.clone(),
                certificate,
                cut.clone(),
            );
            serve_connection(
                servers.engine_api.with_entrance(entrance).with_guard(guard),
                Revocable::new(stream, cut),
                stop,
            )
            .boxed()
        };

        served
            .map(move |ended| {
                ended
                    .unwrap_or_else(|error| debug!(%from, %error, "the connection of a user broke"))
            })
            .boxed()
    }
}

async fn serve_grpc(
    path: RequestPath,
    stream: TlsStream<Stream>,
    entrance: Entrance,
    certificate: Option<Identity>,
    stop: CancellationToken,
) -> Result<(), tower::BoxError> {
    let service = service_fn(move |request: http::Request<Incoming>| {
        let mut request = request.map(Body::new);
        request.extensions_mut().insert(entrance.clone());
        if let Some(identity) = certificate.clone() {
            request.extensions_mut().insert(identity);
        }
        path.clone().oneshot(request).boxed()
    });
    let connection = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS_MAX)
        .keep_alive_interval(KEEPALIVE_INTERVAL)
        .serve_connection(TokioIo::new(stream), service);
    Ok(skep_listener::until_shutdown(
        pin!(connection),
        |connection| connection.graceful_shutdown(),
        &stop,
    )
    .await?)
}
