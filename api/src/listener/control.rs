//! The control socket: a unix socket that only its owner may open.
//!
//! It accepts plain HTTP/2, and TLS without a client certificate, which SwarmKit's own clients use
//! although nothing is verified. The first byte distinguishes them: a TLS handshake begins with
//! 0x16, the HTTP/2 preface with `P`.

use std::{
    convert::Infallible,
    io,
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use http::{Request, Response};
use skep_host::{
    net::{Listener, Stream},
    simulated,
};
use skep_work::Activity;
use tokio::{io::AsyncReadExt as _, sync::Semaphore, task::JoinSet};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tower::Service;

use super::{
    connection,
    prefixed::Prefixed,
    remote::HANDSHAKE_TIMEOUT,
    socket_file::{BindError, SocketFile},
    stats::{ListenerStats, OpenGuard},
};
use crate::{
    caller::{Caller, MANAGER_UNIT},
    identity::ServerTls,
};

/// Maximum connections: the agent, operators, and monitoring.
pub const CONTROL_CONNECTIONS_MAX: usize = 1_024;

const TLS_HANDSHAKE: u8 = 0x16;
const HTTP2_PREFACE: u8 = b'P';
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A bound control socket that does not serve yet. Its file is removed when the value is dropped or
/// serving ends.
pub struct ControlSocket {
    listener: Listener,
    tls: Arc<dyn ServerTls>,
    stats: Arc<ListenerStats>,
    path: PathBuf,
    /// Removes the socket file when dropped. `None` for a simulated socket.
    _file: Option<SocketFile>,
}

impl ControlSocket {
    /// Creates the socket with mode 0600, replacing a stale one. Before the node has a certificate,
    /// only plain HTTP/2 is accepted.
    pub fn bind(path: impl AsRef<Path>, tls: Arc<dyn ServerTls>) -> Result<Self, BindError> {
        let path = path.as_ref().to_owned();
        let (listener, file) = match simulated::current() {
            Some(host) => {
                let listener = host.listen(&path.to_string_lossy());
                let failed = |source| BindError::Io { path: path.clone(), source };
                (Listener::Simulated(listener.map_err(failed)?), None)
            }
            None => {
                let (listener, file) = SocketFile::bind(&path, None)?;
                (Listener::Unix(listener), Some(file))
            }
        };
        Ok(Self { listener, tls, stats: Arc::default(), path, _file: file })
    }

    /// The path of the socket.
    pub fn path(&self) -> &Path {
        &self.path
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
        let connections = Arc::new(Semaphore::new(CONTROL_CONNECTIONS_MAX));
        let mut tasks = JoinSet::new();
        loop {
            while tasks.try_join_next().is_some() {}
            let permit = tokio::select! {
                permit = connections.clone().acquire_owned() => permit,
                () = stop.cancelled() => break,
            };

            let accepted = tokio::select! {
                accepted = self.listener.accept() => accepted,
                () = stop.cancelled() => break,
            };
            let stream = match accepted {
                Ok((stream, _)) => stream,
                Err(error) => {
                    self.stats.accept_errors.fetch_add(1, Relaxed);
                    tracing::warn!(
                        failing = Activity::Listener.id(),
                        "cannot accept a connection on the control socket: {error}"
                    );
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };

            self.stats.accepted.fetch_add(1, Relaxed);
            let open = OpenGuard::new(self.stats.clone());
            let (tls, stats) = (self.tls.clone(), self.stats.clone());
            let (service, stop) = (service.clone(), stop.clone());
            tasks.spawn(async move {
                let _held = (permit, open);
                if let Err(error) = serve_one(stream, tls, service, stop).await {
                    stats.handshakes_failed.fetch_add(1, Relaxed);
                    tracing::debug!("connection to the control socket closed: {error}");
                }
            });
        }

        drop(self.listener);
        while tasks.join_next().await.is_some() {}
    }
}

async fn serve_one<S>(
    mut stream: Stream,
    tls: Arc<dyn ServerTls>,
    service: S,
    stop: CancellationToken,
) -> io::Result<()>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>
        + Clone
        + Send
        + 'static,
    S::Future: Send,
{
    let first = tokio::select! {
        first = stream.read_u8() => first?,
        () = tokio::time::sleep(HANDSHAKE_TIMEOUT) => return Err(io::ErrorKind::TimedOut.into()),
        () = stop.cancelled() => return Ok(()),
    };
    let stream = Prefixed::new(first, stream);

    // The gateway identifies the caller. The manager role only determines the number of streams.
    let caller =
        Caller { units: [MANAGER_UNIT.to_owned()].into(), ..Caller::anonymous("control socket") };

    match first {
        HTTP2_PREFACE => connection::serve(stream, caller, service, stop).await,
        TLS_HANDSHAKE => {
            let config = tls.server_config().ok_or_else(|| {
                io::Error::other("TLS was asked for, and this node has no certificate yet")
            })?;
            let handshake = TlsAcceptor::from(config).accept(stream);
            let stream = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await??;
            connection::serve(stream, caller, service, stop).await;
        }
        other => {
            return Err(io::Error::other(format!("neither TLS nor HTTP/2: first byte {other:#x}")));
        }
    }
    Ok(())
}
