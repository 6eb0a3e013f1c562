//! The HTTP server: Docker's Engine API, answered by the services of a manager.
//!
//! A request passes `path` and `version`, which takes the API version off the path, the `guard`,
//! and the router below. Handlers ask the manager behind the `Context`, and answer with shapes or
//! an `error::ApiError`. What is not about the swarm goes to `local`, and from there to the
//! `engine` of this machine if there is one.

mod attachments;
mod body;
mod connection;
mod containers;
mod distribution;
pub mod engine;
mod engine_call;
pub mod error;
mod events;
mod execs;
mod find;
mod guard;
mod headers;
mod info;
mod list;
mod local;
mod logs;
mod names;
mod network_owner;
mod networks;
mod nodes;
mod own_labels;
mod parameters;
mod path;
mod payloads;
pub mod permissions;
mod poll_cache;
mod pull;
mod read_ahead;
mod reply;
mod serve;
mod services;
mod socket_binds;
mod spec_checks;
mod stack_deploy;
mod state;
mod stock_swarm;
mod swarm;
mod swarm_networks;
mod system;
mod task_lookup;
mod tasks;
#[cfg(test)]
mod tests;
mod version;
mod volumes;

use std::{convert::Infallible, path::Path, sync::Arc};

use axum::{
    Router,
    extract::Request,
    response::{IntoResponse as _, Response},
    routing::get,
};
use http::{StatusCode, header::LOCATION};
use skep_client::entrance::Entrance;

pub use connection::serve as serve_connection;
pub use engine_call::EngineCall;
pub use guard::{Admission, Guard};
pub use serve::{serve, serve_per_connection};
pub use skep_listener::{serve_with, tls};

use self::{engine::PairedEngine, error::ApiError, stack_deploy::StackDeploy};
use crate::backend::{Backend, Swarm};

/// The state that all handlers share.
#[derive(Clone)]
struct Context {
    backend: Backend,
    engine: Option<PairedEngine>,
    /// Whether the client is a user who is no administrator.
    is_restricted: bool,
    all_tasks: list::Permits,
    execs: execs::Execs,
    container_socket: Arc<dyn Fn() -> Option<String> + Send + Sync>,
}

impl Context {
    /// Returns a client for the cluster's objects. Fails unless this node is a manager.
    async fn swarm(&self) -> Result<Swarm, ApiError> {
        state::swarm(&self.backend).await
    }
}

/// The Engine API of one daemon. Cheap to clone.
#[derive(Clone)]
pub struct Server {
    context: Arc<Context>,
    router: Router,
    guarded: Option<Arc<guard::Guarded>>,
    stack_deploy: StackDeploy,
}

impl Server {
    /// Answers with the services of `backend`, and with the engine behind a socket where the swarm
    /// is not concerned.
    pub fn new(backend: Backend, engine: Option<&Path>) -> Server {
        let engine = engine.map(PairedEngine::new);
        Server::of(Context {
            backend,
            engine,
            is_restricted: false,
            all_tasks: list::Permits::new(),
            execs: Default::default(),
            container_socket: Arc::new(|| None),
        })
    }

    /// Returns a copy of this server whose calls to the backend have this entrance. It shares the
    /// limits, and has no guard.
    #[must_use]
    pub fn with_entrance(&self, entrance: Entrance) -> Server {
        let context = Context::clone(&self.context);
        Server::of(Context { backend: context.backend.with_entrance(entrance), ..context })
    }

    /// Returns a copy without a guard that records open execs in this folder, so that they fail
    /// after a restart.
    #[must_use]
    pub fn with_exec_folder(&self, folder: &Path) -> Server {
        Server::of(Context {
            execs: execs::Execs::in_folder(folder),
            ..Context::clone(&self.context)
        })
    }

    /// Returns a copy without a guard. While `socket` returns a path, one-off containers get that
    /// in place of Docker's socket.
    #[must_use]
    pub fn with_container_socket(
        &self,
        socket: impl Fn() -> Option<String> + Send + Sync + 'static,
    ) -> Server {
        Server::of(Context { container_socket: Arc::new(socket), ..Context::clone(&self.context) })
    }

    fn of(context: Context) -> Server {
        let context = Arc::new(context);
        let router = Router::new()
            .route("/_ping", get(system::ping).head(system::ping))
            .route("/events", get(events::events))
            .route("/info", get(info::info))
            .route("/version", get(system::version))
            .merge(containers::routes())
            .merge(distribution::routes())
            .merge(logs::routes())
            .merge(networks::routes())
            .merge(nodes::routes())
            .merge(payloads::routes())
            .merge(services::routes())
            .merge(swarm::routes())
            .merge(tasks::routes())
            .merge(volumes::routes())
            .method_not_allowed_fallback(containers::fallback)
            .fallback(containers::fallback)
            .with_state(Arc::clone(&context));
        Server { context, router, guarded: None, stack_deploy: StackDeploy::default() }
    }

    /// Handles one request. Errors become responses.
    pub async fn answer(self, mut request: Request) -> Result<Response, Infallible> {
        let moved = path::take(&mut request).and_then(|moved| match moved {
            None => version::take(&mut request).map(|()| None),
            moved => Ok(moved),
        });
        let mut response = match moved {
            Ok(None) => {
                self.stack_deploy.observe(&request);
                request.extensions_mut().insert(self.stack_deploy.clone());
                self.route(request).await
            }
            Ok(Some(to)) => (StatusCode::MOVED_PERMANENTLY, [(LOCATION, to)]).into_response(),
            Err(error) => error.into_response(),
        };
        headers::add(&mut response);
        Ok(response)
    }
}
