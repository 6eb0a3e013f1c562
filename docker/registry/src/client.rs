//! HTTP requests to a registry and to those that it leads to.

use std::pin::pin;

use bytes::Bytes;
use http::{
    Request, Response, StatusCode, Uri,
    header::{AUTHORIZATION, HOST, HeaderValue, LOCATION, USER_AGENT},
    uri::{PathAndQuery, Scheme},
};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1;
use tokio_rustls::TlsConnector;

use super::{
    RegistryError,
    connect::{connect, is_this_machine, tls},
};

/// The largest manifest or configuration; registries have the same limit.
const BODY_BYTES_MAX: usize = 4 << 20;
/// Redirections of one request.
const REDIRECTIONS_MAX: usize = 5;

/// Sends requests for one registry.
pub struct Client {
    tls: TlsConnector,
    /// Whether the registry is on this machine.
    is_here: bool,
    scheme: Scheme,
}

impl Client {
    /// A client for a registry, `HOST[:PORT]`.
    pub async fn new(registry: &str) -> Result<Client, RegistryError> {
        let unreachable =
            |why: String| RegistryError::Unreachable { host: registry.to_owned(), why };
        let tls = tls(registry).await.map_err(|error| unreachable(error.to_string()))?;
        let parsed: Uri = format!("https://{registry}/v2/")
            .parse()
            .map_err(|error: http::uri::InvalidUri| unreachable(error.to_string()))?;
        let is_here = is_this_machine(parsed.host().unwrap_or_default());
        let mut client = Client { tls, is_here, scheme: Scheme::HTTPS };
        if is_here {
            // Such a registry has seldom a certificate. One that wants TLS says that the request is wrong, or nothing.
            client.scheme = Scheme::HTTP;
            let probe = client.uri(registry, "/v2/")?;
            let answer = client.send(Request::get(probe).body(Bytes::new()).unwrap_or_default());
            if !answer.await.is_ok_and(|answer| answer.status() != StatusCode::BAD_REQUEST) {
                client.scheme = Scheme::HTTPS;
            }
        }
        Ok(client)
    }

    /// The address of a path on a host.
    pub fn uri(&self, host: &str, path: &str) -> Result<Uri, RegistryError> {
        let uri = Uri::builder().scheme(self.scheme.clone()).authority(host).path_and_query(path);
        uri.build().map_err(|error| RegistryError::Invalid {
            host: host.to_owned(),
            why: error.to_string(),
        })
    }

    /// Sends a request, and follows redirections without its credentials. Returns also who answered.
    pub async fn follow(
        &self,
        request: Request<Bytes>,
    ) -> Result<(Uri, Response<Bytes>), RegistryError> {
        let (mut head, _) = request.into_parts();
        for _ in 0..=REDIRECTIONS_MAX {
            let response = self.send(Request::from_parts(head.clone(), Bytes::new())).await?;
            let location =
                response.headers().get(LOCATION).filter(|_| response.status().is_redirection());
            let Some(location) = location else { return Ok((head.uri, response)) };
            let next = location.to_str().ok().and_then(|location| resolve(&head.uri, location));
            head.uri = next.ok_or_else(|| {
                RegistryError::invalid(&head.uri, "it redirects to what is no address")
            })?;
            head.headers.remove(AUTHORIZATION);
        }
        Err(RegistryError::invalid(&head.uri, "too many redirections"))
    }

    /// Sends one request, and reads the answer.
    pub async fn send(
        &self,
        mut request: Request<Bytes>,
    ) -> Result<Response<Bytes>, RegistryError> {
        let uri = request.uri().clone();
        let tls = self.allowed(&uri)?;
        let host = uri.host().unwrap_or_default();
        let port = uri.port_u16().unwrap_or(if tls.is_some() { 443 } else { 80 });
        let unreachable = |why: String| RegistryError::Unreachable { host: host.to_owned(), why };
        let stream = connect(host, port, tls).await;
        let stream = stream.map_err(|error| unreachable(error.to_string()))?;
        let path = uri.path_and_query().cloned().unwrap_or(PathAndQuery::from_static("/"));
        *request.uri_mut() = path.into();
        let authority = uri.authority().map_or("", |authority| authority.as_str());
        if let Ok(authority) = HeaderValue::from_str(authority) {
            request.headers_mut().insert(HOST, authority);
        }
        let agent = concat!("skep/", env!("CARGO_PKG_VERSION"));
        request.headers_mut().insert(USER_AGENT, HeaderValue::from_static(agent));

        let (mut sender, connection) =
            http1::handshake(stream).await.map_err(|error| unreachable(error.to_string()))?;
        let exchange = async {
            let (head, body) = sender.send_request(request.map(Full::new)).await?.into_parts();
            let body = Limited::new(body, BODY_BYTES_MAX).collect().await?.to_bytes();
            Ok::<_, Box<dyn std::error::Error + Send + Sync>>(Response::from_parts(head, body))
        };
        let mut exchange = pin!(exchange);
        let answer = tokio::select! {
            answer = exchange.as_mut() => answer,
            // It may have brought the whole answer, or the exchange says how it broke.
            _ = connection => exchange.await,
        };
        answer.map_err(|error| unreachable(error.to_string()))
    }

    /// Whether an address may be asked, and by what connection. What a registry leads to is no plain address, and none of
    /// this machine, unless the registry itself is on it.
    fn allowed(&self, uri: &Uri) -> Result<Option<&TlsConnector>, RegistryError> {
        let is_here = is_this_machine(uri.host().unwrap_or_default());
        match uri.scheme_str() {
            Some("https") if self.is_here || !is_here => Ok(Some(&self.tls)),
            Some("http") if self.is_here && is_here => Ok(None),
            _ => Err(RegistryError::invalid(
                uri,
                "the registry leads to an address that is not safe",
            )),
        }
    }
}

/// The address that a redirection names, which may be only a path.
fn resolve(from: &Uri, location: &str) -> Option<Uri> {
    let location: Uri = location.parse().ok()?;
    if location.scheme().is_some() {
        return Some(location);
    }
    let mut parts = from.clone().into_parts();
    parts.path_and_query = location.path_and_query().cloned();
    Uri::from_parts(parts).ok()
}
