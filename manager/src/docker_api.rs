//! Serves Docker's Engine API: on a unix socket beside the control socket, or at the addresses of
//! `--docker-api`.

mod access;
mod find_engine;

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Context as _, bail};
use futures::{FutureExt as _, future::BoxFuture};
use skep_api::{certificate_subject, gateway::NO_LEADER, listener::SocketFile};
use skep_client::entrance::Entrance;
use skep_engine::{
    local_engine::EngineConfig,
    socket_mounts::{self, Sockets},
};
use skep_engine_api::{
    backend::Replica,
    server::{Server, serve, serve_per_connection, tls, tls::TlsListener},
};
use skep_node::{
    access::{engine_guard::EngineGuard, port},
    daemon::{Daemon, State},
    request_path::RequestPath,
};
use skep_objects::service::api_role::discovery_socket;
use skep_proto::{
    pairing::{SOCKET_LABEL, label},
    skep::ContainerAccess,
    swarmkit::{Node, control_server::Control},
};
use tokio::{
    net::{TcpListener, TcpStream, UnixListener},
    task::JoinSet,
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tracing::{info, warn};

use self::{
    access::{Access, EngineAccess},
    find_engine::find_engine,
};
use crate::{
    options::{DockerAddress, DockerOptions, EngineOption},
    systemd::ActivatedSockets,
};

/// Name of the default socket.
const SOCKET_NAME: &str = "docker.sock";
/// The folder that records open execs, beside the control socket.
const EXEC_FOLDER: &str = "skep-execs";
/// The file that maps group names to numbers.
const GROUPS: &str = "/etc/group";

/// Bound addresses that are not served yet.
#[derive(Default)]
pub struct Listeners {
    sockets: Vec<(UnixListener, SocketFile)>,
    /// The socket for the role `discovery`, which is beside the first of `sockets`.
    discovery: Option<(UnixListener, SocketFile)>,
    ports: Vec<(TcpListener, Option<TlsAcceptor>)>,
    engine: Option<PathBuf>,
    is_engine_worker: bool,
    is_engine_auto: bool,
    container_access: ContainerAccess,
    engine_access: Option<EngineAccess>,
}

impl Listeners {
    /// The engine that the daemon pairs with.
    pub fn engine(&self) -> Option<EngineConfig> {
        Some(EngineConfig {
            socket: self.engine.clone()?,
            follows: self.is_engine_worker,
            is_auto: self.is_engine_auto,
            access: self.container_access,
            api_socket: self.sockets.first().map(|(_, file)| file.path().to_owned()),
        })
    }
}

/// The default socket, beside the control socket.
pub fn default_socket(control: &Path) -> PathBuf {
    control.with_file_name(SOCKET_NAME)
}

/// Binds the addresses in the options.
pub async fn bind(options: &DockerOptions, control: &Path) -> anyhow::Result<Listeners> {
    bind_activated(options, control, &ActivatedSockets::default()).await
}

/// Like [`bind`], but uses the sockets that systemd has bound already.
pub async fn bind_activated(
    options: &DockerOptions,
    control: &Path,
    activated: &ActivatedSockets,
) -> anyhow::Result<Listeners> {
    let group = options.docker_api_group.as_deref().map(group_id).transpose()?;
    let mut listeners =
        bind_addresses(options, control, |path| match activated.listener(path)? {
            Some(listener) => Ok((listener, SocketFile::inherited(path))),
            None => Ok(SocketFile::bind(path, None)?),
        })
        .await?;

    listeners.discovery = listeners.sockets.first().and_then(|(_, first)| {
        let bound =
            SocketFile::bind(&discovery_socket(first.path()), None).map_err(anyhow::Error::from);
        bound
            .inspect_err(
                |error| warn!(error = %format!("{error:#}"), "no socket for the role discovery"),
            )
            .ok()
    });

    let served: Vec<PathBuf> = listeners
        .sockets
        .iter()
        .chain(&listeners.discovery)
        .map(|(_, file)| file.path().to_owned())
        .collect();
    activated.reject_others(&served)?;

    let own: Vec<&Path> = served.iter().map(PathBuf::as_path).chain(activated.paths()).collect();
    listeners.engine = find_engine(&options.engine, &own)?;
    listeners.is_engine_auto = options.engine == EngineOption::Auto;

    if let (Some(engine), None) = (&listeners.engine, group) {
        listeners.engine_access = Some(EngineAccess::new(engine.clone(), served));
        return Ok(listeners);
    }
    for socket in &served {
        // The socket still works for its owner.
        if let Err(error) = Access::for_group(group).apply(socket) {
            warn!(socket = %socket.display(), %error, "cannot set the socket's group and mode; run skepd as root");
        }
    }
    Ok(listeners)
}

async fn bind_addresses(
    options: &DockerOptions,
    control: &Path,
    bind_socket: impl Fn(&Path) -> anyhow::Result<(UnixListener, SocketFile)>,
) -> anyhow::Result<Listeners> {
    let mut listeners = Listeners {
        is_engine_worker: options.engine_worker,
        container_access: options.container_access,
        ..Default::default()
    };

    if options.docker_api.is_empty() {
        match bind_socket(&default_socket(control)) {
            Ok(socket) => listeners.sockets.push(socket),
            // The socket was not requested, so the daemon starts without it.
            Err(error) => warn!(error = %format!("{error:#}"), "no socket for Docker's clients"),
        }
    }

    for address in &options.docker_api {
        match address {
            DockerAddress::None => {}
            DockerAddress::Unix(path) => listeners.sockets.push(bind_socket(path)?),
            DockerAddress::Tcp(addr) => {
                let tls = acceptor(options)?;
                if tls.is_none() && !addr.ip().is_loopback() {
                    bail!(
                        "--docker-api tcp://{addr}: anyone who can reach it controls the swarm; give --docker-api-tls-cert, \
                         --docker-api-tls-key and --docker-api-tls-ca, or a loopback address"
                    );
                }
                let listener = TcpListener::bind(addr).await;
                let listener = listener.with_context(|| format!("--docker-api tcp://{addr}"))?;
                listeners.ports.push((listener, tls));
            }
        }
    }
    Ok(listeners)
}

/// Serves the Engine API on the listeners until `shutdown`.
pub async fn run(listeners: Listeners, path: impl Into<RequestPath>, shutdown: CancellationToken) {
    run_boxed(listeners, path.into(), shutdown).await;
}

/// Implements `run`. It is boxed and not generic, so that callers in other crates do not compile
/// the server again.
fn run_boxed(
    listeners: Listeners,
    path: RequestPath,
    shutdown: CancellationToken,
) -> BoxFuture<'static, ()> {
    Box::pin(serve_all(listeners, path, shutdown))
}

async fn serve_all(listeners: Listeners, path: RequestPath, shutdown: CancellationToken) {
    let daemon = path.daemon().clone();
    let mut tasks = JoinSet::new();

    if let Some(engine) = listeners.engine.clone().filter(|_| !listeners.sockets.is_empty()) {
        let skep = listeners.sockets.iter().map(|(_, file)| file.path().to_owned()).collect();
        let discovery = listeners.discovery.as_ref().map(|(_, file)| file.path().to_owned());
        tasks.spawn(socket_mounts::run(
            Sockets { engine, skep, discovery },
            daemon.clone(),
            shutdown.clone(),
        ));
    }

    let backend = path.backend(Entrance::DockerSocket).with_replica({
        let daemon = daemon.clone();
        move || replica(&daemon)
    });
    let guard = |entrance| EngineGuard::local(path.daemon().clone(), entrance);
    let backend = backend.with_leading(move || match daemon.state() {
        State::Active(node) => {
            node.manager()?.leading_control().map(|control| control as Arc<dyn Control>)
        }
        _ => None,
    });

    let mut server = Server::new(backend, listeners.engine.as_deref())
        .with_exec_folder(&path.daemon().config().control.with_file_name(EXEC_FOLDER));
    // Offer the socket to containers only if it has the group of the engine's socket. With another
    // group, a container could lose its access.
    if listeners.engine_access.is_some() {
        let daemon = path.daemon().clone();
        server = server.with_container_socket(move || container_socket(&daemon));
    }

    let guarded =
        |entrance: Entrance| server.with_entrance(entrance.clone()).with_guard(guard(entrance));
    let for_users = port::attach(port::Servers { path: path.clone(), engine_api: server.clone() });
    tasks.spawn(shutdown.clone().run_until_cancelled_owned(for_users).map(drop));

    let mut files = Vec::new();
    if let Some((listener, file)) = listeners.discovery {
        tasks.spawn(serve(guarded(Entrance::DiscoverySocket), listener, shutdown.clone()));
        files.push(file);
    }
    for (listener, file) in listeners.sockets {
        info!(socket = %file.path().display(), "serving Docker's Engine API");
        tasks.spawn(serve(
            server.clone().with_guard(guard(Entrance::DockerSocket)),
            listener,
            shutdown.clone(),
        ));
        files.push(file);
    }
    if let Some(access) = listeners.engine_access {
        tokio::spawn(shutdown.clone().run_until_cancelled_owned(access.follow()));
    }

    for (listener, tls) in listeners.ports {
        if let Ok(addr) = listener.local_addr() {
            info!(%addr, tls = tls.is_some(), "serving Docker's Engine API");
        }
        match tls {
            None => tasks.spawn(serve(guarded(Entrance::DockerTcp), listener, shutdown.clone())),
            Some(tls) => {
                let (server, listener) = (server.clone(), TlsListener::new(listener, tls));
                let daemon = path.daemon().clone();
                let server = move |stream: &_| {
                    let entrance = tls_entrance(stream);
                    server
                        .with_entrance(entrance.clone())
                        .with_guard(EngineGuard::local(daemon.clone(), entrance))
                };
                tasks.spawn(serve_per_connection(server, listener, shutdown.clone()))
            }
        };
    }

    while tasks.join_next().await.is_some() {}
}

/// Returns the entrance of a TLS connection. Its subject is empty if the certificate, which TLS
/// accepted, cannot be parsed.
fn tls_entrance(stream: &TlsStream<TcpStream>) -> Entrance {
    let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let subject = certificate.and_then(certificate_subject).unwrap_or_default();
    Entrance::DockerTls { subject: subject.into() }
}

/// Returns the path of the daemon's socket as its engine sees it, while the daemon is a manager.
fn container_socket(daemon: &Daemon) -> Option<String> {
    let State::Active(node) = daemon.state() else { return None };
    let view = node.manager()?.view();
    label(view.get_text::<Node>(&node.paired_engine()?)?, SOCKET_LABEL).map(str::to_owned)
}

/// Returns the store of the daemon's manager, if one is running.
fn replica(daemon: &Daemon) -> Option<Replica> {
    let State::Active(node) = daemon.state() else { return None };
    let manager = node.manager()?;
    let leader = if manager.has_leader() { Ok(()) } else { Err(Status::unavailable(NO_LEADER)) };
    Some(Replica { control: manager.stale_control(), objects: manager.objects(), leader })
}

/// Builds the TLS configuration, if the options have a certificate. Clients must present one too.
fn acceptor(options: &DockerOptions) -> anyhow::Result<Option<TlsAcceptor>> {
    let (Some(cert), Some(key), Some(ca)) =
        (&options.docker_api_tls_cert, &options.docker_api_tls_key, &options.docker_api_tls_ca)
    else {
        return Ok(None);
    };
    Ok(Some(tls::acceptor(cert, key, Some(ca))?))
}

/// Resolves a group's name or number to its ID.
fn group_id(group: &str) -> anyhow::Result<u32> {
    if let Ok(number) = group.parse() {
        return Ok(number);
    }
    let groups = fs::read_to_string(GROUPS).with_context(|| format!("cannot read {GROUPS}"))?;
    let number = groups.lines().find_map(|line| {
        let mut fields = line.split(':');
        (fields.next() == Some(group)).then(|| fields.nth(1)?.parse().ok()).flatten()
    });
    number.with_context(|| format!("--docker-api-group: there is no group {group:?} in {GROUPS}"))
}
