//! Requests to receivers. No error contains the URL or the answer, which may repeat the URL.

use std::time::Duration;

use reqwest::{Client, StatusCode, Url, header::RETRY_AFTER, redirect::Policy};
use skep_ca::error_text::cause;

use crate::mail::{Mailer, is_mail};

/// Shorter than the timeout of a command.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

pub struct Request {
    pub url: String,
    pub headers: Vec<(&'static str, String)>,
    /// `None` for a GET.
    pub body: Option<String>,
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum SendError {
    #[error("the leader cannot reach the receiver: {0}")]
    Unreachable(String),
    #[error("the receiver answered {status}")]
    Refused { status: StatusCode, retry_after: Option<Duration> },
    #[error("the mail server answered {code}; {advice}")]
    MailRefused { code: String, advice: &'static str },
}

#[async_trait::async_trait]
pub trait Transport: Send + Sync {
    async fn send(&self, request: Request) -> Result<(), SendError>;
}

/// Sends by HTTP or SMTP, as the URL says.
pub struct Network;

#[async_trait::async_trait]
impl Transport for Network {
    async fn send(&self, Request { url, headers, body }: Request) -> Result<(), SendError> {
        if let Some(url) = Url::parse(&url).ok().filter(is_mail) {
            let mailer =
                Mailer::new(&url).map_err(|error| SendError::Unreachable(error.to_string()))?;
            let subject = headers.iter().find(|(name, _)| *name == "subject");
            let subject = subject.map_or("", |(_, value)| value.as_str());
            return mailer.send(subject, body.unwrap_or_default()).await;
        }
        let failed = |error: reqwest::Error| SendError::Unreachable(cause(&error.without_url()));
        let mut builder =
            Client::builder().redirect(Policy::none()).timeout(REQUEST_TIMEOUT).user_agent("skep");
        if url.starts_with("http:") {
            // It is in the local network, and the machine may have no CAs.
            builder = builder.no_proxy().tls_certs_only([]);
        }
        // This reads the CAs of the machine.
        let built = skep_host::spawn_blocking(|| builder.build()).await;
        let client =
            built.map_err(|error| SendError::Unreachable(error.to_string()))?.map_err(failed)?;
        let mut request = match body {
            Some(body) => client.post(url).body(body),
            None => client.get(url),
        };
        for (name, value) in headers {
            request = request.header(name, value);
        }
        let response = request.send().await.map_err(failed)?;
        if response.status().is_success() {
            return Ok(());
        }
        let seconds =
            response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
        Err(SendError::Refused {
            status: response.status(),
            retry_after: seconds.map(Duration::from_secs),
        })
    }
}
