//! HTTP requests to one registry or mirror, and to the token services and redirect targets that it
//! names.

use std::{error::Error, net::IpAddr, sync::Arc};

use bytes::Bytes;
use http::{
    HeaderMap, Request, StatusCode,
    header::{AUTHORIZATION, LOCATION},
};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use reqwest::{RequestBuilder, Url, redirect};

use crate::{RegistryError, dns, local::is_local_url, manifest, settings::Settings};

/// The largest manifest or image configuration. Registries have the same limit.
const BODY_BYTES_MAX: usize = 4 << 20;
/// Maximum number of redirects of one request.
const REDIRECTS_MAX: usize = 5;
const PLAIN_HTTP: &str =
    "it answers with HTTP, not HTTPS; add it to \"insecure-registries\" in /etc/docker/daemon.json";

/// Sends the requests for one registry, and reuses their connections.
pub struct Client {
    http: reqwest::Client,
    trust: Trust,
}

/// A complete response.
pub struct Response {
    /// The URL that responded, after redirects.
    pub url: Url,
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Bytes,
}

/// The rules for the URLs that a registry may refer to.
struct Trust {
    allows_http: bool,
    allows_loopback: bool,
    /// The error for a local address; `None` if those are allowed.
    refusal: Option<String>,
}

impl Trust {
    fn allows(&self, url: &Url) -> bool {
        let is_encrypted = url.scheme() == "https";
        (is_encrypted || self.allows_http && url.scheme() == "http")
            && (self.allows_loopback || !is_loopback(url))
    }
}

impl Client {
    /// Makes a client for `registry` (`HOST[:PORT]`) at `url`. As in Docker, a registry on loopback
    /// is insecure and bypasses proxies, and the certificate of an insecure registry is not
    /// verified.
    pub async fn new(
        settings: &Arc<Settings>,
        registry: &str,
        url: &Url,
        refusal: Option<String>,
    ) -> Result<Client, RegistryError> {
        let host = url.host_str().unwrap_or_default();
        let failed = |why: String| RegistryError::unreachable(registry, why);
        let is_loopback = is_loopback(url);
        let is_insecure = is_loopback || settings.is_insecure(registry, host).await;
        let trust = Trust {
            allows_http: is_insecure || url.scheme() == "http",
            allows_loopback: is_loopback,
            refusal: refusal.clone(),
        };
        let (shared, name) = (Arc::clone(settings), registry.to_owned());
        let certificates = tokio::task::spawn_blocking(move || shared.certificates(&name)).await;
        let certificates =
            certificates.map_err(|e| failed(e.to_string()))?.map_err(|e| failed(e.to_string()))?;

        let mut builder = reqwest::Client::builder()
            .user_agent(concat!("skep/", env!("CARGO_PKG_VERSION")))
            .dns_resolver(Arc::new(dns::Resolver { refusal }))
            .redirect(redirect::Policy::none())
            .tls_certs_only(certificates.roots)
            .tls_danger_accept_invalid_certs(is_insecure)
            .no_proxy();
        if let Some(identity) = certificates.identity {
            builder = builder.identity(identity);
        }
        if !is_loopback {
            let proxies = settings.proxies().map_err(|e| failed(e.to_string()))?;
            builder = proxies.into_iter().fold(builder, reqwest::ClientBuilder::proxy);
        }
        let http = builder.build().map_err(|error| failed(root_cause(&error)))?;
        Ok(Client { http, trust })
    }

    /// Whether the registry may be asked without TLS.
    pub fn allows_http(&self) -> bool {
        self.trust.allows_http
    }

    /// Sends a request, and follows the redirects of a GET or HEAD. The `Authorization` header is
    /// dropped when they leave the origin.
    ///
    /// reqwest's own policy would send the header again at a second redirect within the other
    /// origin.
    pub async fn send(&self, request: Request<Bytes>) -> Result<Response, RegistryError> {
        let (mut head, body) = request.into_parts();
        let mut url =
            Url::parse(&head.uri.to_string()).map_err(|error| RegistryError::Invalid {
                host: head.uri.host().unwrap_or_default().to_owned(),
                why: error.to_string(),
            })?;
        for _ in 0..=REDIRECTS_MAX {
            let request = self.http.request(head.method.clone(), url.clone());
            let request = request.headers(head.headers.clone()).body(body.clone());
            let response = self.send_once(&url, request).await?;
            let is_followed = response.status.is_redirection() && head.method.is_safe();
            let Some(location) = response.headers.get(LOCATION).filter(|_| is_followed) else {
                return Ok(response);
            };
            let next = location.to_str().ok().and_then(|location| url.join(location).ok());
            let next = next.ok_or_else(|| RegistryError::invalid(&url, "invalid redirect URL"))?;
            if next.origin() != url.origin() {
                head.headers.remove(AUTHORIZATION);
            }
            url = next;
        }
        Err(RegistryError::invalid(&url, "too many redirects"))
    }

    async fn send_once(
        &self,
        url: &Url,
        request: RequestBuilder,
    ) -> Result<Response, RegistryError> {
        if let Some(refusal) = self.trust.refusal.as_ref().filter(|_| is_local_url(url)) {
            return Err(RegistryError::invalid(url, refusal));
        }
        if !self.trust.allows(url) {
            let why = "the registry refers to a URL that is not safe to follow";
            return Err(RegistryError::invalid(url, why));
        }
        let host = url.host_str().unwrap_or_default();
        let failed =
            |error: &(dyn Error + 'static)| RegistryError::unreachable(host, root_cause(error));
        let response = request.send().await.map_err(|error| failed(&error))?;
        let url = response.url().clone();
        let (head, body) = http::Response::from(response).into_parts();
        let body = Limited::new(body, BODY_BYTES_MAX).collect().await.map_err(|error| {
            if error.is::<LengthLimitError>() {
                RegistryError::invalid(&url, error.to_string())
            } else {
                failed(&*error)
            }
        })?;
        Ok(Response { url, status: head.status, headers: head.headers, body: body.to_bytes() })
    }
}

impl Response {
    /// Turns a response with an error status into an error.
    pub fn checked(self) -> Result<Response, RegistryError> {
        if self.status.is_success() {
            return Ok(self);
        }
        Err(RegistryError::Refused {
            host: self.url.host_str().unwrap_or_default().to_owned(),
            status: self.status,
            text: manifest::error_text(&self.body)
                .unwrap_or_else(|| format!("the response has status {}", self.status)),
        })
    }
}

fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.to_canonical().is_loopback())
}

/// Returns the message of the innermost error. The outer ones only repeat the URL.
fn root_cause(mut error: &(dyn Error + 'static)) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    let text = error.to_string();
    // The TLS library's error for an answer in plain text.
    if text.ends_with("InvalidContentType") { PLAIN_HTTP.to_owned() } else { text }
}
