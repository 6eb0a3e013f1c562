//! Requests to receivers. No error contains the URL or the answer, which may repeat the URL.

use std::time::Duration;

use reqwest::{Client, StatusCode, Url, header::RETRY_AFTER, redirect::Policy};
use skep_ca::error_text::cause;
use skep_proto::skep::RefusedRecipient;

use crate::mail::{Mailer, is_mail, refusal_text};

pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// A lost heartbeat must leave time for the next one.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(10);
/// A receiver may act on a message before it answers, so each timeout can cause a copy.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(3 * 60);

pub struct Request {
    pub url: String,
    pub headers: Vec<(&'static str, String)>,
    /// `None` for a GET.
    pub body: Option<String>,
    /// The addresses that get a mail. Empty for all those of the URL.
    pub recipients: Vec<String>,
}

impl Request {
    pub fn new(url: String, headers: Vec<(&'static str, String)>, body: Option<String>) -> Request {
        Request { url, headers, body, recipients: Vec::new() }
    }

    /// Returns the value of a header, or an empty string if it is missing.
    pub fn header(&self, name: &str) -> &str {
        self.headers.iter().find(|(key, _)| *key == name).map_or("", |(_, value)| value)
    }

    /// Returns how long an HTTP receiver may take to answer this request.
    pub fn timeout(&self) -> Duration {
        if self.body.is_some() { MESSAGE_TIMEOUT } else { HEARTBEAT_TIMEOUT }
    }
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum SendError {
    #[error("the leader cannot reach the receiver: {0}")]
    Unreachable(String),
    #[error("the receiver answered {status}")]
    Refused { status: StatusCode, retry_after: Option<Duration> },
    #[error("the mail server answered {code}; {advice}")]
    MailRefused { code: String, advice: &'static str },
    #[error("{}", refusal_text(.0))]
    RecipientsRefused(Vec<RefusedRecipient>),
}

#[async_trait::async_trait]
pub trait Transport: Send + Sync {
    /// Returns the recipients that a mail server has refused. The others have the message.
    async fn send(&self, request: Request) -> Result<Vec<RefusedRecipient>, SendError>;
}

/// Sends by HTTP or SMTP, as the URL says.
pub struct Network;

#[async_trait::async_trait]
impl Transport for Network {
    async fn send(&self, request: Request) -> Result<Vec<RefusedRecipient>, SendError> {
        if let Some(url) = Url::parse(&request.url).ok().filter(is_mail) {
            let mailer =
                Mailer::new(&url).map_err(|error| SendError::Unreachable(error.to_string()))?;
            return mailer.send(&request).await;
        }
        let timeout = request.timeout();
        let Request { url, headers, body, .. } = request;
        let failed = |error: reqwest::Error| SendError::Unreachable(cause(&error.without_url()));
        let mut builder = Client::builder()
            .redirect(Policy::none())
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(timeout)
            .user_agent("skep");
        if url.starts_with("http:") {
            // A plain HTTP receiver is in the local network, and the machine may have no CA
            // certificates.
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
            return Ok(Vec::new());
        }
        let seconds =
            response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
        Err(SendError::Refused {
            status: response.status(),
            retry_after: seconds.map(Duration::from_secs),
        })
    }
}
