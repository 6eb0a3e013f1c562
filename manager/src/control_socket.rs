//! The control socket of a daemon. It exists as long as the daemon runs, in every state.
//!
//! `skep.v1.Daemon`, `skep.v1.Restore` and `skep.v1.Diagnosis` always answer. Other services are forwarded to the manager, if
//! one is running. Otherwise the error says what state the daemon is in and what to do.

use std::{
    convert::Infallible,
    fs,
    os::unix::fs::{DirBuilderExt as _, PermissionsExt as _},
    path::Path,
    sync::Arc,
    task::{Context, Poll},
};

use futures::{FutureExt as _, future::BoxFuture};
use http::{Request, Response};
use skep_api::{ControlSocket, ServerTls};
use skep_ca::Clock;
use skep_proto::skep::{
    daemon_server::DaemonServer, diagnosis_server::DiagnosisServer, restore_server::RestoreServer,
};
use tokio_util::sync::CancellationToken;
use tonic::{Status, body::Body, server::NamedService as _};
use tower::{Service, ServiceExt as _};

use crate::{
    backup::restore::RestoreService,
    daemon::{Daemon, DaemonError, DaemonService, State},
    diagnosis::{DiagnosisService, Reporter},
    node::{Node, NodeError},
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
pub async fn serve(bound: Bound, daemon: Daemon, shutdown: CancellationToken) {
    let _ = bound.tls.daemon.set(daemon.clone());
    bound.socket.serve(Switch::new(daemon), shutdown).await;
}

/// Sends each request to the daemon itself or to the manager behind it.
#[derive(Clone)]
pub struct Switch {
    daemon: Daemon,
    lifecycle: DaemonServer<DaemonService>,
    restore: RestoreServer<RestoreService>,
}

impl Switch {
    /// The services of one daemon.
    pub fn new(daemon: Daemon) -> Switch {
        let lifecycle = DaemonServer::new(DaemonService::new(daemon.clone()));
        let restore = RestoreServer::new(RestoreService::new(daemon.clone()));
        Switch { daemon, lifecycle, restore }
    }

    /// Without a manager a daemon can still report about itself and its machine.
    fn diagnosis(&self, node: Option<&Node>) -> DiagnosisServer<DiagnosisService> {
        DiagnosisServer::new(DiagnosisService::new(Reporter {
            state_dir: self.daemon.config().state_dir.clone(),
            clock: node.map_or_else(Clock::system, |node| node.security().clock().clone()),
            node: node.map(|node| (node.security().clone(), node.key_file().clone())),
            known_managers: node.map(Node::known_managers).unwrap_or_default(),
            manager: None,
            engine: self.daemon.config().engine.clone(),
        }))
    }
}

impl Service<Request<Body>> for Switch {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let service = request.uri().path().trim_start_matches('/').split('/').next();
        if service == Some(DaemonServer::<DaemonService>::NAME) {
            return self.lifecycle.clone().oneshot(request).boxed();
        }
        if service == Some(RestoreServer::<RestoreService>::NAME) {
            return self.restore.clone().oneshot(request).boxed();
        }
        let state = self.daemon.state();
        let is_diagnosis = service == Some(DiagnosisServer::<DiagnosisService>::NAME);
        let status: Status = match state {
            State::Active(node) => match node.manager() {
                Some(manager) => return manager.local_service().oneshot(request).boxed(),
                None if is_diagnosis => {
                    return self.diagnosis(Some(&node)).oneshot(request).boxed();
                }
                None => NodeError::NotManager.into(),
            },
            _ if is_diagnosis => return self.diagnosis(None).oneshot(request).boxed(),
            State::Locked => DaemonError::Locked.into(),
            State::Inactive { .. } => DaemonError::NotInSwarm.into(),
            State::Pending => {
                Status::unavailable("this node is on its way into a swarm: try again")
            }
            State::Failed(error) => Status::failed_precondition(error),
        };
        std::future::ready(Ok(status.into_http())).boxed()
    }
}
