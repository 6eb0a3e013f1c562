//! An HTTP/1 client that keeps its connection, as those of Docker and Nomad do.

use std::path::Path;

use anyhow::Context as _;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::{Method, Request, Response, body::Incoming, client::conn::http1};
use hyper_util::rt::TokioIo;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::UnixStream,
};

/// A connection to an API.
pub struct Client(http1::SendRequest<Full<Bytes>>);

impl Client {
    /// Connects to a socket.
    pub async fn open(socket: &Path) -> anyhow::Result<Client> {
        let stream = UnixStream::connect(socket).await;
        Client::over(stream.with_context(|| format!("cannot connect to {}", socket.display()))?)
            .await
    }

    /// Uses an open connection.
    pub async fn over(
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    ) -> anyhow::Result<Client> {
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        // An error of the connection is one of the request too.
        tokio::spawn(connection);
        Ok(Client(sender))
    }

    /// Asks for a path, and returns the size of the answer.
    pub async fn get(&mut self, path: &str) -> anyhow::Result<usize> {
        let mut response = self.send(Method::GET, path, String::new()).await?;
        let mut bytes = 0;
        while let Some(frame) = response.frame().await {
            bytes += frame?.data_ref().map_or(0, Bytes::len);
        }
        Ok(bytes)
    }

    /// Sends JSON, and returns the answer.
    pub async fn call(
        &mut self,
        method: Method,
        path: &str,
        body: String,
    ) -> anyhow::Result<Bytes> {
        Ok(self.send(method, path, body).await?.collect().await?.to_bytes())
    }

    async fn send(
        &mut self,
        method: Method,
        path: &str,
        body: String,
    ) -> anyhow::Result<Response<Incoming>> {
        self.0.ready().await?;
        let request = Request::builder().method(&method).uri(path).header("host", "localhost");
        let request = request.header("content-type", "application/json").body(body.into())?;
        let response = self.0.send_request(request).await?;
        let status = response.status();
        if !status.is_success() {
            let text = response.collect().await?.to_bytes();
            anyhow::bail!("{method} {path}: {status}: {}", String::from_utf8_lossy(&text).trim());
        }
        Ok(response)
    }
}
