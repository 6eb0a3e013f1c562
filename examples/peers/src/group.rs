//! A member of a group: the raft node, its listener and its connections.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::StreamExt as _;
use skep_raft::{Config, NodeHandle, Start, StateMachine, StopReason};
use tokio::{net::TcpListener, sync::Mutex, task::JoinHandle};
use tokio_util::sync::CancellationToken;
use tonic::{
    Status,
    service::Routes,
    transport::{Channel, Server},
};

use crate::{
    CallError, EnterError, Owner, Security, Setup, ask,
    enter::{self, first_start},
    folder::{Folder, name_of},
    security::Stream,
    service::{self, Service, leader_addr},
    transport::{Joined, PeersTransport, Shared},
    wire::{MESSAGE_BYTES_MAX, peers_server::PeersServer},
};

/// Maximum concurrent handshakes.
const HANDSHAKES_MAX: usize = 64;
/// A dead connection from a caller is detected after about twice this time.
const CALLERS_PING_INTERVAL: Duration = Duration::from_secs(5);
/// HTTP/2 flow-control window, per stream and per connection.
const WINDOW_BYTES: u32 = 4 * 1024 * 1024;
/// Maximum concurrent calls on a connection: the requests that a member's clients have in flight.
const STREAMS_MAX: u32 = 4096;
/// Interval at which a member reports its new address until the leader has accepted it.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// Why a membership change failed, or may have failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GroupError {
    /// There is no member with this name.
    #[error("{0}")]
    Unknown(String),
    /// A membership rule forbids it.
    #[error("{0}")]
    Refused(String),
    /// The change may still take effect. Repeating it is safe.
    #[error("{0}")]
    Unavailable(String),
}

/// A member. All clones share it; [`stop`](Group::stop) stops it.
#[derive(Clone)]
pub struct Group {
    shared: Arc<Shared>,
    folder: Arc<Mutex<Folder>>,
    stop: CancellationToken,
    cluster: u64,
    node: NodeHandle,
}

impl Group {
    /// Enters the group: returns to the one in the folder, or creates or joins one. Waits for the
    /// other nodes as long as necessary. If the future is dropped, it can be called again.
    ///
    /// `listener` must be reachable at [`Setup::addr`].
    pub async fn enter<S: StateMachine>(
        setup: Setup,
        config: Config,
        listener: TcpListener,
        machine: S,
        owner: Arc<dyn Owner>,
    ) -> Result<Group, EnterError> {
        Group::enter_with(setup, config, listener, machine, owner, Routes::default()).await
    }

    /// Like [`enter`](Self::enter), with additional gRPC services for other members on the same
    /// address. They are available before this node is a member.
    pub async fn enter_with<S: StateMachine>(
        setup: Setup,
        config: Config,
        listener: TcpListener,
        machine: S,
        owner: Arc<dyn Owner>,
        routes: Routes,
    ) -> Result<Group, EnterError> {
        setup.check()?;
        let local = listener.local_addr().map_err(EnterError::Listen)?;
        setup.security.check_addr(local).map_err(EnterError::Listen)?;
        let (path, name) = (setup.folder.clone(), setup.name.clone());
        let opening = tokio::task::spawn_blocking(move || Folder::open(&path, &name)).await;
        let mut folder = opening.map_err(|error| EnterError::Setup(error.to_string()))??;
        let identity = folder.identity().clone();
        if identity.removed {
            return Err(EnterError::Removed);
        }
        let again = folder.has_log();
        let shared = Shared::new(
            setup.security.clone(),
            setup.name.clone(),
            identity.incarnation,
            setup.addr.clone(),
            setup.bootstrap.listed(),
            !again && !identity.entered,
        );
        let stop = CancellationToken::new();
        // Until the node is a member, an error or a dropped future also stops the listener.
        let guard = stop.clone().drop_guard();
        let service = Service::new(shared.clone(), owner, stop.clone());
        serve(listener, setup.security.clone(), service, routes, stop.clone());

        let start = if again {
            Start::Restart
        } else if identity.entered {
            return Err(EnterError::LogLost);
        } else {
            first_start(&setup, &shared, &mut folder).await?
        };
        if again {
            enter::check_others(&setup, &shared, identity.cluster).await?;
        }
        let transport = Arc::new(PeersTransport(shared.clone()));
        let node = skep_raft::start(config, start, folder.log(), machine, transport).await?;
        if !folder.identity().entered {
            folder.change(|identity| identity.entered = true)?;
        }
        let cluster = folder.identity().cluster.unwrap_or_default();
        // This is the only call.
        let _ = shared.membership.set(Joined { cluster, node: node.clone() });
        guard.disarm();
        let group = Group { shared, folder: Arc::new(Mutex::new(folder)), stop, cluster, node };
        tokio::spawn(group.clone().announce(setup));
        Ok(group)
    }

    /// The raft node.
    pub fn node(&self) -> &NodeHandle {
        &self.node
    }

    /// The group's random id.
    pub fn cluster(&self) -> u64 {
        self.cluster
    }

    /// The name in a member's node id.
    pub fn name_of(node_id: &str) -> &str {
        name_of(node_id)
    }

    /// A lazy connection to a node, for the program's own services.
    pub fn dial(&self, addr: &str) -> Result<Channel, Status> {
        ask::dial(&self.shared.security, addr)
    }

    /// Runs [`Owner::call`] on the leader, which may be this member. The request is forwarded at
    /// most once; a node that is not the leader returns an error.
    pub async fn call_leader(&self, body: Bytes) -> Result<Bytes, CallError> {
        let leader = leader_addr(&self.node, false);
        let leader = leader.map_err(|status| CallError::NotDone(status.message().to_owned()))?;
        self.shared.leaders.call(&self.shared.security, &leader, body).await
    }

    /// Permanently removes a member by its name; its folder cannot be used again. Works on any
    /// member. Removing the leader includes a leadership transfer. If the future is dropped, the
    /// member may still be removed.
    pub async fn remove(&self, name: &str) -> Result<(), GroupError> {
        let Some(joined) = self.shared.membership.get() else { return Ok(()) };
        let outcome = service::remove(&self.shared, joined, name, false).await;
        outcome.map_err(|status| {
            let text = status.message().to_owned();
            match status.code() {
                tonic::Code::NotFound => GroupError::Unknown(text),
                tonic::Code::FailedPrecondition => GroupError::Refused(text),
                _ => GroupError::Unavailable(text),
            }
        })
    }

    /// Stops this member. With `hand_over`, a leader first commits pending entries and transfers
    /// leadership.
    pub async fn stop(&self, hand_over: bool) -> StopReason {
        self.node.stop(hand_over).await;
        self.stopped().await
    }

    /// Resolves when the raft node and all connections have stopped. If the member was removed,
    /// this is saved in the folder.
    pub async fn stopped(&self) -> StopReason {
        let reason = self.node.stopped().await;
        self.stop.cancel();
        self.shared.stop();
        if matches!(reason, StopReason::Removed) {
            let remembered = self.folder.lock().await.change(|identity| identity.removed = true);
            if let Err(error) = remembered {
                tracing::warn!("cannot save that this member was removed: {error}");
            }
        }
        reason
    }

    /// Reports this member's address to the leader until the membership has it: it may have changed
    /// while the member was down.
    async fn announce(self, setup: Setup) {
        let mut said = enter::WaitLog::default();
        loop {
            let status = self.node.status();
            let moved =
                status.members.get(status.own).is_some_and(|member| member.addr != setup.addr);
            if !moved && status.leader.is_some() {
                return;
            }
            if moved && let Err(status) = self.say_where(&setup).await {
                said.say(&format!(
                    "cannot report the new address to the group: {}",
                    status.message()
                ));
            }
            tokio::select! {
                () = tokio::time::sleep(REPORT_INTERVAL) => {}
                () = self.stop.cancelled() => return,
            }
        }
    }

    async fn say_where(&self, setup: &Setup) -> Result<(), Status> {
        let request = enter::request(setup, self.folder.lock().await.identity());
        let to = if self.node.status().leads() {
            setup.addr.clone()
        } else {
            leader_addr(&self.node, false)?
        };
        ask::join(&self.shared.security, &to, request).await.map(drop)
    }
}

/// Accepts connections and calls until stopped.
fn serve(
    listener: TcpListener,
    security: Security,
    service: Service,
    routes: Routes,
    stop: CancellationToken,
) -> JoinHandle<()> {
    let incoming = futures::stream::unfold(listener, |listener| async {
        let accepted = listener.accept().await;
        Some((accepted, listener))
    });
    let secured = incoming.map(move |accepted| {
        let security = security.clone();
        async move {
            let (tcp, from) = accepted?;
            let stream = security.accept(tcp).await;
            stream.inspect_err(|error| tracing::debug!("connection from {from} refused: {error}"))
        }
    });
    // A slow handshake does not block others.
    let incoming = secured.buffer_unordered(HANDSHAKES_MAX).filter_map(
        |stream: std::io::Result<Stream>| async { stream.ok().map(Ok::<_, std::io::Error>) },
    );
    let service = PeersServer::new(service).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let server = Server::builder()
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .max_concurrent_streams(STREAMS_MAX)
        .http2_keepalive_interval(Some(CALLERS_PING_INTERVAL))
        .http2_keepalive_timeout(Some(CALLERS_PING_INTERVAL))
        .add_routes(routes.add_service(service));
    tokio::spawn(async move {
        let serving = server.serve_with_incoming(incoming);
        tokio::select! {
            ended = serving => {
                if let Err(error) = ended {
                    tracing::error!("the server for members failed: {error}");
                }
            }
            () = stop.cancelled() => {}
        }
    })
}
