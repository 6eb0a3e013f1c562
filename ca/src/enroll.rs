//! Obtains a node's certificate: downloads the root that the join token pins, requests a
//! certificate, and waits for it. A renewal is the same request, authenticated by the current
//! certificate instead of a token.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use rustls::ClientConfig;
use skep_proto::swarmkit::{
    GetRootCaCertificateRequest, GetUnlockKeyRequest, IssueNodeCertificateRequest,
    NodeCertificateStatusRequest, ca_client::CaClient, issuance_status::State,
    node_ca_client::NodeCaClient, node_spec::Availability,
};
use tonic::{Code, Status, transport::Channel};

use crate::{
    Clock, Credentials, Identity, JoinToken, Kek, NodeKey, PeerName, Role, RootCa, RootDigest,
    SecurityConfig, UnlockKey,
    backoff::{Backoff, Policy},
    connect::{ConnectError, Dial},
    key::KeyError,
    root::{RootError, VerifyError},
    tls::{self, SecurityError},
};

/// Attempts to download the root: about ten seconds, for managers that are just starting.
const DOWNLOAD_ATTEMPTS: usize = 5;
const DOWNLOAD_INTERVAL: Duration = Duration::from_secs(2);
/// Timeout of a call. A certificate status that is still pending is requested again.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Limits of the backoff between polls for the certificate.
const POLL_BACKOFF_MIN: Duration = Duration::from_secs(1);
const POLL_BACKOFF_MAX: Duration = Duration::from_secs(30);
/// Consecutive calls without an answer before another manager is asked.
const UNANSWERED_MAX: u32 = 2;
/// Number of polls that show the certificate of another request before this one fails. The first
/// ones may come from a manager that lags.
const ANSWERS_TO_ANOTHER_MAX: u32 = 3;
/// Attempts per request. After that the caller's own backoff applies.
const ISSUE_ATTEMPTS: usize = 5;

/// Provides connections to managers.
pub trait Managers: Send + Sync + 'static {
    /// Returns a channel to a manager, with this TLS configuration and name. Alternates between
    /// managers if there are several. Unless `remote_only` is set, the channel may lead to this
    /// node's own control socket.
    fn channel(
        &self,
        tls: Arc<ClientConfig>,
        name: PeerName,
        remote_only: bool,
    ) -> BoxFuture<'_, Result<Channel, ConnectError>>;
}

/// Managers at fixed addresses (`HOST:PORT`), used in turn.
#[derive(Debug)]
pub struct Remotes {
    addrs: Vec<String>,
    next: std::sync::atomic::AtomicUsize,
}

impl Remotes {
    /// Creates the list. Without at least one address, every request for a channel fails.
    pub fn new(addrs: Vec<String>) -> Remotes {
        Remotes { addrs, next: 0.into() }
    }
}

impl Managers for Remotes {
    fn channel(
        &self,
        tls: Arc<ClientConfig>,
        name: PeerName,
        _: bool,
    ) -> BoxFuture<'_, Result<Channel, ConnectError>> {
        let turn = self.next.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let addr = self.addrs.get(turn % self.addrs.len().max(1));
        Box::pin(async move {
            let addr = addr.ok_or(ConnectError::Address { addr: String::new() })?;
            Dial::new(tls, name).connect(addr).await
        })
    }
}

/// Why the root could not be downloaded.
#[derive(Debug, thiserror::Error)]
pub enum DownloadError {
    /// No manager was reachable.
    #[error("cannot download the root CA")]
    Connect(#[from] ConnectError),
    /// A manager rejected the call.
    #[error("cannot download the root CA: {}", .0.message())]
    Call(#[source] Box<Status>),
    /// The digest does not match the token: another cluster, or a man in the middle.
    #[error(
        "remote CA does not match fingerprint: the join token expects {expected}, the manager serves {found}. \
         Check that address and token belong to the same swarm, and that the token has not been rotated away"
    )]
    Fingerprint {
        /// The digest in the token.
        expected: RootDigest,
        /// The digest of the downloaded root.
        found: RootDigest,
    },
    /// The digest matches, but the root is invalid.
    #[error("the swarm's root CA cannot be used")]
    Root(#[from] RootError),
}

/// Downloads the root without verifying the manager. Its digest must match `expected`, which comes
/// from the join token; without one, any root is trusted. Makes five attempts, two seconds apart.
/// Cancel-safe.
pub async fn download_root(
    managers: &dyn Managers,
    expected: Option<RootDigest>,
    clock: &Clock,
) -> Result<RootCa, DownloadError> {
    let mut attempt = 1;
    loop {
        let error = match download_once(managers, expected, clock).await {
            Ok(root) => return Ok(root),
            // A retry cannot change the result.
            Err(error @ (DownloadError::Root(_) | DownloadError::Fingerprint { .. })) => {
                return Err(error);
            }
            Err(error) => error,
        };
        if attempt == DOWNLOAD_ATTEMPTS {
            return Err(error);
        }
        attempt += 1;
        tokio::time::sleep(DOWNLOAD_INTERVAL).await;
    }
}

async fn download_once(
    managers: &dyn Managers,
    expected: Option<RootDigest>,
    clock: &Clock,
) -> Result<RootCa, DownloadError> {
    let tls = tls::unverified_client_config();
    let channel = managers.channel(tls, PeerName::Manager, true).await?;
    let call = async {
        CaClient::new(channel).get_root_ca_certificate(GetRootCaCertificateRequest {}).await
    };
    let pem = timed(call).await.map_err(|s| DownloadError::Call(Box::new(s)))?.certificate;
    let found = RootDigest::of(&pem);
    match expected {
        Some(expected) if expected != found => Err(DownloadError::Fingerprint { expected, found }),
        _ => Ok(RootCa::from_pem(pem, clock.now())?),
    }
}

/// Why no certificate was obtained.
#[derive(Debug, thiserror::Error)]
pub enum EnrollError {
    /// Generating a key failed.
    #[error("cannot make a key for the node")]
    Key(#[from] KeyError),
    /// No manager was reachable.
    #[error("cannot reach a manager for a certificate")]
    Connect(#[from] ConnectError),
    /// A manager rejected the request; the text has its reason.
    #[error("certificate request refused: {}", .0.message())]
    Refused(#[source] Box<Status>),
    /// The CA failed to sign.
    #[error("the swarm's CA could not issue a certificate: {0}")]
    Failed(String),
    /// The node was removed from the cluster.
    #[error("node {0} was removed from the swarm while it waited for its certificate")]
    Removed(String),
    /// The issued certificate is invalid.
    #[error("the issued certificate cannot be used")]
    Verify(#[from] VerifyError),
    /// The issued certificate is for another key, or contains no valid node identity.
    #[error("the issued certificate cannot be used")]
    Security(#[from] SecurityError),
    /// Requesting the unlock key failed.
    #[error("cannot get the unlock key that the node's key is to be sealed with: {}", .0.message())]
    UnlockKey(#[source] Box<Status>),
}

/// A new certificate with its key, and the key-encryption key for storing it.
#[derive(Clone, Debug)]
pub struct Enrolled {
    /// The certificate and key, verified under the root of the request.
    pub credentials: Credentials,
    /// The key-encryption key. Always empty for workers.
    pub kek: Kek,
}

/// Requests a node's first certificate with a join token. Resolves when it is issued, which may
/// take as long as the CA needs; drop the future to cancel. A node object created for it then stays
/// pending in the cluster.
pub async fn join(
    managers: &dyn Managers,
    root: &RootCa,
    token: &JoinToken,
    availability: Availability,
    clock: &Clock,
) -> Result<Enrolled, EnrollError> {
    let request = IssueNodeCertificateRequest {
        token: token.expose().to_owned(),
        availability: availability.into(),
        ..Default::default()
    };
    let tls = tls::anonymous_client_config(root, clock);
    obtain(
        managers,
        &DialOptions { tls, name: PeerName::Ca, remote_only: true },
        root,
        request,
        clock,
    )
    .await
}

/// Requests a replacement for the current certificate, with a new key. The caller stores and
/// activates it. Cancel-safe.
pub async fn renew(
    managers: &dyn Managers,
    security: &SecurityConfig,
    remote_only: bool,
) -> Result<Enrolled, EnrollError> {
    let dial = DialOptions { tls: security.client_config(), name: PeerName::Manager, remote_only };
    let request = IssueNodeCertificateRequest::default();
    obtain(managers, &dial, &security.root(), request, security.clock()).await
}

struct DialOptions {
    tls: Arc<ClientConfig>,
    name: PeerName,
    remote_only: bool,
}

async fn obtain(
    managers: &dyn Managers,
    dial: &DialOptions,
    root: &RootCa,
    mut request: IssueNodeCertificateRequest,
    clock: &Clock,
) -> Result<Enrolled, EnrollError> {
    let key = NodeKey::generate()?;
    let csr = key.request()?;
    request.csr = csr.pem().clone();
    let (node_id, channel) = issue(managers, dial, request).await?;
    let chain = wait_for(managers, dial, channel, &node_id, csr.pem()).await?;
    root.verify_pem(&chain, clock.now())?;
    let credentials = Credentials::new(chain, key)?;
    let kek = unlock_key(managers, root, &credentials, clock).await?;
    Ok(Enrolled { credentials, kek })
}

/// Sends the request. If a manager is unreachable or stopping, another one is tried. A rejection is
/// final.
async fn issue(
    managers: &dyn Managers,
    dial: &DialOptions,
    request: IssueNodeCertificateRequest,
) -> Result<(String, Channel), EnrollError> {
    let mut attempt = 1;
    loop {
        let remote_only = dial.remote_only || attempt > 1;
        let tls = Arc::clone(&dial.tls);
        let error = match managers.channel(tls, dial.name, remote_only).await {
            Ok(channel) => {
                let mut client = NodeCaClient::new(channel.clone());
                match timed(client.issue_node_certificate(request.clone())).await {
                    Ok(response) => return Ok((response.node_id, channel)),
                    Err(status) if is_final(&status) => {
                        return Err(EnrollError::Refused(Box::new(status)));
                    }
                    Err(status) => EnrollError::Refused(Box::new(status)),
                }
            }
            Err(error) => error.into(),
        };
        if attempt == ISSUE_ATTEMPTS {
            return Err(error);
        }
        attempt += 1;
        tokio::time::sleep(POLL_BACKOFF_MIN).await;
    }
}

/// Polls until the certificate for exactly this request is issued. Fails when another request has
/// taken its place.
async fn wait_for(
    managers: &dyn Managers,
    dial: &DialOptions,
    mut channel: Channel,
    node_id: &str,
    csr: &Bytes,
) -> Result<Bytes, EnrollError> {
    let mut backoff = Backoff::new(Policy::doubling(POLL_BACKOFF_MIN, POLL_BACKOFF_MAX));
    let mut unanswered = 0;
    let mut answers_to_another = 0;
    loop {
        let request = NodeCertificateStatusRequest { node_id: node_id.to_owned() };
        let mut client = NodeCaClient::new(channel.clone());
        match timed(client.node_certificate_status(request)).await {
            Ok(response) => {
                unanswered = 0;
                let certificate = response.certificate.unwrap_or_default();
                let status = response.status.unwrap_or_default();

                let ours = certificate.csr == *csr;
                match State::try_from(status.state) {
                    Ok(State::Issued | State::Rotate) if ours => return Ok(certificate.certificate),
                    Ok(State::Failed) if ours => return Err(EnrollError::Failed(status.err)),
                    Ok(State::Issued | State::Rotate | State::Failed) => answers_to_another += 1,
                    _ => {}
                }
                if answers_to_another == ANSWERS_TO_ANOTHER_MAX {
                    let why = "a later request for the same node has replaced this one";
                    return Err(EnrollError::Failed(why.to_owned()));
                }
            }
            Err(status) if status.code() == Code::NotFound => {
                return Err(EnrollError::Removed(node_id.to_owned()));
            }
            // A timeout is normal, because the manager holds the call until the certificate is
            // signed. But a manager that never answers may be frozen.
            Err(status)
                if status.code() == Code::DeadlineExceeded && unanswered < UNANSWERED_MAX =>
            {
                unanswered += 1;
                continue;
            }
            Err(_) => {
                unanswered = 0;
                let tls = Arc::clone(&dial.tls);
                if let Ok(another) = managers.channel(tls, dial.name, true).await {
                    channel = another;
                }
            }
        }
        tokio::time::sleep(backoff.failed()).await;
    }
}

/// Requests the cluster's unlock key for a new manager before its key is written, so that the key
/// is never stored in plain text in a locked cluster. Workers' keys are not encrypted.
async fn unlock_key(
    managers: &dyn Managers,
    root: &RootCa,
    credentials: &Credentials,
    clock: &Clock,
) -> Result<Kek, EnrollError> {
    let Identity { role, .. } = credentials.identity();
    if role == Role::Worker {
        return Ok(Kek::default());
    }
    let tls = tls::client_config_under(root, credentials, clock);
    let mut attempt = 1;
    loop {
        let asked = async {
            let channel = managers
                .channel(Arc::clone(&tls), PeerName::Ca, true)
                .await
                .map_err(|error| Status::unavailable(error.to_string()))?;
            timed(CaClient::new(channel).get_unlock_key(GetUnlockKeyRequest {})).await
        };
        match asked.await {
            Ok(response) => {
                let version = response.version.map_or(0, |version| version.index);
                return Ok(Kek { key: UnlockKey::from_raw(&response.unlock_key), version });
            }
            // A manager that does not support unlock keys has none.
            Err(status) if status.code() == Code::Unimplemented => return Ok(Kek::default()),
            Err(status) if attempt == ISSUE_ATTEMPTS => {
                return Err(EnrollError::UnlockKey(Box::new(status)));
            }
            Err(_) => attempt += 1,
        }
        tokio::time::sleep(POLL_BACKOFF_MIN).await;
    }
}

/// Returns whether a retry, or another manager, would give the same error.
fn is_final(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::InvalidArgument
            | Code::NotFound
            | Code::PermissionDenied
            | Code::Unauthenticated
            | Code::Unimplemented
    )
}

async fn timed<T>(
    call: impl Future<Output = Result<tonic::Response<T>, Status>>,
) -> Result<T, Status> {
    match tokio::time::timeout(CALL_TIMEOUT, call).await {
        Ok(answer) => answer.map(tonic::Response::into_inner),
        Err(_) => Err(Status::deadline_exceeded("no answer within five seconds")),
    }
}
