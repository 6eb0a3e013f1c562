//! Sends HTTP requests to a unix socket: that of the Docker Engine, or of one of its plugins.
//!
//! Each request has a connection of its own, which costs microseconds on such a socket. Dropping a
//! future or a response closes it. The caller limits the time for the response.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

use std::{io, path::Path, time::Duration};

use http_body_util::{BodyExt as _, Full, Limited};
use hyper::{
    Request, Response, StatusCode, Uri, Version,
    body::{Body, Bytes, Incoming},
    client::conn::{http1, http2},
    header::{CONTENT_TYPE, HOST, HeaderValue},
    http::request::Builder,
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::Value;
use tokio::{net::UnixStream, time::timeout};

/// The server is on this machine, so it accepts connections quickly.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Why a request has no complete response.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The path or a header is invalid.
    #[error(transparent)]
    InvalidRequest(#[from] hyper::http::Error),
    /// The socket does not exist, or refuses the connection.
    #[error(transparent)]
    Connect(#[from] io::Error),
    /// The server does not accept the connection.
    #[error("the connection timed out")]
    ConnectTimedOut,
    /// The connection has ended before the head of a response.
    #[error(transparent)]
    Exchange(#[from] hyper::Error),
    /// The body is cut off, or larger than the limit.
    #[error(transparent)]
    Body(BoxError),
}

/// A response with its whole body.
#[derive(Debug)]
pub struct Reply {
    /// The HTTP status, which may be an error status.
    pub status: StatusCode,
    /// The whole body.
    pub body: Bytes,
}

impl Reply {
    /// Reads a body of at most `bytes_max`.
    pub async fn read<B>(response: Response<B>, bytes_max: usize) -> Result<Reply, Error>
    where
        B: Body<Error: Into<BoxError>>,
    {
        let status = response.status();
        let body = Limited::new(response.into_body(), bytes_max).collect().await;
        Ok(Reply { status, body: body.map_err(Error::Body)?.to_bytes() })
    }

    /// A text field of a JSON body. The engine explains an error in `message`, and a plugin in
    /// `Err`.
    pub fn text_field(&self, name: &str) -> Option<String> {
        let fields: Value = serde_json::from_slice(&self.body).ok()?;
        Some(fields.get(name)?.as_str()?.to_owned())
    }
}

/// Sends a request, and reads a response of at most `bytes_max`.
pub async fn call(
    socket: &Path,
    head: Builder,
    body: Bytes,
    bytes_max: usize,
) -> Result<Reply, Error> {
    let response = send(socket, head.body(Full::new(body))?).await?;
    Reply::read(response, bytes_max).await
}

/// Sends a request, and returns the response as a stream. Its connection can be upgraded.
pub async fn send<B>(socket: &Path, mut request: Request<B>) -> Result<Response<Incoming>, Error>
where
    B: Body<Data: Send, Error: Into<BoxError>> + Send + Unpin + 'static,
{
    let stream = timeout(CONNECT_TIMEOUT, UnixStream::connect(socket)).await;
    let stream = TokioIo::new(stream.map_err(|_| Error::ConnectTimedOut)??);
    // BuildKit's gRPC needs HTTP/2. Everything else uses HTTP/1.1, which every engine has.
    if is_grpc(&request) {
        let (mut sender, connection) = http2::handshake(TokioExecutor::new(), stream).await?;
        tokio::spawn(connection);
        return Ok(sender.send_request(request).await?);
    }
    *request.version_mut() = Version::HTTP_11;
    *request.uri_mut() = request.uri().path_and_query().cloned().map(Uri::from).unwrap_or_default();
    request.headers_mut().entry(HOST).or_insert(HeaderValue::from_static("docker"));
    let (mut sender, connection) = http1::handshake(stream).await?;
    // The task ends with the exchange, which also reports its errors.
    tokio::spawn(connection.with_upgrades());
    Ok(sender.send_request(request).await?)
}

fn is_grpc<B>(request: &Request<B>) -> bool {
    let content_type = request.headers().get(CONTENT_TYPE);
    request.version() == Version::HTTP_2
        && content_type.is_some_and(|name| name.as_bytes().starts_with(b"application/grpc"))
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
        net::UnixListener,
    };

    use super::*;

    /// Calls a server that sends `response`. Returns the head of the request, and the result.
    async fn exchange(response: &str, bytes_max: usize) -> (String, Result<Reply, Error>) {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("socket");
        let listener = UnixListener::bind(&socket).unwrap();
        let serve = async {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                assert_ne!(stream.read_line(&mut head).await.unwrap(), 0);
            }
            stream.write_all(response.as_bytes()).await.unwrap();
            head
        };
        let head = Request::get("http://elsewhere/info?all=1");
        tokio::join!(serve, call(&socket, head, Bytes::new(), bytes_max))
    }

    const REFUSAL: &str =
        "HTTP/1.1 404 Not Found\r\ncontent-length: 16\r\n\r\n{\"message\":\"no\"}";

    #[tokio::test]
    async fn a_request_has_a_path_and_a_host_and_a_refusal_has_its_reason() {
        let (head, reply) = exchange(REFUSAL, 16).await;
        assert_eq!(head, "GET /info?all=1 HTTP/1.1\r\nhost: docker\r\n\r\n");
        let reply = reply.unwrap();
        assert_eq!(reply.status, StatusCode::NOT_FOUND);
        assert_eq!(reply.text_field("message").as_deref(), Some("no"));
        assert_eq!(reply.text_field("Err"), None);
    }

    #[tokio::test]
    async fn a_body_that_is_too_large_or_cut_off_is_an_error() {
        for (response, bytes_max) in [(REFUSAL, 15), (&REFUSAL[..REFUSAL.len() - 1], 16)] {
            let (_, reply) = exchange(response, bytes_max).await;
            assert!(matches!(reply, Err(Error::Body(_))), "{reply:?}");
        }
    }
}
