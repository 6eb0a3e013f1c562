//! Version negotiation and HTTP details, with a fake engine that is newer than this server.

use std::path::PathBuf;

use axum::{
    Json, Router,
    body::Body,
    extract::Request,
    response::{IntoResponse as _, Response},
};
use http::{Method, StatusCode};
use http_body_util::BodyExt as _;
use hyper::{client::conn::http2, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy, split},
    net::{UnixListener, UnixStream},
};
use tokio_util::sync::CancellationToken;
use tower::ServiceExt as _;

use super::{ask, manager::Manager};
use crate::server::{Server, serve, version::NEWEST};

/// Has versions 1.44 to 1.99. Echoes the input of an exec, and the request line of anything else.
async fn engine(request: Request) -> Response {
    let path = request.uri().path().to_owned();
    let response = if path.starts_with("/v1.") && path.as_str() < "/v1.44" {
        StatusCode::BAD_REQUEST.into_response()
    } else if path == "/version" {
        let range = json!({ "ApiVersion": "1.99", "MinAPIVersion": "1.44" });
        let mut version = range.clone();
        version["Components"] = json!([{ "Name": "Engine", "Details": range }]);
        Json(version).into_response()
    } else if path == "/exec/id/start" {
        tokio::spawn(async {
            let (mut input, mut output) =
                split(TokioIo::new(hyper::upgrade::on(request).await.unwrap()));
            copy(&mut input, &mut output).await.unwrap();
        });
        StatusCode::SWITCHING_PROTOCOLS.into_response()
    } else {
        format!("{path} {:?}", request.version()).into_response()
    };
    ([("api-version", "1.99"), ("builder-version", "2")], response).into_response()
}

struct Pair {
    server: Server,
    socket: PathBuf,
    engine_socket: PathBuf,
    _dir: TempDir,
}

impl Pair {
    fn start() -> Pair {
        let dir = TempDir::new().unwrap();
        let [socket, engine_socket] = ["skep", "engine"].map(|name| dir.path().join(name));
        let listener = UnixListener::bind(&engine_socket).unwrap();
        tokio::spawn(async move {
            while let Ok((io, _)) = listener.accept().await {
                let service = service_fn(|request| Router::new().fallback(engine).oneshot(request));
                let builder = auto::Builder::new(TokioExecutor::new());
                tokio::spawn(
                    builder.serve_connection_with_upgrades(TokioIo::new(io), service).into_owned(),
                );
            }
        });
        let server = Server::new(Manager::default().backend(), Some(&engine_socket));
        let listener = UnixListener::bind(&socket).unwrap();
        tokio::spawn(serve(server.clone(), listener, CancellationToken::new()));
        Pair { server, socket, engine_socket, _dir: dir }
    }

    /// Sends the text, closes the sending side as `nc` does, and reads the response.
    async fn exchange(&self, request: &str) -> String {
        let mut stream = UnixStream::connect(&self.socket).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        stream.shutdown().await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response
    }
}

#[tokio::test]
async fn only_versions_that_are_accepted_are_advertised() {
    let pair = Pair::start();
    let (_, version) = ask(&pair.server, Method::GET, "/version", "").await;
    let version: Value = serde_json::from_str(&version).unwrap();
    for range in [&version, &version["Components"][0]["Details"]] {
        assert_eq!(range["ApiVersion"], NEWEST.to_string());
        assert_eq!(range["MinAPIVersion"], "1.24");
    }
    for path in ["/_ping", "/containers/json"] {
        let response = pair.exchange(&format!("GET {path} HTTP/1.0\r\n\r\n")).await;
        assert!(response.contains(&format!("api-version: {NEWEST}\r\n")), "{response}");
        assert!(response.contains("builder-version: 2\r\n"), "{response}");
    }
}

#[tokio::test]
async fn an_old_client_gets_the_oldest_version_of_the_engine() {
    let pair = Pair::start();
    for (asked, sent) in [(24, 44), (54, 54)] {
        let answer = ask(&pair.server, Method::GET, &format!("/v1.{asked}/volumes"), "").await;
        assert_eq!(answer, (200, format!("/v1.{sent}/volumes HTTP/1.1")));
    }
}

#[tokio::test]
async fn clients_can_negotiate_while_the_engine_is_down() {
    let dir = TempDir::new().unwrap();
    let server = Server::new(Manager::default().backend(), Some(&dir.path().join("engine")));
    for path in ["/_ping", "/version"] {
        assert_eq!(ask(&server, Method::GET, path, "").await.0, 200, "{path}");
    }
}

#[tokio::test]
async fn the_last_version_is_shown_while_the_engine_stalls() {
    let pair = Pair::start();
    let version = ask(&pair.server, Method::GET, "/version", "").await;
    // From now on, connections are neither refused nor answered.
    std::fs::remove_file(&pair.engine_socket).unwrap();
    let _stalled = UnixListener::bind(&pair.engine_socket).unwrap();
    assert_eq!(ask(&pair.server, Method::GET, "/version", "").await, version);
}

#[tokio::test]
async fn half_closed_requests_are_answered() {
    let pair = Pair::start();
    for (target, body) in
        [("/volumes", "/volumes HTTP/1.1"), (r#"/services?filters={"name":["a"]}"#, "[]\n")]
    {
        let response = pair.exchange(&format!("GET {target} HTTP/1.1\r\nHost: x\r\n\r\n")).await;
        assert!(response.starts_with("HTTP/1.1 200") && response.contains(body), "{response}");
    }
}

#[tokio::test]
async fn an_exec_is_a_raw_stream_with_and_without_upgrade() {
    let pair = Pair::start();
    for (headers, status) in
        [("", "200 OK"), ("Connection: Upgrade\r\nUpgrade: tcp\r\n", "101 UPGRADED")]
    {
        let response =
            pair.exchange(&format!("POST /exec/id/start HTTP/1.1\r\n{headers}\r\ninput")).await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status}\r\n")), "{response}");
        assert!(!response.contains("content-length"), "{response}");
        assert!(response.ends_with("\r\n\r\ninput"), "{response}");
    }
}

#[tokio::test]
async fn http2_is_served_and_grpc_reaches_the_engine_as_http2() {
    let pair = Pair::start();
    let io = TokioIo::new(UnixStream::connect(&pair.socket).await.unwrap());
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), io).await.unwrap();
    tokio::spawn(connection);
    for (path, content_type, expected) in [
        ("/v1.52/services", "application/json", "[]\n"),
        ("/volumes", "application/json", "/volumes HTTP/1.1"),
        ("/buildkit.Control/Info", "application/grpc", "/buildkit.Control/Info HTTP/2.0"),
    ] {
        let request =
            Request::get(format!("http://docker{path}")).header("content-type", content_type);
        let response = sender.send_request(request.body(Body::empty()).unwrap()).await.unwrap();
        assert_eq!(response.collect().await.unwrap().to_bytes(), expected);
    }
}
