//! Client for external CAs: the CFSSL protocol, JSON over HTTPS, authenticated by the manager's
//! certificate.

use std::{io, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Method, Request, StatusCode, Uri, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, client::TlsStream};

use crate::{
    Clock, Credentials, Csr, Identity, NodeKey, Role, RootCa, SecurityConfig,
    certificate::{Certificate, CertificateError},
    identity::CA,
    key::KeyError,
};

/// Timeout of a request including connection and handshake.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of a response. A certificate and its chain take a few KiB.
const REPLY_LEN_MAX: usize = 256 << 10;
/// The profile for signing other CAs.
const CROSS_SIGN_PROFILE: &str = "CA";

/// Why an external CA provided no certificate.
#[derive(Debug, thiserror::Error)]
pub enum ExternalError {
    /// The URL does not have the form `https://HOST[:PORT]/PATH`.
    #[error("{url:?} is not the address of an external CA: expected https://HOST[:PORT]/PATH")]
    Url {
        /// The given URL.
        url: String,
    },
    /// The connection failed, or the CA's certificate is not signed by the root.
    #[error("cannot reach external CA {url}")]
    Connect {
        /// The external CA.
        url: String,
        /// The cause.
        source: io::Error,
    },
    /// The response was incomplete or invalid.
    #[error("external CA {url} did not answer properly: {reason}")]
    Exchange {
        /// The external CA.
        url: String,
        /// The cause.
        reason: String,
    },
    /// The CA rejected the request.
    #[error("external CA {url} refused to sign: {reason}")]
    Refused {
        /// The external CA.
        url: String,
        /// The CA's reason.
        reason: String,
    },
    /// The issued certificate does not match the request.
    #[error("external CA {url} issued a certificate that cannot be used: {reason}")]
    Unusable {
        /// The external CA.
        url: String,
        /// How the certificate differs from the request.
        reason: String,
    },
    /// This manager's key or certificate cannot be used.
    #[error("cannot prepare a request to an external CA")]
    Key(#[from] KeyError),
    /// No external CA is configured for this root.
    #[error("no external CA URLs")]
    NoUrls,
}

/// A client for the external CAs of a root.
#[derive(Clone)]
pub struct ExternalCas {
    urls: Vec<String>,
    tls: Arc<ClientConfig>,
    root: RootCa,
    clock: Clock,
}

#[derive(Serialize)]
struct SignRequest<'a> {
    hosts: Vec<&'a str>,
    certificate_request: &'a str,
    subject: Subject<'a>,
    #[serde(skip_serializing_if = "str::is_empty")]
    profile: &'a str,
}

#[derive(Serialize)]
struct Subject<'a> {
    #[serde(rename = "CN")]
    common_name: &'a str,
    names: Vec<Name<'a>>,
}

#[derive(Serialize)]
struct Name<'a> {
    #[serde(rename = "O")]
    organization: &'a str,
    #[serde(rename = "OU")]
    organizational_unit: &'a str,
}

#[derive(Deserialize)]
struct Reply {
    #[serde(default)]
    success: bool,
    result: Option<Signed>,
    #[serde(default)]
    errors: Vec<Message>,
}

#[derive(Deserialize)]
struct Signed {
    #[serde(default)]
    certificate: String,
}

#[derive(Deserialize)]
struct Message {
    #[serde(default)]
    message: String,
}

/// Why a certificate that an external CA returned cannot be used.
#[derive(Debug, thiserror::Error)]
enum Unusable {
    #[error("it is for another key")]
    OtherKey,
    #[error("it is for {0:?}")]
    OtherIdentity(Identity),
    #[error("it is not for the new root")]
    OtherRoot,
    #[error("it is no CA certificate")]
    NotCa,
    #[error("it is not signed by the current root")]
    OtherSigner,
    #[error(transparent)]
    Invalid(Box<dyn std::error::Error + Send + Sync>),
}

impl ExternalCas {
    /// Creates a client for the external CAs at `urls`. Their certificates must be signed by
    /// `root`; this manager authenticates with its current node certificate.
    pub fn new(urls: Vec<String>, root: &RootCa, security: &SecurityConfig) -> ExternalCas {
        let clock = security.clock().clone();
        let tls = client_config(root, &security.credentials(), &clock);
        ExternalCas { urls, tls, root: root.clone(), clock }
    }

    /// Requests a node certificate from each external CA in turn until one signs it. Returns a PEM
    /// chain that is valid under the root. Cancel-safe.
    pub async fn issue(&self, csr: &Csr, identity: Identity) -> Result<Bytes, ExternalError> {
        let public_key = csr.public_key().map_err(|error| ExternalError::Refused {
            url: String::new(),
            reason: error.to_string(),
        })?;

        let unit = identity.role.organizational_unit();
        let mut hosts = vec![unit, identity.node_id.as_str()];
        hosts.extend((identity.role == Role::Manager).then_some(CA));
        let request = SignRequest {
            hosts,
            certificate_request: &String::from_utf8_lossy(csr.pem()),
            subject: Subject {
                common_name: identity.node_id.as_str(),
                names: vec![Name {
                    organization: identity.cluster_id.as_str(),
                    organizational_unit: unit,
                }],
            },
            profile: "",
        };

        // The CA must certify exactly the requested key and identity, under this root.
        let check = |chain: &[Certificate]| {
            if chain[0].public_key != public_key {
                return Err(Unusable::OtherKey);
            }
            match Identity::from_certificate(&chain[0].der) {
                Ok(found) if found == identity => {}
                Ok(found) => return Err(Unusable::OtherIdentity(found)),
                Err(error) => return Err(Unusable::Invalid(error.into())),
            }
            self.root
                .verify(chain, self.clock.now())
                .map_err(|error| Unusable::Invalid(error.into()))
        };

        self.first_that_signs(&request, check).await
    }

    /// Requests a cross-signature of a new root from the current root's external CA. `key` is the
    /// new root's key. Returns PEM. Cancel-safe.
    pub async fn cross_sign(
        &self,
        root: &Certificate,
        key: &NodeKey,
    ) -> Result<Bytes, ExternalError> {
        let csr = key.request()?;
        let name = crate::identity::common_name(&root.der).unwrap_or_default();
        let request = SignRequest {
            hosts: Vec::new(),
            certificate_request: &String::from_utf8_lossy(csr.pem()),
            subject: Subject { common_name: &name, names: Vec::new() },
            profile: CROSS_SIGN_PROFILE,
        };
        let check = |chain: &[Certificate]| {
            let certified = &chain[0];
            if certified.public_key != root.public_key || certified.subject != root.subject {
                return Err(Unusable::OtherRoot);
            }
            if !certified.is_ca {
                return Err(Unusable::NotCa);
            }
            if !self.root.certificates().iter().any(|c| certified.verify_signed_by(c).is_ok()) {
                return Err(Unusable::OtherSigner);
            }
            Ok(())
        };
        self.first_that_signs(&request, check).await
    }

    /// Checks that one of the external CAs is reachable and that its certificate is signed by the
    /// root. Otherwise returns the last error.
    pub async fn check_reachable(&self) -> Result<(), ExternalError> {
        let mut last = ExternalError::NoUrls;
        for url in &self.urls {
            match self.connect(url).await {
                Ok(_) => return Ok(()),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    async fn first_that_signs(
        &self,
        request: &SignRequest<'_>,
        check: impl Fn(&[Certificate]) -> Result<(), Unusable>,
    ) -> Result<Bytes, ExternalError> {
        let body = Bytes::from(serde_json::to_vec(request).expect("strings serialize"));
        let mut last = ExternalError::NoUrls;
        for url in &self.urls {
            let signed = self.post(url, body.clone()).await.and_then(|pem| {
                let chain = Certificate::from_pem(&pem)
                    .map_err(|e: CertificateError| Unusable::Invalid(e.into()));
                let checked = chain.and_then(|chain| check(&chain));
                match checked {
                    Ok(()) => Ok(pem),
                    Err(reason) => Err(ExternalError::Unusable {
                        url: url.clone(),
                        reason: reason.to_string(),
                    }),
                }
            });
            match signed {
                Ok(pem) => return Ok(pem),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    async fn post(&self, url: &str, body: Bytes) -> Result<Bytes, ExternalError> {
        let exchange = async {
            let (stream, uri) = self.connect(url).await?;
            self.exchange(url, stream, &uri, body).await
        };
        match tokio::time::timeout(REQUEST_TIMEOUT, exchange).await {
            Ok(answer) => answer,
            Err(_) => Err(broken(url, "no answer within five seconds")),
        }
    }

    async fn exchange(
        &self,
        url: &str,
        stream: TlsStream<TcpStream>,
        uri: &Uri,
        body: Bytes,
    ) -> Result<Bytes, ExternalError> {
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
            .await
            .map_err(|error| broken(url, &error.to_string()))?;

        let request = Request::builder()
            .method(Method::POST)
            .uri(uri.path_and_query().map_or("/", |path| path.as_str()))
            .header(header::HOST, uri.authority().map_or("", |authority| authority.as_str()))
            .header(header::CONTENT_TYPE, "application/json")
            .body(Full::new(body))
            .map_err(|error| broken(url, &error.to_string()))?;

        let asked = async {
            let response = sender
                .send_request(request)
                .await
                .map_err(|error| broken(url, &error.to_string()))?;
            let status = response.status();
            let body = Limited::new(response.into_body(), REPLY_LEN_MAX).collect().await;
            let body = body.map_err(|error| broken(url, &error.to_string()))?.to_bytes();
            read_reply(url, status, &body)
        };

        // The connection must be polled along with the request, and is dropped with it.
        tokio::pin!(asked);
        tokio::select! {
            answer = &mut asked => answer,
            ended = connection => match ended {
                Ok(()) => asked.await,
                Err(error) => Err(broken(url, &error.to_string())),
            },
        }
    }

    async fn connect(&self, url: &str) -> Result<(TlsStream<TcpStream>, Uri), ExternalError> {
        let invalid = || ExternalError::Url { url: url.to_owned() };
        let uri: Uri = url.parse().map_err(|_| invalid())?;
        let host = uri.host().ok_or_else(invalid)?.trim_matches(['[', ']']).to_owned();
        if uri.scheme_str() != Some("https") {
            return Err(invalid());
        }
        let port = uri.port_u16().unwrap_or(443);
        let name = ServerName::try_from(host.clone()).map_err(|_| invalid())?;
        let connecting = async {
            let tcp = TcpStream::connect((host.as_str(), port)).await?;
            TlsConnector::from(Arc::clone(&self.tls)).connect(name, tcp).await
        };
        let connected = tokio::time::timeout(REQUEST_TIMEOUT, connecting).await;
        let connected = connected
            .unwrap_or_else(|_| Err(io::Error::new(io::ErrorKind::TimedOut, "connect timed out")));
        match connected {
            Ok(stream) => Ok((stream, uri)),
            Err(source) => Err(ExternalError::Connect { url: url.to_owned(), source }),
        }
    }
}

/// Builds the TLS client configuration under `root`, for HTTP/1.1.
fn client_config(root: &RootCa, credentials: &Credentials, clock: &Clock) -> Arc<ClientConfig> {
    let mut config = (*crate::tls::client_config_under(root, credentials, clock)).clone();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Arc::new(config)
}

fn read_reply(url: &str, status: StatusCode, body: &[u8]) -> Result<Bytes, ExternalError> {
    // CFSSL gives its reason in the body, whatever the status code.
    let Ok(reply) = serde_json::from_slice::<Reply>(body) else {
        return Err(broken(url, &format!("HTTP status {status}, and no CFSSL reply")));
    };
    match reply.result.filter(|_| reply.success && status.is_success()) {
        Some(signed) if !signed.certificate.is_empty() => Ok(signed.certificate.into()),
        _ => {
            let words: Vec<_> = reply.errors.into_iter().map(|error| error.message).collect();
            let reason = if words.is_empty() {
                format!("HTTP status {status}, without a reason")
            } else {
                words.join("; ")
            };
            Err(ExternalError::Refused { url: url.to_owned(), reason })
        }
    }
}

fn broken(url: &str, reason: &str) -> ExternalError {
    ExternalError::Exchange { url: url.to_owned(), reason: reason.to_owned() }
}
