//! A client that keeps its connection, as Docker's do.

use std::path::Path;

use anyhow::Context as _;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty};
use hyper::{Request, client::conn::http1};
use hyper_util::rt::TokioIo;
use tokio::net::UnixStream;

/// A connection to Docker's API.
pub struct Client(http1::SendRequest<Empty<Bytes>>);

impl Client {
    /// Connects to a socket.
    pub async fn open(socket: &Path) -> anyhow::Result<Client> {
        let stream = UnixStream::connect(socket).await;
        let stream = stream.with_context(|| format!("cannot connect to {}", socket.display()))?;
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        // An error of the connection is one of the request too.
        tokio::spawn(connection);
        Ok(Client(sender))
    }

    /// Asks for a path, and returns the size of the answer.
    pub async fn get(&mut self, path: &str) -> anyhow::Result<usize> {
        self.0.ready().await?;
        let request = Request::get(path).header("host", "docker").body(Empty::new())?;
        let mut response = self.0.send_request(request).await?;
        let mut bytes = 0;
        while let Some(frame) = response.frame().await {
            bytes += frame?.data_ref().map_or(0, Bytes::len);
        }
        anyhow::ensure!(response.status().is_success(), "GET {path}: {}", response.status());
        Ok(bytes)
    }
}
