//! Starts an orderer and runs it until it is stopped or fails. Everything that can fail early is
//! checked before anything is changed.

use std::{
    fs::DirBuilder,
    os::unix::fs::DirBuilderExt as _,
    path::PathBuf,
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt as _, TryFutureExt as _};
use skep_raft::{Config, StopReason, Timing};
use skep_raft_peers::{
    Bootstrap, CallError, EnterError, Group, NotAdmitted, Owner, Security, Setup,
};
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{service::Routes, transport::Server};

use super::{
    clients::{Clients, Services},
    clock,
    connections::{Connections, MESSAGE_BYTES_MAX},
    context::{NodeContext, Waiter},
    ledger_task::{self, LedgerTaskError},
    members::Members,
    metrics, reconcile,
    submit::Submissions,
};
use crate::{
    core::{
        consenters::{Configuration, Consenter},
        limits::Limits,
        orderer::Orderer,
    },
    ledger::{FileStorage, Ledger, LedgerError},
    machine::{Machine, Shared},
    wire::{orderer_server::OrdererServer, peer_server::PeerServer},
};

/// Raft's own limit of entries between snapshots. The limit in bytes applies first.
const SNAPSHOT_ENTRIES: u64 = 1_000_000;
/// After a snapshot, this fraction of its entries stays in the log, for orderers that are slightly
/// behind.
const KEPT_ONE_IN: u64 = 8;
/// A dead client connection is detected after about twice this time.
const CLIENTS_PING_INTERVAL: Duration = Duration::from_secs(10);
/// HTTP/2 flow-control window, per stream and per connection.
const WINDOW_BYTES: u32 = 4 * 1024 * 1024;

/// The first configuration of a new chain.
#[derive(Clone, Debug)]
pub struct NewChain {
    /// The orderers that the chain starts with.
    pub consenters: Vec<Consenter>,
    /// The limits of blocks.
    pub limits: Limits,
}

/// The settings of an orderer.
#[derive(Clone, Debug)]
pub struct Settings {
    /// This orderer's ID.
    pub id: String,
    /// Address for other orderers.
    pub addr: String,
    /// Listen address for other orderers.
    pub listen: String,
    /// Listen address for clients.
    pub clients: String,
    /// Listen address for metrics.
    pub metrics: Option<String>,
    /// Folder for its files.
    pub dir: PathBuf,
    /// Create the chain together with these orderers …
    pub new_chain: Option<NewChain>,
    /// … or join it through these.
    pub join: Vec<String>,
    /// Protection of connections between orderers.
    pub security: Security,
    /// Take a snapshot when the entries since the last one have this many bytes.
    pub snapshot_bytes: u64,
}

/// Why an orderer stopped.
#[derive(Debug, thiserror::Error)]
pub enum Stopped {
    /// The orderer was removed from the chain.
    #[error(
        "orderer {id} was removed from the chain; its ledger in {dir} is kept. With an empty folder it can be added again"
    )]
    Removed {
        /// The ID of the removed orderer.
        id: String,
        /// The folder that still holds its ledger.
        dir: String,
    },
    /// The orderer cannot listen on an address.
    #[error("cannot listen for {what} on {addr}")]
    Listen {
        /// The kind of callers that the address is for.
        what: &'static str,
        /// The address.
        addr: String,
        /// The cause.
        source: std::io::Error,
    },
    /// The ledger cannot be used.
    #[error("{path}: {source}")]
    Ledger {
        /// The path of the ledger file.
        path: String,
        /// The cause.
        source: LedgerError,
    },
    /// The orderer could not enter its raft group.
    #[error(transparent)]
    Enter(#[from] EnterError),
    /// The ledger failed.
    #[error("the orderer failed")]
    LedgerTask(#[from] LedgerTaskError),
    /// The raft node stopped.
    #[error("the orderer failed: {0}")]
    Raft(StopReason),
}

async fn listen(what: &'static str, addr: &str) -> Result<TcpListener, Stopped> {
    let failed = |source| Stopped::Listen { what, addr: addr.to_owned(), source };
    TcpListener::bind(addr).await.map_err(failed)
}

/// Admits the orderers in the chain's configuration as members.
struct Admission(Arc<Shared<Waiter, NodeContext>>);

#[async_trait]
impl Owner for Admission {
    async fn admits(&self, name: &str, addr: &str) -> Result<(), NotAdmitted> {
        let admits = |orderer: &Orderer<Waiter>| {
            orderer.state().configuration().is_some_and(|c| c.admits(name, addr))
        };
        if self.0.read(admits) {
            Ok(())
        } else {
            Err(NotAdmitted(format!(
                "orderer {name} at {addr} is not in the chain's configuration; run: orderer member add {name} {addr}"
            )))
        }
    }

    async fn call(&self, _: Bytes) -> Result<Bytes, CallError> {
        Err(CallError::NotDone("not supported by orderers".to_owned()))
    }
}

/// Runs an orderer until `stop` resolves or it fails. Calls `ready` with the addresses for clients
/// and metrics when it accepts requests.
///
/// # Errors
/// Why it could not start or continue.
pub async fn run(
    settings: Settings,
    stop: impl Future<Output = ()>,
    ready: impl FnOnce(std::net::SocketAddr, Option<std::net::SocketAddr>),
) -> Result<(), Stopped> {
    let members = listen("orderers", &settings.listen).await?;
    let clients = listen("clients", &settings.clients).await?;
    let metrics = match &settings.metrics {
        Some(addr) => Some(listen("Prometheus", addr).await?),
        None => None,
    };
    let ledger = open_ledger(&settings).await?;
    let reader = ledger.reader();

    let genesis = settings.new_chain.as_ref().map(|new_chain| Configuration {
        chain_id: format!("{:016x}", rand::random::<u64>()),
        limits: new_chain.limits,
        consenters: new_chain.consenters.iter().map(|c| (c.id.clone(), c.clone())).collect(),
    });
    let orderer = Orderer::new(rand::random(), ledger.tip(), genesis);
    let shared = Shared::new(orderer, NodeContext::new(reader.height()));
    let connections = Arc::new(Connections::default());
    let submissions = Submissions { shared: shared.clone(), connections: connections.clone() };
    let services = Arc::new(Services { id: settings.id.clone(), submissions, reader });
    let leader_changes = Arc::new(AtomicU64::new(0));

    let mut tasks = tokio::task::JoinSet::new();
    let metrics_addr = metrics.as_ref().and_then(|listener| listener.local_addr().ok());
    if let Some(listener) = metrics {
        tasks.spawn(metrics::serve(listener, services.clone(), leader_changes.clone()));
    }
    let clients_addr = clients.local_addr();
    let clients_addr = clients_addr.map_err(|source| Stopped::Listen {
        what: "clients",
        addr: settings.clients.clone(),
        source,
    })?;
    tasks.spawn(serve_clients(clients, services.clone()));
    ready(clients_addr, metrics_addr);

    tokio::pin!(stop);
    let entering = enter(&settings, members, &shared, &services);
    let group = tokio::select! {
        entered = entering => entered.map_err(|error| match error {
            EnterError::Removed => removed(&settings),
            error => error.into(),
        })?,
        () = &mut stop => return Ok(()),
    };
    for ticket in shared.context.connect(group.node().clone()) {
        shared.update(|orderer| orderer.refused(ticket));
    }
    connections.entered(group.clone());
    tracing::info!("orderer {} is in group {:016x}", settings.id, group.cluster());
    tasks.spawn(clock::run(shared.clone()));
    let reconciling = reconcile::run(shared.clone(), connections.clone(), leader_changes);
    tasks.spawn(
        reconciling
            .unwrap_or_else(|status| tracing::error!("cannot change raft's membership: {status}")),
    );
    let ledger_task = tokio::spawn(ledger_task::run(shared, connections, ledger));

    let outcome = tokio::select! {
        reason = group.stopped() => match reason {
            StopReason::Asked => Ok(()),
            StopReason::Removed => Err(removed(&settings)),
            reason => Err(Stopped::Raft(reason)),
        },
        ended = ledger_task => {
            let error = ended.unwrap_or_else(|error| LedgerTaskError::Thread(error.to_string()));
            group.stop(false).await;
            Err(error.into())
        }
        () = &mut stop => {
            group.stop(true).await;
            // Time for clients to receive their last answers.
            tokio::time::sleep(Duration::from_millis(50)).await;
            Ok(())
        }
    };
    tasks.shutdown().await;
    outcome
}

fn removed(settings: &Settings) -> Stopped {
    Stopped::Removed { id: settings.id.clone(), dir: settings.dir.display().to_string() }
}

async fn open_ledger(settings: &Settings) -> Result<Ledger, Stopped> {
    let path = settings.dir.join("ledger");
    let name = path.display().to_string();
    let dir = settings.dir.clone();
    let opening = tokio::task::spawn_blocking(move || {
        let made = DirBuilder::new().recursive(true).mode(0o700).create(&dir);
        let opened = made.and_then(|()| FileStorage::open(&path));
        let file = opened.map_err(|source| LedgerError::Io { action: "opened", source })?;
        Ledger::open(Arc::new(file))
    });
    let opened = opening.await.map_err(|error| LedgerTaskError::Thread(error.to_string()))?;
    opened.map_err(|source| Stopped::Ledger { path: name, source })
}

async fn enter(
    settings: &Settings,
    listener: TcpListener,
    shared: &Arc<Shared<Waiter, NodeContext>>,
    services: &Arc<Services>,
) -> Result<Group, EnterError> {
    let bootstrap = match &settings.new_chain {
        Some(new_chain) => {
            let listed = new_chain.consenters.iter().map(|c| (c.id.clone(), c.addr.clone()));
            Bootstrap::Peers(listed.collect())
        }
        None => Bootstrap::Join(settings.join.clone()),
    };
    let setup = Setup {
        name: settings.id.clone(),
        addr: settings.addr.clone(),
        folder: settings.dir.clone(),
        bootstrap,
        security: settings.security.clone(),
    };

    let config = Config {
        snapshot_entries: SNAPSHOT_ENTRIES,
        snapshot_bytes: settings.snapshot_bytes,
        keep_bytes: settings.snapshot_bytes / KEPT_ONE_IN,
        log_bytes_max: settings.snapshot_bytes.saturating_mul(4),
        ..Config::new(Timing::fast(), rand::random())
    };

    let service = PeerServer::new(Members { services: services.clone() })
        .max_decoding_message_size(MESSAGE_BYTES_MAX);
    let machine = Machine(shared.clone());
    let owner = Arc::new(Admission(shared.clone()));
    Group::enter_with(setup, config, listener, machine, owner, Routes::new(service)).await
}

async fn serve_clients(listener: TcpListener, services: Arc<Services>) {
    let service =
        OrdererServer::new(Clients { services }).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let incoming = TcpListenerStream::new(listener).map(|accepted| {
        // `TCP_NODELAY` only improves latency.
        accepted.inspect(|tcp| drop(tcp.set_nodelay(true)))
    });
    let served = Server::builder()
        .http2_keepalive_interval(Some(CLIENTS_PING_INTERVAL))
        .http2_keepalive_timeout(Some(CLIENTS_PING_INTERVAL))
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .add_service(service)
        .serve_with_incoming(incoming)
        .await;
    if let Err(error) = served {
        tracing::error!("the server for clients failed: {error}");
    }
}
