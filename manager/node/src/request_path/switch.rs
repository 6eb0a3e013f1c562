//! The end of the request path.
//!
//! `skep.v1.Daemon`, `skep.v1.Restore` and `skep.v1.Diagnosis` always answer. Other services are
//! those of the manager, if one is running. Otherwise the error says what state the daemon is in
//! and what to do.

use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
};

use futures::{FutureExt as _, future::BoxFuture};
use http::{Request, Response};
use skep_api::Gateway;
use skep_ca::Clock;
use skep_client::backend::DirectCall;
use skep_control::origin;
use skep_proto::skep::{
    daemon_server::DaemonServer, diagnosis_server::DiagnosisServer, restore_server::RestoreServer,
};
use tonic::{Status, body::Body, server::NamedService as _, service::Routes};
use tower::{Service, ServiceExt as _};

use crate::{
    backup::restore::RestoreService,
    daemon::{Daemon, DaemonError, DaemonService, State},
    diagnosis::{DiagnosisService, Reporter},
    node::{Node, NodeError},
};

/// Sends each request to the daemon itself or to the manager behind it.
#[derive(Clone)]
pub struct Switch(Arc<Services>);

/// The services behind the switch, in one allocation because each request clones the switch.
struct Services {
    daemon: Daemon,
    lifecycle: DaemonServer<DaemonService>,
    restore: RestoreServer<RestoreService>,
}

impl Switch {
    /// Creates the switch for the services of one daemon.
    pub fn new(daemon: Daemon) -> Switch {
        let lifecycle = DaemonServer::new(DaemonService::new(daemon.clone()));
        let restore = RestoreServer::new(RestoreService::new(daemon.clone()));
        Switch(Arc::new(Services { daemon, lifecycle, restore }))
    }

    /// Returns the diagnosis service of a daemon without a manager, which can still report about
    /// itself and its machine.
    fn diagnosis(&self, node: Option<&Node>) -> DiagnosisServer<DiagnosisService> {
        DiagnosisServer::new(DiagnosisService::new(Reporter {
            state_dir: self.0.daemon.config().state_dir.clone(),
            clock: node.map_or_else(Clock::system, |node| node.security().clock().clone()),
            node: node.map(|node| (node.security().clone(), node.key_file().clone())),
            known_managers: node.map(Node::known_managers).unwrap_or_default(),
            manager: None,
            engine: self.0.daemon.config().engine.clone(),
            backups: self.0.daemon.schedule_status().clone(),
            address: self.0.daemon.config().address.clone(),
        }))
    }
}

fn service_of(request: &Request<Body>) -> Option<&str> {
    request.uri().path().trim_start_matches('/').split('/').next()
}

/// Returns whether the request is for the daemon, restore or diagnosis service, which answer in
/// every state of the daemon.
pub(super) fn is_always_answered(request: &Request<Body>) -> bool {
    let services = [
        DaemonServer::<DaemonService>::NAME,
        RestoreServer::<RestoreService>::NAME,
        DiagnosisServer::<DiagnosisService>::NAME,
    ];
    service_of(request).is_some_and(|service| services.contains(&service))
}

impl Service<Request<Body>> for Switch {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let service = service_of(&request);
        if service == Some(DaemonServer::<DaemonService>::NAME) {
            return self.0.lifecycle.clone().oneshot(request).boxed();
        }
        if service == Some(RestoreServer::<RestoreService>::NAME) {
            return self.0.restore.clone().oneshot(request).boxed();
        }

        let state = self.0.daemon.state();
        let is_diagnosis = service == Some(DiagnosisServer::<DiagnosisService>::NAME);
        let status: Status = match state {
            State::Active(node) => match node.manager() {
                Some(manager) => return to_manager(manager.local_service(), request),
                None if is_diagnosis => {
                    return self.diagnosis(Some(&node)).oneshot(request).boxed();
                }
                None if node.identity().role == skep_ca::Role::Manager => Status::unavailable(
                    "this manager is starting or stopping; try again, or see 'skep status'",
                ),
                None => NodeError::NotManager.into(),
            },
            _ if is_diagnosis => return self.diagnosis(None).oneshot(request).boxed(),
            State::Locked => DaemonError::Locked.into(),
            State::Inactive { .. } => DaemonError::NotInSwarm.into(),
            State::Pending => {
                Status::unavailable("this node is on its way into a swarm: try again")
            }
            State::Clone { original, .. } => NodeError::Clone { original }.into(),
            State::Failed(error) => Status::failed_precondition(error),
        };
        std::future::ready(Ok(status.into_http())).boxed()
    }
}

/// Passes a request to the manager's gateway. A direct call is authorized there, and is never
/// forwarded.
fn to_manager(
    gateway: Gateway<Routes>,
    mut request: Request<Body>,
) -> BoxFuture<'static, Result<Response<Body>, Infallible>> {
    let Some(call) = request.extensions_mut().remove::<DirectCall>() else {
        origin::add_to_metadata(&mut request);
        return gateway.oneshot(request).boxed();
    };
    match gateway.admit(&mut request) {
        Ok(_) => call.run(request).map(Ok).boxed(),
        Err(status) => std::future::ready(Ok(status.into_http())).boxed(),
    }
}
