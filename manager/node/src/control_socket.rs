//! The control socket of a daemon. It exists as long as the daemon runs, in every state.

use std::{
    fs,
    os::unix::fs::{DirBuilderExt as _, PermissionsExt as _},
    path::Path,
    sync::Arc,
};

use futures::future::BoxFuture;
use skep_api::{ControlSocket, ServerTls};
use tokio_util::sync::CancellationToken;

pub use crate::request_path::Switch;
use crate::{
    daemon::{Daemon, State},
    request_path::RequestPath,
};

const FOLDER_MODE: u32 = 0o755;

/// A control socket that is bound and not served yet.
pub struct Bound {
    socket: ControlSocket,
    tls: Arc<DaemonTls>,
}

/// The TLS configuration of the current node.
#[derive(Default)]
struct DaemonTls {
    daemon: std::sync::OnceLock<Daemon>,
}

impl ServerTls for DaemonTls {
    fn server_config(&self) -> Option<Arc<rustls::ServerConfig>> {
        match self.daemon.get()?.state() {
            State::Active(node) => Some(node.security().server_config()),
            _ => None,
        }
    }
}

/// Binds the socket. Fails if another daemon answers on it.
pub fn bind(path: &Path) -> anyhow::Result<Bound> {
    if let Some(folder) = path.parent().filter(|folder| !folder.as_os_str().is_empty())
        && !folder.exists()
    {
        fs::DirBuilder::new().recursive(true).mode(FOLDER_MODE).create(folder)?;
        // The umask must not hide the Docker socket in this folder from its group.
        fs::set_permissions(folder, fs::Permissions::from_mode(FOLDER_MODE))?;
    }
    let tls = Arc::new(DaemonTls::default());
    let socket = ControlSocket::bind(path, Arc::clone(&tls) as Arc<dyn ServerTls>)?;
    Ok(Bound { socket, tls })
}

/// Serves the socket for a daemon until `shutdown` fires and calls have ended.
pub async fn serve(bound: Bound, path: impl Into<RequestPath>, shutdown: CancellationToken) {
    serve_boxed(bound, path.into(), shutdown).await;
}

/// Implements `serve`. It is boxed and not generic, so that callers in other crates do not compile
/// the server again.
fn serve_boxed(
    bound: Bound,
    path: RequestPath,
    shutdown: CancellationToken,
) -> BoxFuture<'static, ()> {
    let _ = bound.tls.daemon.set(path.daemon().clone());
    Box::pin(bound.socket.serve(path, shutdown))
}
