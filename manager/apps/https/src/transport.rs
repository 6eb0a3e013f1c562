//! HTTPS requests to the CA and to Cloudflare. Tests answer them in virtual time.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::{HeaderMap, Request, Response, header::RETRY_AFTER};
use http_body_util::{BodyExt as _, Limited};
use reqwest::{Certificate, redirect::Policy};

use crate::error::{HttpsError, Result, invalid, short};

/// The timeout of one HTTP request. It is shorter than the timeout of a command.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// The maximum size of a response body. A chain has a few KiB, and a page of DNS records a few
/// dozen.
const BODY_BYTES_MAX: usize = 256 << 10;

#[async_trait::async_trait]
pub trait Transport: Send + Sync {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>>;
}

pub struct Internet {
    client: reqwest::Client,
    /// The name of the server in error messages.
    peer: &'static str,
}

impl Internet {
    /// Creates an HTTPS client that trusts the PEM certificates in `roots`, or the machine's CAs if
    /// that is empty.
    pub async fn new(peer: &'static str, roots: &str) -> Result<Internet> {
        let mut builder = reqwest::Client::builder()
            .https_only(true)
            .redirect(Policy::none())
            .timeout(REQUEST_TIMEOUT);
        if !roots.is_empty() {
            let roots = Certificate::from_pem_bundle(roots.as_bytes())
                .ok()
                .filter(|roots| !roots.is_empty());
            builder =
                builder
                    .tls_certs_only(roots.ok_or_else(|| {
                        invalid("the CA's root is not a certificate in PEM form")
                    })?);
        }
        // This reads the CAs of the machine.
        let built = skep_host::spawn_blocking(|| builder.build()).await.map_err(invalid)?;
        Ok(Internet { client: built.map_err(|error| unreachable(peer, &error))?, peer })
    }
}

#[async_trait::async_trait]
impl Transport for Internet {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>> {
        let (head, body) = request.into_parts();
        let request =
            self.client.request(head.method, head.uri.to_string()).headers(head.headers).body(body);
        let response = request.send().await.map_err(|error| unreachable(self.peer, &error))?;
        let (head, body) = Response::from(response).into_parts();
        let body = Limited::new(body, BODY_BYTES_MAX).collect().await;
        let body = body.map_err(|error| unreachable(self.peer, &*error))?;
        Ok(Response::from_parts(head, body.to_bytes()))
    }
}

/// Parses the delay in a response's `Retry-After` header, in seconds.
pub fn retry_seconds(headers: &HeaderMap, now: SystemTime) -> Option<i64> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    text.parse().ok().or_else(|| {
        Some(crate::seconds(httpdate::parse_http_date(text).ok()?) - crate::seconds(now))
    })
}

fn unreachable(peer: &str, error: &(dyn std::error::Error + 'static)) -> HttpsError {
    let cause = short(&skep_ca::error_text::cause(error));
    HttpsError::Unavailable(format!("the leader cannot reach {peer}: {cause}"))
}
