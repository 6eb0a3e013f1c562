//! The gRPC services of a manager, wherever they are: in this process, or behind a socket.

mod certain;
mod direct;
mod pages;
mod replica;
mod swarm;

use std::{error::Error, fmt, sync::Arc, time::Duration};

use http::{Request, Response};
use skep_proto::{
    skep::{
        authentication_client::AuthenticationClient, certificates_client::CertificatesClient,
        containers_client::ContainersClient, daemon_client::DaemonClient,
        deployments_client::DeploymentsClient, networks_client::NetworksClient,
        workloads_client::WorkloadsClient,
    },
    swarmkit::{
        control_client::ControlClient, control_server::Control, logs_client::LogsClient,
        watch_client::WatchClient,
    },
};
use tonic::{
    Status,
    body::Body,
    service::{Interceptor, interceptor::InterceptedService},
};
use tower::{Service, ServiceExt as _, util::BoxCloneSyncService};

pub use direct::DirectCall;
pub use pages::{FindObjects, FirstPage, Found, PAGE_OBJECTS_MAX, Paged, Pages};
pub use replica::{LEADER_TIMEOUT, Replica, StoreVersion};
pub use swarm::Swarm;

use crate::{entrance::Entrance, identity::Identity};

/// The time in which a manager has to answer, as in the stock engine.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);

/// Answers gRPC requests.
type Services = BoxCloneSyncService<Request<Body>, Response<Body>, Status>;

/// Returns the Control service of this process while its manager leads.
type Leading = Arc<dyn Fn() -> Option<Arc<dyn Control>> + Send + Sync>;

/// Gives each call its deadline.
#[derive(Clone, Copy, Debug)]
pub struct Deadline;

impl Interceptor for Deadline {
    fn call(&mut self, mut request: tonic::Request<()>) -> Result<tonic::Request<()>, Status> {
        request.set_timeout(ANSWER_TIMEOUT);
        Ok(request)
    }
}

/// The services of a manager.
#[derive(Clone)]
pub struct Backend {
    services: Services,
    leading: Leading,
    replica: Arc<dyn Fn() -> Option<Replica> + Send + Sync>,
}

impl fmt::Debug for Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Backend").finish_non_exhaustive()
    }
}

impl Backend {
    /// Creates a backend over `services`, which must answer as a manager's control socket does.
    pub fn new<S>(services: S) -> Backend
    where
        S: Service<Request<Body>, Response = Response<Body>> + Clone + Send + Sync + 'static,
        S::Error: Into<Box<dyn Error + Send + Sync>> + 'static,
        S::Future: Send + 'static,
    {
        Backend {
            services: BoxCloneSyncService::new(
                services.map_err(|error| Status::from_error(error.into())),
            ),
            leading: Arc::new(|| None),
            replica: Arc::new(|| None),
        }
    }

    /// Sets the entrance of all calls, in place of an earlier one. Only services in this process
    /// see it.
    #[must_use]
    pub fn with_entrance(self, entrance: Entrance) -> Backend {
        self.with_extension(entrance)
    }

    /// Sets the identity of all calls, in place of an earlier one. Only services in this process
    /// see it.
    #[must_use]
    pub fn with_identity(self, identity: Identity) -> Backend {
        self.with_extension(identity)
    }

    fn with_extension(self, extension: impl Clone + Send + Sync + 'static) -> Backend {
        let services = self.services.map_request(move |mut request: Request<Body>| {
            request.extensions_mut().get_or_insert_with(|| extension.clone());
            request
        });
        Backend { services: BoxCloneSyncService::new(services), ..self }
    }

    /// Reads objects from the Control service that `leading` returns, by a [`DirectCall`]. Clients
    /// poll for lists of thousands of tasks, and most of the work would be to encode and decode
    /// them.
    #[must_use]
    pub fn with_leading(
        self,
        leading: impl Fn() -> Option<Arc<dyn Control>> + Send + Sync + 'static,
    ) -> Backend {
        Backend { leading: Arc::new(leading), ..self }
    }

    /// Returns a client for the cluster's objects, if the manager of this process leads.
    pub fn leading(&self) -> Option<Swarm> {
        (self.leading)().map(|_| self.control())
    }

    /// Returns a client for the cluster's objects.
    pub fn control(&self) -> Swarm {
        // Messages that a manager sends to itself need no size limit.
        let client = ControlClient::with_interceptor(self.services.clone(), Deadline)
            .max_decoding_message_size(usize::MAX)
            .max_encoding_message_size(usize::MAX);
        Swarm::new(client, self.services.clone(), self.leading.clone())
    }

    /// Returns a client for the daemon's lifecycle. Its calls have no deadline, because a join may
    /// take long.
    pub fn daemon(&self) -> DaemonClient<Services> {
        DaemonClient::new(self.services.clone())
    }

    /// Returns a client for signing in, and for the caller's identity.
    pub fn authentication(&self) -> AuthenticationClient<Services> {
        AuthenticationClient::new(self.services.clone())
    }

    /// Returns a client for the certificates of sites.
    pub fn certificates(&self) -> CertificatesClient<Services> {
        CertificatesClient::new(self.services.clone())
    }

    /// Returns a client for calls to the containers of tasks.
    pub fn containers(&self) -> ContainersClient<Services> {
        ContainersClient::new(self.services.clone()).max_decoding_message_size(usize::MAX)
    }

    /// Returns a client for the deployments of stacks.
    pub fn deployments(&self) -> DeploymentsClient<InterceptedService<Services, Deadline>> {
        DeploymentsClient::with_interceptor(self.services.clone(), Deadline)
    }

    /// Returns a client for sticky slots, canaries, revisions and scheduled jobs.
    pub fn workloads(&self) -> WorkloadsClient<InterceptedService<Services, Deadline>> {
        WorkloadsClient::with_interceptor(self.services.clone(), Deadline)
    }

    /// Returns a client for the logs of tasks.
    pub fn logs(&self) -> LogsClient<Services> {
        LogsClient::new(self.services.clone()).max_decoding_message_size(usize::MAX)
    }

    /// Returns a client for the address usage of networks.
    pub fn networks(&self) -> NetworksClient<Services> {
        NetworksClient::new(self.services.clone())
    }

    /// Returns a client that watches changes of objects.
    pub fn watch(&self) -> WatchClient<Services> {
        WatchClient::new(self.services.clone()).max_decoding_message_size(usize::MAX)
    }
}
