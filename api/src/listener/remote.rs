//! The remote listener: TCP with TLS and optional client certificates.

use std::{
    convert::Infallible,
    io,
    net::{IpAddr, SocketAddr},
    os::fd::AsFd as _,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use futures::{FutureExt as _, future::BoxFuture};
use http::{Request, Response};
use rustls::server::Acceptor;
use skep_ca::{tcp_timeout, users::is_user_hello};
use skep_host::net::{Listener, Stream};
use skep_work::Activity;
use tokio::{net::TcpStream, runtime::Handle, sync::Semaphore, task::JoinSet};
use tokio_rustls::{LazyConfigAcceptor, server::TlsStream};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};
use tonic::body::Body;
use tower::Service;

use super::{
    admission::{Admission, PLACE_WAIT_MAX, Place},
    connection,
    stats::{ListenerStats, OpenGuard},
    users::{USER_CONNECTIONS_MAX, UserPort},
    worker,
};
use crate::{
    caller::Caller,
    fd_limit,
    identity::ServerTls,
    security::{BULK_ALPN, MANAGER_ALPN, RAFT_ALPN},
    subject,
};

/// Maximum connections: ten thousand workers with two each while they switch managers, and some
/// reserve.
pub const CONNECTIONS_MAX: usize = 32_768;
/// Maximum connections without a certificate, for joining nodes. Limits what an attacker can
/// occupy.
pub const ANONYMOUS_CONNECTIONS_MAX: usize = 2_048;
/// Timeout of the peer's first message, and of the rest of the handshake.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Length of the accept queue. The system lowers it to its own limit. A connection that does not
/// fit is delayed by a second.
const BACKLOG: i32 = CONNECTIONS_MAX as i32;

/// Delay after a failed accept, to avoid a busy loop when descriptors run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A bound listener that does not serve yet.
pub struct RemoteListener {
    listener: Listener,
    /// The IP address that was requested. The socket itself reports `[::]` when bound to `0.0.0.0`.
    ip: IpAddr,
    tls: Arc<dyn ServerTls>,
    stats: Arc<ListenerStats>,
    raft_runtime: Option<Handle>,
    users: Option<Arc<dyn UserPort>>,
}

impl RemoteListener {
    /// Binds `addr`; port 0 chooses a free one. Nothing is answered before [`serve`](Self::serve).
    pub async fn bind(addr: SocketAddr, tls: Arc<dyn ServerTls>) -> io::Result<Self> {
        let listener = Listener::bind(addr).await?;
        if let Listener::Tcp(listener) = &listener {
            rustix::net::listen(listener, BACKLOG)?;
        }
        Ok(Self {
            listener,
            ip: addr.ip(),
            tls,
            stats: Arc::default(),
            raft_runtime: None,
            users: None,
        })
    }

    /// Serves the connections that managers open with [`RaftDial`](crate::RaftDial) on this
    /// runtime.
    #[must_use]
    pub fn with_raft_runtime(self, runtime: Handle) -> Self {
        Self { raft_runtime: Some(runtime), ..self }
    }

    /// Makes the listener accept connections of users too.
    #[must_use]
    pub fn with_users(self, users: Arc<dyn UserPort>) -> Self {
        Self { users: Some(users), ..self }
    }

    /// The bound address.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(SocketAddr::new(self.ip, self.listener.local_addr()?.port()))
    }

    /// The listener's counters. They remain valid while [`serve`](Self::serve) runs.
    pub fn stats(&self) -> Arc<ListenerStats> {
        self.stats.clone()
    }

    /// Serves until `stop`, then lets open calls finish for at most [`connection::SHUTDOWN_GRACE`].
    /// Dropping the future closes all connections at once.
    pub async fn serve<S>(self, service: S, stop: CancellationToken)
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>
            + Clone
            + Send
            + 'static,
        S::Future: Send,
    {
        let connections = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        let limits = ConnectionLimits {
            admission: Arc::new(Admission::new()),
            anonymous: Arc::new(Semaphore::new(ANONYMOUS_CONNECTIONS_MAX)),
            users: self.users,
            user_connections: Arc::new(Semaphore::new(USER_CONNECTIONS_MAX)),
            tls: self.tls,
            raft_runtime: self.raft_runtime,
            stats: self.stats.clone(),
        };

        let mut tasks = JoinSet::new();
        loop {
            while tasks.try_join_next().is_some() {}
            // At the limit, further connections wait in the system's backlog.
            let permit = tokio::select! {
                permit = connections.clone().acquire_owned() => permit,
                () = stop.cancelled() => break,
            };
            let accepted = tokio::select! {
                accepted = self.listener.accept() => accepted,
                () = stop.cancelled() => break,
            };
            let (stream, from) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    self.stats.accept_errors.fetch_add(1, Relaxed);
                    tracing::warn!(
                        failing = Activity::Listener.id(),
                        "cannot accept a connection: {error}"
                    );
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };

            if matches!(&stream, Stream::Tcp(socket) if fd_limit::is_reserved(socket)) {
                self.stats.turned_away.fetch_add(1, Relaxed);
                tracing::warn!(
                    %from,
                    "connection closed: nearly all file descriptors are in use; raise this process's hard limit of open files"
                );
                drop(stream);
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }

            self.stats.accepted.fetch_add(1, Relaxed);
            let open = OpenGuard::new(self.stats.clone());
            let (limits, service, stop) = (limits.clone(), service.clone(), stop.clone());
            tasks.spawn(async move {
                let _held = (permit, open);
                // Boxed, because a handshake needs more memory than an open connection.
                let accepted = Box::pin(limits.accept(stream, from, service, stop)).await;
                if let Some(connection) = accepted {
                    connection.await;
                }
            });
        }

        drop(self.listener);
        while tasks.join_next().await.is_some() {}
    }
}

/// The limits that each connection must pass.
#[derive(Clone)]
struct ConnectionLimits {
    admission: Arc<Admission>,
    anonymous: Arc<Semaphore>,
    users: Option<Arc<dyn UserPort>>,
    user_connections: Arc<Semaphore>,
    tls: Arc<dyn ServerTls>,
    stats: Arc<ListenerStats>,
    raft_runtime: Option<Handle>,
}

/// A connection after its handshake.
struct Secured<'a> {
    stream: TlsStream<Stream>,
    place: Place<'a>,
    claims_raft: bool,
    claims_bulk: bool,
    /// The server for users, if the handshake used its TLS configuration.
    users: Option<&'a dyn UserPort>,
}

impl ConnectionLimits {
    /// Returns the future that serves the connection, if it may be opened.
    async fn accept<S>(
        self,
        stream: Stream,
        from: SocketAddr,
        service: S,
        stop: CancellationToken,
    ) -> Option<BoxFuture<'static, ()>>
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>
            + Clone
            + Send
            + 'static,
        S::Future: Send,
    {
        let handshake = self.handshake(stream, from);
        let stream = tokio::select! {
            stream = handshake => stream,
            () = stop.cancelled() => None,
        };
        let Secured { mut stream, place, claims_raft, claims_bulk, users } = stream?;

        if let Some(users) = users {
            let Ok(permit) = self.user_connections.clone().try_acquire_owned() else {
                self.stats.turned_away.fetch_add(1, Relaxed);
                tracing::debug!(%from, "connection closed: too many of users");
                return None;
            };
            return Some(
                users.serve(stream, from.ip().to_canonical(), stop).map(|()| drop(permit)).boxed(),
            );
        }

        let caller = match caller(&stream, from) {
            Ok(caller) => caller,
            Err(error) => {
                self.stats.handshakes_failed.fetch_add(1, Relaxed);
                tracing::debug!(%from, "connection closed: {error}");
                return None;
            }
        };

        // A worker's session keeps its handshake permit until the first response.
        if !caller.is_anonymous() && !caller.is_manager() && !claims_bulk {
            let admission = self.admission.clone();
            return Some(
                worker::admit(stream, caller, service, admission, place, stop).await?.boxed(),
            );
        }

        if let Some(runtime) =
            self.raft_runtime.as_ref().filter(|_| claims_raft && caller.is_manager())
        {
            if let Err(error) = move_socket(stream.get_mut().0, runtime) {
                tracing::debug!(%from, "raft's socket stays with the other connections: {error}");
            }
            let serving =
                runtime.spawn(async { connection::serve(stream, caller, service, stop).await });
            return Some(AbortOnDropHandle::new(serving).map(drop).boxed());
        }

        let anonymous = if caller.is_anonymous() {
            match self.anonymous.clone().try_acquire_owned() {
                Ok(permit) => Some(permit),
                Err(_) => {
                    self.stats.turned_away.fetch_add(1, Relaxed);
                    tracing::debug!(%from, "connection closed: too many without a certificate");
                    return None;
                }
            }
        } else {
            None
        };

        let serving = connection::serve(stream, caller, service, stop);
        Some(serving.map(|()| drop(anonymous)).boxed())
    }

    async fn handshake(&self, stream: Stream, from: SocketAddr) -> Option<Secured<'_>> {
        if let Stream::Tcp(socket) = &stream
            && let Err(error) = tcp_timeout::set(socket).and_then(|()| socket.set_nodelay(true))
        {
            tracing::debug!(%from, "TCP options not set: {error}");
        }

        let hello = LazyConfigAcceptor::new(Acceptor::default(), stream);
        let hello = self.in_time(from, hello).await?;
        let users = self.users.as_deref().filter(|_| is_user_hello(&hello.client_hello()));
        let (users, for_users) =
            users.and_then(|users| Some((users, users.server_config()?))).unzip();
        let Some(config) = for_users.or_else(|| self.tls.server_config()) else {
            tracing::debug!(%from, "connection closed: this node has no certificate yet");
            return None;
        };

        let [claims_manager, claims_raft, claims_bulk] =
            [MANAGER_ALPN, RAFT_ALPN, BULK_ALPN].map(|wanted| {
                hello
                    .client_hello()
                    .alpn()
                    .is_some_and(|mut names| names.any(|name| name == wanted))
            });
        let Some(place) = self.admission.place(claims_manager).await else {
            self.stats.handshakes_timed_out.fetch_add(1, Relaxed);
            tracing::debug!(%from, "connection closed: too many TLS handshakes for {PLACE_WAIT_MAX:?}");
            return None;
        };

        let stream = self.in_time(from, hello.into_stream(config)).await?;
        Some(Secured { stream, place, claims_raft, claims_bulk, users })
    }

    /// Awaits one half of a handshake. Counts a failure or a timeout, and returns `None` for it.
    async fn in_time<T>(
        &self,
        from: SocketAddr,
        half: impl Future<Output = io::Result<T>>,
    ) -> Option<T> {
        match tokio::time::timeout(HANDSHAKE_TIMEOUT, half).await {
            Ok(Ok(done)) => Some(done),
            Ok(Err(error)) => {
                self.stats.handshakes_failed.fetch_add(1, Relaxed);
                if skep_ca::distrust::is_about_root(&error) {
                    warn_of_other_root(from);
                }
                tracing::debug!(%from, "TLS handshake failed: {error}");
                None
            }
            Err(_) => {
                self.stats.handshakes_timed_out.fetch_add(1, Relaxed);
                tracing::debug!(%from, "TLS handshake timed out after {HANDSHAKE_TIMEOUT:?}");
                None
            }
        }
    }
}

/// Registers the socket with the I/O driver of another runtime.
fn move_socket(stream: &mut Stream, to: &Handle) -> io::Result<()> {
    let Stream::Tcp(socket) = stream else { return Ok(()) };
    let _entered = to.enter();
    *socket = TcpStream::from_std(socket.as_fd().try_clone_to_owned()?.into())?;
    Ok(())
}

fn caller(stream: &TlsStream<Stream>, from: SocketAddr) -> Result<Caller, subject::SubjectError> {
    let (_, session) = stream.get_ref();
    match session.peer_certificates().and_then(<[_]>::first) {
        Some(certificate) => subject::caller(certificate, from.to_string()),
        None => Ok(Caller::anonymous(from.to_string())),
    }
}

/// Warns that a peer has a different root certificate. Anybody can trigger this, so it is limited
/// to a few lines a second.
fn warn_of_other_root(from: SocketAddr) {
    const INTERVAL: Duration = Duration::from_millis(200);
    static LOGGED_AT: parking_lot::Mutex<Option<std::time::Instant>> =
        parking_lot::Mutex::new(None);
    let mut logged_at = LOGGED_AT.lock();
    if logged_at.is_none_or(|at| at.elapsed() >= INTERVAL) {
        *logged_at = Some(std::time::Instant::now());
        tracing::warn!(failing = Activity::NodeDistrustsRoot.id(), subject = %from.ip(), "a node and this manager have different root certificates");
    }
}
