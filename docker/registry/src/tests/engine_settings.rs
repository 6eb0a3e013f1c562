//! Mirrors, proxies and certificates. Names that are not on loopback reach only a mock proxy, so
//! they are never resolved.

use std::{fs, path::Path};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use skep_listener::tls::{TlsListener, acceptor};
use tempfile::TempDir;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, copy_bidirectional},
    net::TcpStream,
};

use super::*;

/// An engine's configuration folder, with a proxy that forwards every connection to one server.
struct Engine {
    folder: TempDir,
    /// The first line of each connection to the proxy.
    proxied: Arc<Mutex<Vec<String>>>,
}

impl Engine {
    async fn new(target: SocketAddr, mut settings: Value) -> Engine {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = format!("http://{}", listener.local_addr().unwrap());
        settings["proxies"] =
            json!({ "http-proxy": proxy, "https-proxy": proxy, "no-proxy": "127.0.0.3" });
        let engine = Engine { folder: TempDir::new().unwrap(), proxied: Arc::default() };
        engine.write("daemon.json", &settings.to_string());
        let proxied = Arc::clone(&engine.proxied);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(forward(client, target, Arc::clone(&proxied)));
            }
        });
        engine
    }

    fn write(&self, name: &str, content: &str) {
        let path = self.folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    async fn inspect(&self, image: &str) -> Result<Value, RegistryError> {
        inspect_with(self.folder.path(), image).await
    }
}

async fn forward(client: TcpStream, target: SocketAddr, proxied: Arc<Mutex<Vec<String>>>) {
    let (mut client, mut head) = (BufReader::new(client), String::new());
    while !head.ends_with("\r\n\r\n") && client.read_line(&mut head).await.unwrap() > 0 {}
    proxied.lock().await.extend(head.lines().next().map(str::to_owned));
    let mut server = TcpStream::connect(target).await.unwrap();
    if head.starts_with("CONNECT") {
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap()
    } else {
        server.write_all(head.as_bytes()).await.unwrap()
    }
    // Failed handshakes reset the connection.
    let _ = copy_bidirectional(&mut client, &mut server).await;
}

/// Starts `registry.test`, which requires a client certificate. Writes `ca.crt`, `client.cert` and
/// `client.key`.
async fn start_with_tls(folder: &Path) -> SocketAddr {
    let mut ca = CertificateParams::default();
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = CertifiedIssuer::self_signed(ca, KeyPair::generate().unwrap()).unwrap();
    fs::write(folder.join("ca.crt"), ca.pem()).unwrap();
    for name in ["registry", "client"] {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new([format!("{name}.test")]).unwrap();
        let certificate = params.signed_by(&key, &ca).unwrap();
        fs::write(folder.join(format!("{name}.cert")), certificate.pem()).unwrap();
        fs::write(folder.join(format!("{name}.key")), key.serialize_pem()).unwrap();
    }
    let [cert, key, ca] = ["registry.cert", "registry.key", "ca.crt"].map(|name| folder.join(name));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    let listener = TlsListener::new(listener, acceptor(&cert, &key, Some(&ca)).unwrap());
    let router = Router::new().fallback(async |uri: http::Uri| match uri.path() {
        "/v2/app/manifests/plain" => redirect("http://registry.test/".into()),
        "/v2/app/manifests/loopback" => redirect("https://127.0.0.1:0/".into()),
        path => public_image(path, "", ""),
    });
    tokio::spawn(async move { axum::serve(listener, router).await });
    addr
}

#[tokio::test]
async fn a_registry_behind_a_proxy_gets_the_client_certificate() {
    let files = TempDir::new().unwrap();
    let engine = Engine::new(start_with_tls(files.path()).await, json!({})).await;
    let install = |name: &str| {
        let content = fs::read_to_string(files.path().join(name)).unwrap();
        engine.write(&format!("certs.d/registry.test:443/{name}"), &content);
    };
    let failure = async |tag: &str| {
        engine.inspect(&format!("registry.test:443/app:{tag}")).await.unwrap_err().to_string()
    };
    assert!(failure("1").await.contains("UnknownIssuer"));
    install("ca.crt");
    assert!(failure("1").await.starts_with("cannot reach registry.test"));
    install("client.cert");
    assert!(failure("1").await.contains("client.key"));
    install("client.key");
    assert_eq!(engine.inspect("registry.test:443/app").await.unwrap(), expected());
    for tag in ["plain", "loopback"] {
        assert!(failure(tag).await.contains("not safe"), "{tag}");
    }
    let proxied = engine.proxied.lock().await;
    assert!(proxied.iter().all(|line| line == "CONNECT registry.test:443 HTTP/1.1"), "{proxied:?}");
}

#[tokio::test]
async fn only_insecure_registries_are_asked_without_tls() {
    let registry = Server::start("127.0.0.1", None, public_image).await;
    let settings = json!({ "insecure-registries": ["plain.test:5000"] });
    let engine = Engine::new(registry.addr, settings).await;
    assert!(
        engine
            .inspect("plain.test:5001/app")
            .await
            .unwrap_err()
            .to_string()
            .starts_with("cannot reach plain.test: it answers with HTTP")
    );
    assert!(registry.requests.lock().await.is_empty());
    assert_eq!(engine.inspect("plain.test:5000/app").await.unwrap(), expected());

    engine.write("daemon.json", r#"{"insecure-registries": ["192.0.2.0/24"]}"#);
    let settings = Settings::read(engine.folder.path()).unwrap();
    assert!(settings.is_insecure("192.0.2.7:5000", "192.0.2.7").await);
    assert!(!settings.is_insecure("198.51.100.7", "198.51.100.7").await);
}

#[tokio::test]
async fn loopback_and_the_hosts_in_no_proxy_bypass_the_proxy() {
    let excepted = Server::start("127.0.0.3", None, public_image).await;
    let registry = Server::start("127.0.0.1", None, public_image).await;
    let engine = Engine::new(registry.addr, json!({})).await;
    assert_eq!(engine.inspect(&format!("{}/app", registry.addr)).await.unwrap(), expected());
    let proxies = Settings::read(engine.folder.path()).unwrap().proxies().unwrap();
    let builder = proxies.into_iter().fold(reqwest::Client::builder(), |b, proxy| b.proxy(proxy));
    let client = builder.tls_certs_only([]).build().unwrap();
    client.get(format!("http://{}/", excepted.addr)).send().await.unwrap();
    assert_eq!(excepted.requests.lock().await.len(), 1);
    assert!(engine.proxied.lock().await.is_empty());
}

#[tokio::test]
async fn mirrors_are_tried_in_order_before_docker_hub() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mirror = Server::start("127.0.0.1", None, |path, _, _| {
        match path.strip_prefix("/cache/v2/library/nginx") {
            Some(path) => public_image(path, "", ""),
            None => unauthorized("Basic realm=x".into()),
        }
    });
    let mirror = mirror.await;
    let mirrors = [silent.local_addr().unwrap(), mirror.addr].map(|a| format!("http://{a}/cache/"));
    let engine = Engine::new(mirror.addr, json!({ "registry-mirrors": mirrors })).await;
    assert_eq!(engine.inspect("nginx").await.unwrap(), expected());
    assert!(engine.proxied.lock().await.is_empty());

    engine.inspect("team/private").await.unwrap_err();
    assert_eq!(*engine.proxied.lock().await, ["CONNECT registry-1.docker.io:443 HTTP/1.1"]);
    assert!(mirror.authorizations().await.is_empty());
}

#[tokio::test]
async fn an_invalid_daemon_json_is_named_in_the_error() {
    let registry = Server::start("127.0.0.1", None, public_image).await;
    let engine = Engine::new(registry.addr, json!({})).await;
    engine.write("daemon.json", "{");
    let error = engine.inspect(&format!("{}/app", registry.addr)).await.unwrap_err().to_string();
    assert!(error.contains("daemon.json: EOF"), "{error}");
}
