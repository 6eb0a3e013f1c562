//! The connection to the daemon: a client for each service, and plaintext HTTP/2 over its unix
//! socket.

use std::{io, path::Path, time::Duration};

use hyper_util::rt::TokioIo;
use skep_client::{
    backend::Backend,
    channel::{Channel, OnBehalfOf},
};
use skep_proto::{
    skep::{
        GetStatusRequest, GetStatusResponse, audit_client::AuditClient,
        authentication_client::AuthenticationClient, backups_client::BackupsClient,
        certificates_client::CertificatesClient, daemon_client::DaemonClient,
        deployments_client::DeploymentsClient, diagnosis_client::DiagnosisClient,
        images_client::ImagesClient, local_volumes_client::LocalVolumesClient,
        maintenance_client::MaintenanceClient, moves_client::MovesClient,
        networks_client::NetworksClient, notifications_client::NotificationsClient,
        raft_admin_client::RaftAdminClient, repository_client::RepositoryClient,
        restore_client::RestoreClient, scheduling_client::SchedulingClient,
        stats_client::StatsClient, swarm_images_client::SwarmImagesClient,
        users_client::UsersClient, workloads_client::WorkloadsClient,
    },
    swarmkit::{control_client::ControlClient, watch_client::WatchClient},
    version,
};
use tokio::net::UnixStream;
use tonic::{
    Request,
    transport::{self, Endpoint},
};

use crate::errors::Failure;

/// The largest reply taken: a listing of a big cluster is far over gRPC's default of 4 MiB.
pub const REPLY_BYTES_MAX: usize = 256 << 20;

/// Timeout for connecting to the daemon's socket. The daemon is on this machine, so only a frozen
/// one takes this long.
const OPEN_MAX: Duration = Duration::from_secs(5);
/// A daemon from which nothing came for so long is asked whether it still answers, while a call is
/// under way: what streams has no deadline.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// Timeout for the answer to a keepalive ping.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(20);

async fn dial(socket: &Path, limit: Duration) -> io::Result<UnixStream> {
    tokio::time::timeout(limit, UnixStream::connect(socket)).await.unwrap_or_else(|_| {
        Err(io::Error::new(
            io::ErrorKind::TimedOut,
            "the daemon does not respond; check its log, or restart it",
        ))
    })
}

/// Returns the endpoint settings that every connection uses.
pub fn endpoint() -> Endpoint {
    // The name is only used in `:authority`, which no peer checks.
    Endpoint::from_static("http://skep")
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
}

/// An open connection to a daemon.
#[derive(Clone)]
pub struct Connection {
    channel: Channel,
    timeout: Duration,
}

impl Connection {
    /// Every call gets `timeout` as its deadline, unless the call says otherwise.
    pub fn new(channel: transport::Channel, timeout: Duration) -> Connection {
        Connection { channel: channel.into(), timeout }
    }

    /// Returns a copy of this connection whose calls are made on behalf of `user`.
    #[must_use]
    pub fn on_behalf_of(&self, user: &OnBehalfOf) -> Connection {
        Connection { channel: self.channel.on_behalf_of(user), timeout: self.timeout }
    }

    /// Opens `socket`. Every call then gets `timeout` as its deadline, unless the call says
    /// otherwise.
    pub async fn open(socket: &Path, timeout: Duration) -> Result<Connection, Failure> {
        Connection::open_as("skep", socket, timeout).await
    }

    /// Connects like [`open`](Self::open), but sends this `user-agent`.
    pub async fn open_as(
        user_agent: &'static str,
        socket: &Path,
        timeout: Duration,
    ) -> Result<Connection, Failure> {
        // Opened by hand: the transport would hide why it failed.
        let unreachable = |source| Failure::unreachable(socket, source);
        let mut first = Some(dial(socket, OPEN_MAX.min(timeout)).await.map_err(unreachable)?);

        let path = socket.to_owned();
        let connector = tower::service_fn(move |_| {
            let (opened, path) = (first.take(), path.clone());
            async move {
                match opened {
                    Some(stream) => Ok(TokioIo::new(stream)),
                    // The transport dials again when the connection was lost.
                    None => dial(&path, OPEN_MAX).await.map(TokioIo::new),
                }
            }
        });
        let channel = endpoint()
            .user_agent(user_agent)
            .map_err(|error| unreachable(io::Error::other(error)))?
            .connect_with_connector(connector)
            .await
            .map_err(|error| unreachable(io::Error::other(error)))?;
        Ok(Connection::new(channel, timeout))
    }

    /// Opens SwarmKit's control socket of a stock manager, which speaks TLS. Calls of Skep's own
    /// services fail there with `Unimplemented`.
    pub async fn open_stock(socket: &Path, timeout: Duration) -> Result<Connection, Failure> {
        // The channel connects when it is first used, and would hide why that failed.
        let tried = dial(socket, OPEN_MAX.min(timeout)).await;
        tried.map_err(|source| Failure::NoStockManager { socket: socket.to_owned(), source })?;
        Ok(Connection::new(skep_ca::connect::unix_tls(socket), timeout))
    }

    /// Returns the timeout of an ordinary call.
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// `message` with the usual deadline, which the daemon sees as well.
    pub fn request<T>(&self, message: T) -> Request<T> {
        self.request_within(message, self.timeout)
    }

    /// `message` with a deadline of its own.
    pub fn request_within<T>(&self, message: T, limit: Duration) -> Request<T> {
        let mut request = Request::new(message);
        request.set_timeout(limit);
        request
    }

    /// Returns the gRPC channel, for clients of other crates.
    pub fn channel(&self) -> Channel {
        self.channel.clone()
    }

    /// Returns the client for the cluster's objects.
    pub fn control(&self) -> ControlClient<Channel> {
        ControlClient::new(self.channel.clone()).max_decoding_message_size(REPLY_BYTES_MAX)
    }

    /// Reads the state of the daemon.
    pub async fn status(&self) -> Result<GetStatusResponse, Failure> {
        let status = self.daemon().get_status(self.request(GetStatusRequest {})).await;
        Ok(status.map_err(Failure::call("read the state of the daemon"))?.into_inner())
    }

    /// Fails if the daemon is too old for this program. If it does not answer, the command's own
    /// call reports that.
    pub async fn check_version(&self) -> Result<(), Failure> {
        let request = self.request_within(GetStatusRequest {}, OPEN_MAX.min(self.timeout));
        let Ok(status) = self.daemon().get_status(request).await else { return Ok(()) };
        version::check(&status.get_ref().version).map_err(|old| {
            Failure::Invalid(format!(
                "the daemon {old}; use the skep of its release, or {}",
                version::upgrade_step()
            ))
        })
    }

    /// Returns the client for the daemon's own status and lifecycle.
    pub fn daemon(&self) -> DaemonClient<Channel> {
        DaemonClient::new(self.channel.clone())
    }

    /// A client for the diagnosis of the daemon and its swarm.
    pub fn diagnosis(&self) -> DiagnosisClient<Channel> {
        DiagnosisClient::new(self.channel.clone()).max_decoding_message_size(REPLY_BYTES_MAX)
    }

    /// Users and what they may do.
    pub fn users(&self) -> UsersClient<Channel> {
        UsersClient::new(self.channel.clone()).max_decoding_message_size(REPLY_BYTES_MAX)
    }

    /// Signing in.
    pub(crate) fn authentication(&self) -> AuthenticationClient<Channel> {
        AuthenticationClient::new(self.channel.clone())
    }

    /// Returns this connection as a backend for calls to containers.
    pub fn backend(&self) -> Backend {
        Backend::new(self.channel.clone())
    }

    /// A client for the resource usage of tasks.
    pub fn stats(&self) -> StatsClient<Channel> {
        StatsClient::new(self.channel.clone()).max_decoding_message_size(REPLY_BYTES_MAX)
    }

    /// Returns the client for the images on nodes.
    pub fn images(&self) -> ImagesClient<Channel> {
        ImagesClient::new(self.channel.clone()).max_decoding_message_size(REPLY_BYTES_MAX)
    }

    /// Returns the client for the images that the managers store.
    pub fn swarm_images(&self) -> SwarmImagesClient<Channel> {
        SwarmImagesClient::new(self.channel.clone()).max_decoding_message_size(REPLY_BYTES_MAX)
    }

    /// Returns the client for image updates and reboots.
    pub fn maintenance(&self) -> MaintenanceClient<Channel> {
        MaintenanceClient::new(self.channel.clone()).max_decoding_message_size(REPLY_BYTES_MAX)
    }

    /// Returns the client for the local volumes of nodes.
    pub fn volumes(&self) -> LocalVolumesClient<Channel> {
        LocalVolumesClient::new(self.channel.clone()).max_decoding_message_size(REPLY_BYTES_MAX)
    }

    /// Returns the client for the certificates of services.
    pub fn certificates(&self) -> CertificatesClient<Channel> {
        CertificatesClient::new(self.channel.clone()).max_decoding_message_size(REPLY_BYTES_MAX)
    }

    /// Returns the client for the swarm's backup repository.
    pub fn repository(&self) -> RepositoryClient<Channel> {
        RepositoryClient::new(self.channel.clone()).max_decoding_message_size(REPLY_BYTES_MAX)
    }

    /// Returns the client for the receivers of notifications.
    pub fn notifications(&self) -> NotificationsClient<Channel> {
        NotificationsClient::new(self.channel.clone())
    }

    /// Returns the client for the audit log.
    pub fn audit(&self) -> AuditClient<Channel> {
        AuditClient::new(self.channel.clone()).max_decoding_message_size(REPLY_BYTES_MAX)
    }

    /// Backups of the swarm.
    pub fn backups(&self) -> BackupsClient<Channel> {
        BackupsClient::new(self.channel.clone())
    }

    /// Returns the client that restores a backup on a daemon that is in no swarm.
    pub fn restore(&self) -> RestoreClient<Channel> {
        RestoreClient::new(self.channel.clone())
    }

    /// Returns the client for the raft group, as this daemon sees it.
    pub fn raft(&self) -> RaftAdminClient<Channel> {
        RaftAdminClient::new(self.channel.clone())
    }

    /// Returns the client that streams committed changes.
    pub fn watch(&self) -> WatchClient<Channel> {
        WatchClient::new(self.channel.clone()).max_decoding_message_size(REPLY_BYTES_MAX)
    }

    /// Returns the client that explains why tasks are pending, and predicts where tasks would go.
    pub fn scheduling(&self) -> SchedulingClient<Channel> {
        SchedulingClient::new(self.channel.clone()).max_decoding_message_size(REPLY_BYTES_MAX)
    }

    /// Deployments of stacks.
    pub fn deployments(&self) -> DeploymentsClient<Channel> {
        DeploymentsClient::new(self.channel.clone()).max_decoding_message_size(REPLY_BYTES_MAX)
    }

    /// Tasks that move to other nodes.
    pub fn moves(&self) -> MovesClient<Channel> {
        MovesClient::new(self.channel.clone()).max_decoding_message_size(REPLY_BYTES_MAX)
    }

    /// Sticky slots, canaries, revisions and scheduled jobs.
    pub fn workloads(&self) -> WorkloadsClient<Channel> {
        WorkloadsClient::new(self.channel.clone()).max_decoding_message_size(REPLY_BYTES_MAX)
    }

    /// Returns the client that reports the usage of networks, and checks their allocations for
    /// conflicts.
    pub fn networks(&self) -> NetworksClient<Channel> {
        NetworksClient::new(self.channel.clone()).max_decoding_message_size(REPLY_BYTES_MAX)
    }
}
