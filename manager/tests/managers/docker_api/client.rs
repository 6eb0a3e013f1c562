//! A client of Docker's API that sends whatever it is told.

use std::path::PathBuf;

use http_body_util::{BodyExt as _, Full};
use hyper::{
    Request, StatusCode,
    body::{Bytes, Incoming},
    client::conn::http1,
};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use skep_testkit::skepd_process::{PROCESS_LIMIT, Skepd};
use tokio::{net::UnixStream, time::timeout};

/// An answer: its status, and its body or the message in it.
pub type Answer = (u16, String);

/// The socket of a manager.
pub fn socket(manager: &Skepd) -> PathBuf {
    manager.docker_socket()
}

/// Sends a request, and reads the whole answer.
pub async fn ask(manager: &Skepd, method: &str, path: &str, body: impl Into<Bytes>) -> Answer {
    let answer = timeout(PROCESS_LIMIT, async {
        let (status, body) = open(manager, method, path, body.into()).await;
        (status, body.collect().await.unwrap().to_bytes())
    });
    let (status, body) = answer.await.expect("it answers");
    let text = String::from_utf8_lossy(&body).trim_end().to_owned();
    let message = serde_json::from_str::<Value>(&text)
        .ok()
        .and_then(|value| value["message"].as_str().map(str::to_owned));
    (status.as_u16(), message.unwrap_or(text))
}

/// Sends a request, and leaves the answer to be read as it comes.
pub async fn open(
    manager: &Skepd,
    method: &str,
    path: &str,
    body: Bytes,
) -> (StatusCode, Incoming) {
    let stream = UnixStream::connect(socket(manager)).await.unwrap();
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.unwrap();
    tokio::spawn(connection);
    let request = Request::builder().method(method).uri(path).header("host", "docker");
    let response = sender.send_request(request.body(Full::new(body)).unwrap()).await.unwrap();
    let (head, body) = response.into_parts();
    (head.status, body)
}
