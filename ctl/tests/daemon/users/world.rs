//! Managers with the stacks `own` and `other`, and clients for their users.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use http_body_util::Full;
use hyper::{body::Incoming, client::conn::http1};
use hyper_util::rt::TokioIo;
use skep_ca::users::{CaDigest, UserToken, client_config};
use skep_client::channel::{Channel, OnBehalfOf};
use skep_objects::labels::STACK;
use skep_proto::{
    skep::{self, Grant, Role, users_client::UsersClient},
    swarmkit::{
        self, Annotations, ContainerSpec, ServiceSpec, control_client::ControlClient,
        service_spec::Mode, task_spec::Runtime,
    },
};
use skep_testkit::{skepd_process::SkepdCluster, wait};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, client::TlsStream};

use crate::daemon::skepd::programs;

/// A part of every name, label and payload in the stack `other`.
pub const MARKER: &str = "zzmarker";

/// In the environment, the arguments and the config of both stacks.
pub const PASSWORD: &str = "hunter2";

/// The registry credentials of both stacks.
pub const REGISTRY_AUTH: &str = "cmVnaXN0cnlsb2dpbg";

/// Time for anything to happen, on a busy machine.
pub const LIMIT: Duration = Duration::from_secs(60);

pub struct World {
    pub cluster: SkepdCluster,
}

/// The objects of a stack.
#[derive(Clone)]
pub struct Objects {
    pub stack: &'static str,
    /// The name of all these objects except the task.
    pub name: String,
    pub service: String,
    pub task: String,
    pub network: String,
    pub secret: String,
    pub config: String,
}

pub fn annotations(stack: &str, name: &str) -> Option<Annotations> {
    Some(Annotations {
        name: name.to_owned(),
        labels: [(STACK.to_owned(), stack.to_owned())].into(),
        indices: Vec::new(),
    })
}

/// A spec that every deployer of the stack may write.
pub fn plain_service(stack: &str, name: &str) -> ServiceSpec {
    let runtime =
        Some(Runtime::Container(ContainerSpec { image: "nginx".to_owned(), ..Default::default() }));
    ServiceSpec {
        annotations: annotations(stack, name),
        task: Some(swarmkit::TaskSpec { runtime, ..Default::default() }.into()),
        mode: Some(Mode::Replicated(swarmkit::ReplicatedService { replicas: 1 })),
        ..Default::default()
    }
}

pub fn task(spec: &mut ServiceSpec) -> &mut swarmkit::TaskSpec {
    spec.task.as_mut().unwrap()
}

pub fn container(spec: &mut ServiceSpec) -> &mut ContainerSpec {
    skep_deployer::references::container(task(spec)).unwrap()
}

/// Finds an object by its name, or creates it.
macro_rules! found_or_created {
    ($control:ident, $name:ident, $list:ident -> $many:ident, $create:ident($Request:ident) -> $one:ident, $spec:expr) => {{
        let all = $control
            .$list(tonic::Request::new(Default::default()))
            .await
            .unwrap()
            .into_inner()
            .$many;
        match all.into_iter().find(|object| {
            object.spec.as_ref().unwrap().annotations.as_ref().unwrap().name == $name
        }) {
            Some(object) => object.id,
            None => {
                $control
                    .$create(swarmkit::$Request { spec: Some($spec) })
                    .await
                    .unwrap()
                    .into_inner()
                    .$one
                    .unwrap()
                    .id
            }
        }
    }};
}

impl World {
    pub async fn start(managers: usize) -> World {
        World { cluster: SkepdCluster::form(&programs().join("skepd"), managers).await.unwrap() }
    }

    pub fn root(&self) -> Channel {
        self.cluster.managers[0].channel().into()
    }

    pub fn control(&self) -> ControlClient<Channel> {
        ControlClient::new(self.root())
    }

    pub fn users(&self) -> UsersClient<Channel> {
        UsersClient::new(self.root())
    }

    /// Creates a user with a token, who has this role in the stack `own`.
    pub async fn user(&self, name: &str, role: Option<Role>, lifetime: Duration) -> UserToken {
        let (mut users, name) = (self.users(), name.to_owned());
        users.create_user(skep::CreateUserRequest { name: name.clone() }).await.unwrap();
        if let Some(role) = role {
            let grant = Some(Grant::new(role, if role == Role::Admin { "" } else { "own" }));
            users.add_grant(skep::AddGrantRequest { name: name.clone(), grant }).await.unwrap();
        }
        let request = skep::CreateTokenRequest {
            name,
            lifetime: lifetime.try_into().ok(),
            description: String::new(),
        };
        users.create_token(request).await.unwrap().into_inner().token.parse().unwrap()
    }

    pub async fn user_with(&self, role: Role) -> UserToken {
        self.user(&format!("a-{role}"), Some(role), LIMIT * 60).await
    }

    /// The objects of a stack; those that are missing are created.
    pub async fn objects(&self, stack: &'static str) -> Objects {
        let word = if stack == "own" { "app" } else { MARKER };
        let (name, mut control) = (format!("{stack}_{word}"), self.control());
        let (annotations, data) =
            (annotations(stack, &name), Bytes::from(format!("{word} {PASSWORD}")));
        let spec = swarmkit::NetworkSpec { annotations: annotations.clone(), ..Default::default() };
        let network = found_or_created!(control, name, list_networks -> networks, create_network(CreateNetworkRequest) -> network, spec);
        let spec = swarmkit::SecretSpec {
            annotations: annotations.clone(),
            data: data.clone(),
            ..Default::default()
        };
        let secret = found_or_created!(control, name, list_secrets -> secrets, create_secret(CreateSecretRequest) -> secret, spec);
        let spec = swarmkit::ConfigSpec { annotations, data, templating: None };
        let config = found_or_created!(control, name, list_configs -> configs, create_config(CreateConfigRequest) -> config, spec);
        let mut spec = plain_service(stack, &name);
        task(&mut spec).networks.push(swarmkit::NetworkAttachmentConfig {
            target: network.clone(),
            ..Default::default()
        });
        let own = container(&mut spec);
        (own.image, own.env, own.args) = (
            format!("registry.invalid/{stack}"),
            vec![format!("{word}={PASSWORD}")],
            vec![PASSWORD.to_owned()],
        );
        own.pull_options = Some(swarmkit::container_spec::PullOptions {
            registry_auth: format!("{REGISTRY_AUTH}{stack}"),
        });
        // A call may have stopped the service, and later ones need its task.
        let listed = control.list_services(swarmkit::ListServicesRequest::default()).await;
        for service in listed.unwrap().into_inner().services {
            let replicas =
                service.spec.as_ref().and_then(skep_objects::service::autoscale::replicas);
            if skep_objects::names::service(&service) == name && replicas == Some(0) {
                let request = swarmkit::RemoveServiceRequest { service_id: service.id };
                control.remove_service(request).await.unwrap();
            }
        }
        let service = found_or_created!(control, name, list_services -> services, create_service(CreateServiceRequest) -> service, spec);
        let task = wait::until("a task", LIMIT, async || {
            let tasks = self
                .control()
                .list_tasks(swarmkit::ListTasksRequest::default())
                .await
                .unwrap()
                .into_inner()
                .tasks;
            tasks
                .into_iter()
                .find(|task| task.service_id == service)
                .map(|task| task.id)
                .ok_or("none")
        });
        Objects { stack, task: task.await.unwrap(), name, service, network, secret, config }
    }
}

/// A client of a manager's port.
#[derive(Clone)]
pub struct Client {
    pub addr: SocketAddr,
    pub ca: CaDigest,
    pub token: Option<UserToken>,
}

impl Client {
    pub fn new(addr: SocketAddr, token: &UserToken) -> Client {
        Client { addr, ca: token.ca(), token: Some(token.clone()) }
    }

    async fn connect(self, is_grpc: bool) -> std::io::Result<TokioIo<TlsStream<TcpStream>>> {
        let mut tls = client_config(Some(&self.ca));
        if !is_grpc {
            Arc::make_mut(&mut tls).alpn_protocols.clear();
        }
        let tcp = TcpStream::connect(self.addr).await?;
        tcp.set_nodelay(true)?;
        TlsConnector::from(tls).connect(self.addr.ip().into(), tcp).await.map(TokioIo::new)
    }

    /// Waits until the manager has the CA.
    pub async fn grpc(&self) -> Channel {
        let transport = wait::until("a connection", LIMIT, async || {
            let client = self.clone();
            let connector = tower::service_fn(move |_| client.clone().connect(true));
            tonic::transport::Endpoint::from_static("http://skep")
                .connect_with_connector(connector)
                .await
        });
        Channel::from(transport.await.unwrap())
            .on_behalf_of(&OnBehalfOf { token: self.token.clone(), browser: None })
    }

    /// Makes a request of the Engine API.
    pub async fn http(&self, method: &str, path: &str, body: String) -> http::Response<Incoming> {
        let stream = wait::until("a connection", LIMIT, async || self.clone().connect(false).await)
            .await
            .unwrap();
        let (mut sender, connection) = http1::handshake(stream).await.unwrap();
        tokio::spawn(connection);
        let mut request = http::Request::builder()
            .method(method)
            .uri(path)
            .header("host", "skep")
            .header("content-type", "application/json");
        if let Some(token) = &self.token {
            request = request.header("authorization", format!("Bearer {}", token.expose()));
        }
        sender.send_request(request.body(Full::new(Bytes::from(body))).unwrap()).await.unwrap()
    }
}

/// Fails if an answer has anything that this role of the stack `own` must not read.
#[track_caller]
pub fn assert_nothing_leaks(answer: &[u8], role: Option<Role>, what: &str) {
    let text = String::from_utf8_lossy(answer);
    let forbidden: &[&str] = match role {
        Some(Role::Admin) => &[],
        Some(Role::Deployer) => &[MARKER, REGISTRY_AUTH, "SWMTKN"],
        _ => &[MARKER, REGISTRY_AUTH, "SWMTKN", PASSWORD],
    };
    assert!(!forbidden.iter().any(|word| text.contains(word)), "{what}: {text}");
}
