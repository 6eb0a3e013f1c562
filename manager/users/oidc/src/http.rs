//! Requests to a provider.

use std::{net::IpAddr, time::Duration};

use http_body_util::{BodyExt as _, Limited};
use reqwest::{Certificate, RequestBuilder, Url, header::CONTENT_TYPE, redirect::Policy};
use serde_json::Value;
use skep_ca::error_text::cause;
use skep_objects::quote::bare;
use skep_proto::skep::IdentityProvider;

use super::form_encoded;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const BODY_BYTES_MAX: usize = 1 << 20;
/// The errors of providers that expect the client's credentials in the form.
const WRONG_METHOD_CODES: [&str; 3] = ["invalid_client", "invalid_request", "unauthorized_client"];

/// Why a request brought no result.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failed {
    /// The provider has answered with an error of OAuth.
    #[error("{description}")]
    Refused { code: String, description: String },
    /// The provider cannot be reached, or its answer is not what OpenID Connect expects.
    #[error("{0}")]
    Unreachable(String),
}

/// A client for one provider.
pub(super) struct Client(reqwest::Client);

/// A URL with TLS, or on this machine.
pub(super) fn safe_url(text: &str) -> Result<Url, Failed> {
    let url = Url::parse(text)
        .ok()
        .filter(|url| url.scheme() == "https" || url.scheme() == "http" && is_loopback(url));
    url.ok_or_else(|| Failed::Unreachable(format!("{} is not an https URL", bare(text))))
}

fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|addr| addr.is_loopback())
}

impl Client {
    pub async fn new(provider: &IdentityProvider) -> Result<Client, Failed> {
        let issuer = safe_url(&provider.issuer)?;
        let mut builder =
            reqwest::Client::builder().redirect(Policy::none()).timeout(REQUEST_TIMEOUT);
        if is_loopback(&issuer) {
            builder = builder.no_proxy();
        }
        // A provider without TLS needs no CAs, and the machine may have none.
        if !provider.ca.is_empty() || issuer.scheme() == "http" {
            builder = builder.tls_certs_only(
                Certificate::from_pem_bundle(&provider.ca)
                    .map_err(|_| Failed::Unreachable("its CA is not in PEM form".into()))?,
            );
        }
        let built = tokio::task::spawn_blocking(|| builder.build())
            .await
            .map_err(|error| Failed::Unreachable(error.to_string()))?;
        built.map(Client).map_err(|error| Failed::Unreachable(cause(&error)))
    }

    pub async fn get(&self, url: &str, token: Option<&str>) -> Result<Value, Failed> {
        let request = self.0.get(safe_url(url)?);
        send(url, token.into_iter().fold(request, RequestBuilder::bearer_auth)).await
    }

    /// Posts a form as the provider's client. A request may authenticate in only one way. Providers
    /// list the `methods` that they know, but not the one that this client is registered with.
    pub async fn post_form(
        &self,
        url: &str,
        form: &[(&str, &str)],
        provider: &IdentityProvider,
        methods: &[String],
    ) -> Result<Value, Failed> {
        let (id, secret, target) = (&*provider.client_id, &*provider.client_secret, safe_url(url)?);
        let request = |credentials: &[(&str, &str)]| {
            self.0
                .post(target.clone())
                .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
                .body(form_encoded(&[form, credentials].concat()))
        };
        if secret.is_empty() {
            return send(url, request(&[("client_id", id)])).await;
        }
        if methods.is_empty() || methods.iter().any(|method| method == "client_secret_basic") {
            // RFC 6749 §2.3.1 encodes both as in a form.
            let encoded = |text: &str| form_encoded(&[("", text)]).split_off(1);
            match send(url, request(&[]).basic_auth(encoded(id), Some(encoded(secret)))).await {
                Err(Failed::Refused { code, .. })
                    if WRONG_METHOD_CODES.contains(&code.as_str()) => {}
                answer => return answer,
            }
        }
        send(url, request(&[("client_id", id), ("client_secret", secret)])).await
    }
}

async fn send(url: &str, request: RequestBuilder) -> Result<Value, Failed> {
    let unreachable = |why: String| Failed::Unreachable(format!("{url}: {why}"));
    let response = request.send().await.map_err(|error| unreachable(cause(&error)))?;
    let (head, body) = http::Response::from(response).into_parts();
    let body = Limited::new(body, BODY_BYTES_MAX)
        .collect()
        .await
        .map_err(|error| unreachable(cause(&*error)))?;
    let answer: Value = serde_json::from_slice(&body.to_bytes()).unwrap_or_default();
    match answer["error"].as_str() {
        Some(error) if head.status.is_client_error() => Err(Failed::Refused {
            code: error.to_owned(),
            description: bare(answer["error_description"].as_str().unwrap_or(error)),
        }),
        _ if head.status.is_success() && answer.is_object() => Ok(answer),
        _ => Err(unreachable(format!(
            "the response with status {} is not what OpenID Connect expects",
            head.status
        ))),
    }
}
