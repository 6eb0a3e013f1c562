//! A server on a unix socket that answers the calls of the control socket from a [`World`].

use std::{
    convert::Infallible,
    future::ready,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    thread,
};

use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture, stream};
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::{body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use prost::Message;
use skep_proto::codec::SmallBufferCodec;
use tempfile::TempDir;
use tokio::{net::UnixListener, sync::oneshot};
use tonic::{Status, body::Body, server::Grpc};

use super::{
    transcript,
    world::{self, World},
};

type Shared = Arc<Mutex<World>>;

/// A fake daemon. It stops when it is dropped.
pub struct FakeDaemon {
    world: Shared,
    dir: TempDir,
    _stop: oneshot::Sender<()>,
}

impl FakeDaemon {
    /// Serves `world` on a socket in a temporary folder.
    pub fn start(world: World) -> FakeDaemon {
        let dir = tempfile::tempdir().unwrap();
        let world = Arc::new(Mutex::new(world));
        let (stop, stopped) = oneshot::channel();
        let (ready, is_ready) = std::sync::mpsc::channel();
        let socket = socket(dir.path());
        let served = Arc::clone(&world);
        thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.unwrap().block_on(async move {
                let listener = UnixListener::bind(socket).unwrap();
                ready.send(()).unwrap();
                tokio::select! {
                    () = serve(listener, served) => {}
                    _ = stopped => {}
                }
            });
        });
        is_ready.recv().unwrap();
        FakeDaemon { world, dir, _stop: stop }
    }

    /// Access to its state.
    pub fn world(&self) -> std::sync::MutexGuard<'_, World> {
        self.world.lock().unwrap()
    }

    /// Its socket.
    pub fn socket(&self) -> PathBuf {
        socket(self.dir.path())
    }

    /// Creates a file beside the socket, and returns its path.
    pub fn file(&self, name: &str, content: &str) -> String {
        let path = self.dir.path().join(name);
        std::fs::write(&path, content).unwrap();
        path.to_str().unwrap().to_owned()
    }

    /// Runs a command, and returns what a terminal would show.
    pub fn skep(&self, arguments: &[&str]) -> String {
        self.skep_with_input(arguments, "")
    }

    /// Runs a command with `input` on standard input.
    pub fn skep_with_input(&self, arguments: &[&str], input: impl AsRef<[u8]>) -> String {
        transcript(&self.socket(), arguments, input)
    }
}

fn socket(dir: &Path) -> PathBuf {
    dir.join("control.sock")
}

async fn serve(listener: UnixListener, world: Shared) {
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        let world = Arc::clone(&world);
        tokio::spawn(async move {
            let service = service_fn(move |request: Request<Incoming>| {
                let reply = answer(request.map(Body::new), Arc::clone(&world));
                reply.map(Ok::<_, Infallible>)
            });
            let server = auto::Builder::new(TokioExecutor::new());
            // The client closes the connection when it is done.
            let _ = server.serve_connection(TokioIo::new(stream), service).await;
        });
    }
}

fn answer(request: Request<Body>, world: Shared) -> BoxFuture<'static, Response<Body>> {
    let path = request.uri().path().to_owned();
    let method = path.rsplit('/').next().unwrap_or_default().to_owned();
    if let Some(status) = world.lock().unwrap().refusal(&method) {
        return ready(status.into_http()).boxed();
    }
    if let Some(answer) = world.lock().unwrap().next_answer(&method) {
        return ready(answer.map_or_else(Status::into_http, |reply| encoded(&reply))).boxed();
    }

    macro_rules! methods {
        ($($name:literal => $handler:path),* $(,)?) => {
            match method.as_str() {
                $($name => unary(request, world, $handler),)*
                "Watch" => watch(request, world),
                "SubscribeLogs" => logs(request, world),
                "CreateBackup" => backup(request, world),
                _ => ready(Status::unimplemented(path).into_http()).boxed(),
            }
        };
    }
    methods! {
        "GetStatus" => world::get_status,
        "GetIdentity" => world::get_identity,
        "Diagnose" => world::diagnose,
        "Init" => world::init,
        "Join" => world::join,
        "Leave" => world::leave,
        "Unlock" => world::unlock,
        "GetKeys" => world::get_keys,
        "GetRaftStatus" => world::get_raft_status,
        "TransferLeadership" => world::transfer_leadership,
        "ListClusters" => world::list_clusters,
        "UpdateCluster" => world::update_cluster,
        "GetNode" => world::get_node,
        "ListNodes" => world::list_nodes,
        "UpdateNode" => world::update_node,
        "RemoveNode" => world::remove_node,
        "ListTasks" => world::list_tasks,
        "CreateSecret" => world::create_secret,
        "GetSecret" => world::get_secret,
        "ListSecrets" => world::list_secrets,
        "UpdateSecret" => world::update_secret,
        "RemoveSecret" => world::remove_secret,
        "CreateConfig" => world::create_config,
        "GetConfig" => world::get_config,
        "ListConfigs" => world::list_configs,
        "UpdateConfig" => world::update_config,
        "RemoveConfig" => world::remove_config,
        "CreateNetwork" => world::create_network,
        "GetNetwork" => world::get_network,
        "ListNetworks" => world::list_networks,
        "RemoveNetwork" => world::remove_network,
        "CreateService" => world::run_service,
        "UpdateService" => world::update_service,
        "GetService" => world::get_service,
        "ListServices" => world::list_services,
        "ListServiceStatuses" => world::list_service_statuses,
        "RemoveService" => world::stop_service,
        "Usage" => world::network_usage,
        "Check" => world::network_check,
        "Shortages" => world::network_shortages,
        "Drain" => world::drain,
        "ListMoves" => world::list_moves,
        "Rebalance" => world::rebalance,
        "Explain" => world::explain,
        "Plan" => world::plan,
        "CreateExtension" => world::create_extension,
        "CreateResource" => world::create_resource,
        "ListResources" => world::list_resources,
        "UpdateResource" => world::update_resource,
        "RemoveResource" => world::remove_resource,
    }
}

/// The successful response with this encoded message.
fn encoded(reply: &[u8]) -> Response<Body> {
    let length = u32::try_from(reply.len()).unwrap().to_be_bytes();
    let frame = Bytes::from([&[0][..], &length, reply].concat());
    let trailers = HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from(0))]);
    Response::new(Body::new(Full::new(frame).with_trailers(ready(Some(Ok(trailers))))))
}

fn unary<Q, A>(
    request: Request<Body>,
    world: Shared,
    handler: fn(&mut World, Q) -> Result<A, Status>,
) -> BoxFuture<'static, Response<Body>>
where
    Q: Message + Default + 'static,
    A: Message + Default + 'static,
{
    let service = tower::service_fn(move |request: tonic::Request<Q>| {
        let reply = handler(&mut world.lock().unwrap(), request.into_inner());
        ready(reply.map(tonic::Response::new))
    });
    let codec = SmallBufferCodec::<A, Q>::default();
    async move { Grpc::new(codec).unary(service, request).await }.boxed()
}

fn watch(request: Request<Body>, world: Shared) -> BoxFuture<'static, Response<Body>> {
    use skep_proto::swarmkit::{WatchMessage, WatchRequest};
    let service = tower::service_fn(move |request: tonic::Request<WatchRequest>| {
        let messages = world.lock().unwrap().watched(&request.into_inner());
        ready(messages.map(|all| tonic::Response::new(stream::iter(all.into_iter().map(Ok)))))
    });
    let codec = SmallBufferCodec::<WatchMessage, WatchRequest>::default();
    async move { Grpc::new(codec).server_streaming(service, request).await }.boxed()
}

fn backup(request: Request<Body>, world: Shared) -> BoxFuture<'static, Response<Body>> {
    use skep_proto::skep::{BackupPart, CreateBackupRequest};
    let service = tower::service_fn(move |_: tonic::Request<CreateBackupRequest>| {
        let parts = world::backup(&world.lock().unwrap());
        ready(Ok::<_, Status>(tonic::Response::new(stream::iter(parts.map(Ok)))))
    });
    let codec = SmallBufferCodec::<BackupPart, CreateBackupRequest>::default();
    async move { Grpc::new(codec).server_streaming(service, request).await }.boxed()
}

fn logs(request: Request<Body>, world: Shared) -> BoxFuture<'static, Response<Body>> {
    use skep_proto::swarmkit::{SubscribeLogsMessage, SubscribeLogsRequest};
    let service = tower::service_fn(move |request: tonic::Request<SubscribeLogsRequest>| {
        let messages = world.lock().unwrap().subscribed(request.into_inner());
        ready(Ok::<_, Status>(tonic::Response::new(stream::iter(messages))))
    });
    let codec = SmallBufferCodec::<SubscribeLogsMessage, SubscribeLogsRequest>::default();
    async move { Grpc::new(codec).server_streaming(service, request).await }.boxed()
}
