//! The calls of all entrances pass the same layers, which see who calls and can refuse.

use std::{
    net::SocketAddr,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use futures::FutureExt as _;
use http::Request;
use hyper::body::Body as _;
use parking_lot::Mutex;
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};
use skep_ca::{Clock, connect};
use skep_client::entrance::{DASHBOARD_USER_AGENT, Entrance};
use skep_manager::{
    docker_api,
    options::{DockerAddress, DockerOptions},
};
use skep_node::{
    control_socket,
    request_path::{RequestPath, Switch},
};
use skep_proto::swarmkit::{ListConfigsRequest, control_client::ControlClient};
use skep_testkit::{
    skepd_process::{SETTLE_LIMIT, SkepdCluster, SkepdOptions, free_loopback},
    wait::until,
    writers::create_config,
};
use tempfile::TempDir;
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::{TcpStream, UnixStream},
};
use tokio_rustls::TlsConnector;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::{Code, Status, body::Body, transport::Endpoint};
use tower::{ServiceExt as _, layer::layer_fn, service_fn};

use super::{client::ask, ports::Certificates};
use crate::managers::{
    in_process::Member,
    support::{skepd, wait_for_log},
};

const REFUSAL: &str = "refused by the layer";

/// A call as a layer sees it.
#[derive(Debug, PartialEq)]
struct Call {
    entrance: Entrance,
    method: String,
    is_encoded: bool,
}

/// A leader that serves every entrance, with a layer that records the calls of the Control service.
struct Setup {
    calls: Arc<Mutex<Vec<Call>>>,
    refuses: Arc<AtomicBool>,
    member: Member,
    folder: TempDir,
    certificates: Certificates,
    tcp: SocketAddr,
    tls: SocketAddr,
    _shutdown: DropGuard,
}

impl Setup {
    async fn start() -> Setup {
        let member = Member::start("manager-1", &Clock::system()).await;
        member.daemon().init(Default::default()).await.unwrap();
        let shutdown = CancellationToken::new();
        let setup = Setup {
            calls: Arc::default(),
            refuses: Arc::default(),
            member,
            folder: tempfile::tempdir().unwrap(),
            certificates: Certificates::create(),
            tcp: free_loopback().unwrap(),
            tls: free_loopback().unwrap(),
            _shutdown: shutdown.clone().drop_guard(),
        };

        let path = setup.request_path();
        let socket = control_socket::bind(&setup.socket("control")).unwrap();
        tokio::spawn(control_socket::serve(socket, path.clone(), shutdown.clone()));

        let plain = DockerOptions {
            docker_api: vec![
                DockerAddress::Unix(setup.socket("docker")),
                DockerAddress::Tcp(setup.tcp),
            ],
            ..Default::default()
        };
        let tls = DockerOptions {
            docker_api: vec![DockerAddress::Tcp(setup.tls)],
            docker_api_tls_cert: Some(setup.certificates.path("server.pem")),
            docker_api_tls_key: Some(setup.certificates.path("server-key.pem")),
            docker_api_tls_ca: Some(setup.certificates.path("ca.pem")),
            ..Default::default()
        };

        for options in [plain, tls] {
            let listeners = docker_api::bind(&options, &setup.socket("control")).await.unwrap();
            tokio::spawn(docker_api::run(listeners, path.clone(), shutdown.clone()));
        }
        setup
    }

    fn request_path(&self) -> RequestPath {
        let layer = layer_fn(|inner: Switch| {
            let (calls, refuses) = (self.calls.clone(), self.refuses.clone());
            service_fn(move |request: Request<Body>| {
                let path = request.uri().path();
                if let Some(method) = path.strip_prefix("/docker.swarmkit.v1.Control/") {
                    calls.lock().push(Call {
                        entrance: request.extensions().get::<Entrance>().unwrap().clone(),
                        method: method.to_owned(),
                        is_encoded: !request.body().is_end_stream(),
                    });
                }
                if refuses.load(Relaxed) {
                    async { Ok(Status::permission_denied(REFUSAL).into_http()) }.boxed()
                } else {
                    inner.clone().oneshot(request).boxed()
                }
            })
        });
        RequestPath::with_layer(self.member.daemon().clone(), layer)
    }

    fn socket(&self, name: &str) -> PathBuf {
        self.folder.path().join(format!("{name}.sock"))
    }

    /// Creates a config and lists the configs. Returns the errors.
    async fn write_and_read(&self, entrance: &Entrance, name: &str) -> Vec<String> {
        let channel = match entrance {
            Entrance::ControlSocket => connect::unix(&self.socket("control")),
            Entrance::Dashboard => {
                let url = format!("unix://{}", self.socket("control").display());
                let endpoint = Endpoint::from_shared(url).unwrap();
                endpoint.user_agent(DASHBOARD_USER_AGENT).unwrap().connect_lazy()
            }
            _ => {
                let spec = format!(r#"{{"Name":"{name}","Data":"eA=="}}"#);
                let written = self.ask_docker(entrance, "POST /configs/create", &spec).await;
                let read = self.ask_docker(entrance, "GET /configs", "").await;
                return written.into_iter().chain(read).collect();
            }
        };
        let mut control = ControlClient::new(channel);
        let written = create_config(&control, name, "x").await.err();
        let read = control.list_configs(ListConfigsRequest::default()).await.err();
        let errors = written.into_iter().chain(read);
        let errors = errors.inspect(|status| assert_eq!(status.code(), Code::PermissionDenied));
        errors.map(|status| status.message().to_owned()).collect()
    }

    /// Returns the response unless it is a success.
    async fn ask_docker(&self, entrance: &Entrance, line: &str, body: &str) -> Option<String> {
        let request = format!(
            "{line} HTTP/1.1\r\nHost: docker\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let response = match entrance {
            Entrance::DockerSocket => {
                exchange(UnixStream::connect(self.socket("docker")).await.unwrap(), &request).await
            }
            Entrance::DockerTcp => {
                exchange(TcpStream::connect(self.tcp).await.unwrap(), &request).await
            }
            _ => {
                let stream = TcpStream::connect(self.tls).await.unwrap();
                let stream = self.connector().connect("127.0.0.1".try_into().unwrap(), stream);
                exchange(stream.await.unwrap(), &request).await
            }
        };
        let error = Some(response).filter(|text| !text.starts_with("HTTP/1.1 20"));
        error.inspect(|text| assert!(text.starts_with("HTTP/1.1 403"), "{text}"))
    }

    fn connector(&self) -> TlsConnector {
        let read = |name| CertificateDer::from_pem_file(self.certificates.path(name)).unwrap();
        let key = PrivateKeyDer::from_pem_file(self.certificates.path("client-key.pem")).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(read("ca.pem")).unwrap();
        let config = ClientConfig::builder_with_provider(skep_ca::provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
        Arc::new(config.with_client_auth_cert(vec![read("client.pem")], key).unwrap()).into()
    }
}

async fn exchange(mut stream: impl AsyncRead + AsyncWrite + Unpin, request: &str) -> String {
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response
}

/// Each entrance, and whether its reads are encoded.
fn entrances() -> [(Entrance, bool); 5] {
    [
        (Entrance::ControlSocket, true),
        (Entrance::Dashboard, true),
        (Entrance::DockerSocket, false),
        (Entrance::DockerTcp, false),
        (Entrance::DockerTls { subject: "CN=client".into() }, false),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_layer_sees_each_call_once_with_its_entrance() {
    let setup = Setup::start().await;
    for (number, (entrance, encodes_reads)) in entrances().into_iter().enumerate() {
        assert_eq!(setup.write_and_read(&entrance, &format!("c{number}")).await, [""; 0]);
        let call = |method: &str, is_encoded| Call {
            entrance: entrance.clone(),
            method: method.to_owned(),
            is_encoded,
        };
        let calls = std::mem::take(&mut *setup.calls.lock());
        assert_eq!(calls, [call("CreateConfig", true), call("ListConfigs", encodes_reads)]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_of_a_layer_stops_the_reads_and_writes_of_each_entrance() {
    let setup = Setup::start().await;
    setup.refuses.store(true, Relaxed);
    for (entrance, _) in entrances() {
        let errors = setup.write_and_read(&entrance, "refused").await;
        assert_eq!(errors.len(), 2, "{entrance}");
        assert!(errors.iter().all(|error| error.contains(REFUSAL)), "{errors:?}");
        assert_eq!(std::mem::take(&mut *setup.calls.lock()).len(), 2, "no call is repeated");
    }
    let stored = setup.member.control_client().list_configs(ListConfigsRequest::default()).await;
    assert_eq!(stored.unwrap().into_inner().configs, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_gets_its_own_answer_again_until_the_swarm_changes() {
    let setup = Setup::start().await;
    let create = async |name: &str| {
        let container = r#"{"Image":"app","Env":["KEY=private"]}"#;
        let spec = format!(r#"{{"Name":"{name}","TaskTemplate":{{"ContainerSpec":{container}}}}}"#);
        let error = setup.ask_docker(&Entrance::DockerSocket, "POST /services/create", &spec).await;
        assert_eq!(error, None);
    };
    let list = async |socket| {
        let stream = UnixStream::connect(setup.socket(socket)).await.unwrap();
        exchange(stream, "GET /services HTTP/1.1\r\nHost: docker\r\nConnection: close\r\n\r\n")
            .await
    };
    create("first").await;
    let without_call = async || {
        assert!(list("docker").await.contains("KEY=private"));
        setup.calls.lock().clear();
        let listed = list("docker-discovery").await;
        if setup.calls.lock().is_empty() { Ok(listed) } else { Err("a call") }
    };
    let repeated = until("a cached answer", SETTLE_LIMIT, without_call).await.unwrap();
    assert!(repeated.contains(r#""first""#) && !repeated.contains("private"), "{repeated}");
    create("second").await;
    assert!(list("docker-discovery").await.contains(r#""second""#));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_layer_can_refuse_reads_from_the_local_replica() {
    let setup = Setup::start().await;
    let manager = setup.member.node().manager().unwrap();
    let backend = setup.request_path().backend(Entrance::DockerSocket).with_replica(move || {
        let leader = Err(Status::unavailable("no leader"));
        Some(skep_client::backend::Replica {
            control: manager.stale_control(),
            objects: manager.objects(),
            leader,
        })
    });
    let (mut swarm, no_leader) = backend.control_or_stale().await;
    assert!(no_leader.is_some());
    swarm.list_configs(ListConfigsRequest::default()).await.unwrap();
    setup.refuses.store(true, Relaxed);
    let refused = swarm.list_configs(ListConfigsRequest::default()).await.unwrap_err();
    assert_eq!(refused.message(), REFUSAL);
    assert!(setup.calls.lock().iter().all(|call| !call.is_encoded));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_knows_the_entrance_of_a_write_on_a_follower() {
    let cluster = SkepdCluster::form_with(["manager-1", "manager-2"].map(|name| {
        SkepdOptions::new(skepd(), name)
            .argument("--log-level=info,skep_node=debug,skep_control=debug")
    }));
    let cluster = cluster.await.unwrap();
    let leader = cluster.leader().await.unwrap();
    let (leader, follower) = (&cluster.managers[leader], &cluster.managers[1 - leader]);
    for status in [201, 409] {
        let spec = r#"{"Name":"c","Data":"eA=="}"#;
        assert_eq!(ask(follower, "POST", "/configs/create", spec).await.0, status);
    }
    for result in ["result=Ok", "result=AlreadyExists"] {
        wait_for_log(follower, &["docker-socket", "Control/CreateConfig", result]).await;
    }
    let origin = format!("docker-socket on node {}", follower.status().await.unwrap().node_id);
    wait_for_log(leader, &["write committed", &origin]).await;
}
