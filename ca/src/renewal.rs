//! Certificate renewal: the loop that requests a node's next certificate, and its schedule.
//!
//! It renews on schedule, on request (when the CA is rotated), and until the certificate has the
//! role that the node was given. A new certificate is stored before it is used.

pub mod schedule;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use skep_work::Activity;
use tokio::sync::watch;

use crate::{
    CertificateFolder, KeyFile, Role, RootCa, SecurityConfig,
    backoff::Backoff,
    enroll::{self, EnrollError, Managers},
    error_text::chain,
    files::FileError,
    key_file::KeyFileError,
    root::RootError,
    tls::SecurityError,
};

/// Delay before an urgent renewal. A role change arrives as several events, and all should arrive
/// before the request.
const SETTLE: Duration = Duration::from_millis(500);

/// Why a renewal failed. It will be retried.
#[derive(Debug, thiserror::Error)]
pub enum RenewError {
    /// No certificate was obtained.
    #[error(transparent)]
    Enroll(#[from] EnrollError),
    /// The new certificate could not be stored.
    #[error(transparent)]
    KeyFile(#[from] KeyFileError),
    /// The new certificate was rejected by this node's TLS configuration.
    #[error(transparent)]
    Security(#[from] SecurityError),
    /// The cluster has not granted the role yet.
    #[error("the renewed certificate still says {found}; {expected} is not granted yet")]
    Role {
        /// The requested role.
        expected: Role,
        /// The role in the certificate.
        found: Role,
    },
}

/// The requests to the loop since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct RenewalRequest {
    /// Number of requests to renew at once.
    forced: u64,
    /// Renew until the certificate has this role.
    role: Option<Role>,
}

/// Sends requests to a renewal loop. Clones refer to the same loop.
#[derive(Clone, Debug)]
pub struct Renewals(Arc<watch::Sender<RenewalRequest>>);

impl Default for Renewals {
    fn default() -> Renewals {
        Renewals(Arc::new(watch::Sender::new(RenewalRequest::default())))
    }
}

impl Renewals {
    /// Renews now, because the CA requests it.
    pub fn renew_now(&self) {
        self.0.send_modify(|request| request.forced += 1);
    }

    /// Makes the loop renew until the certificate has this role. Has no effect if this role is
    /// expected already.
    pub fn expect_role(&self, role: Role) {
        self.0.send_if_modified(|request| request.role.replace(role) != Some(role));
    }
}

/// Renews the node's certificate for as long as it is polled. Failures are logged and retried. If
/// the future is dropped during a renewal, the new certificate may be on disk but not in use; a
/// restart loads it. Without a key file, the identity exists in memory only.
pub async fn run(
    security: SecurityConfig,
    key_file: impl Into<Option<KeyFile>>,
    managers: Arc<dyn Managers>,
    renewals: Renewals,
) {
    let key_file = key_file.into();
    let mut requests = renewals.0.subscribe();
    let mut backoff = Backoff::new(schedule::BACKOFF);
    let mut served = 0;
    loop {
        let request = *requests.borrow_and_update();
        let wants_role = request.role.is_some_and(|role| role != security.identity().role);
        let urgent = request.forced != served || wants_role;
        let (not_before, not_after) = security.credentials().validity();
        let now = security.clock().now();

        let pause = async {
            match backoff.failures() {
                // A short delay on tokio's timer. The other deadlines are wall-clock dates.
                0 if urgent => tokio::time::sleep(SETTLE).await,
                0 => {
                    let random = rand::random();
                    let wait = schedule::until_renewal(not_before, not_after, now, random);
                    let wait = skep_work::long_timers::scaled(wait);
                    // Not `sleep`: a clock that jumped since `now` was read would add its jump to
                    // the wait.
                    security.clock().sleep_until(now + wait).await;
                }
                _ => security.clock().sleep(backoff.delay(rand::random())).await,
            }
        };

        tokio::select! {
            () = pause => {}
            _ = requests.changed() => {
                backoff.reset();
                continue;
            }
        }

        let remote_only = backoff.failures() > 0;
        match renew(&security, key_file.as_ref(), &*managers, remote_only, request.role).await {
            Ok(()) => {
                served = request.forced;
                backoff.reset();
                Activity::CertificateRenewal.succeeded();
                tracing::info!(identity = ?security.identity(), "node certificate renewed");
            }
            Err(error) => {
                if matches!(error, RenewError::Role { .. }) {
                    served = request.forced;
                }
                backoff.failed();
                tracing::warn!(failing = Activity::CertificateRenewal.id(), error = %chain(&error), "node certificate not renewed; will try again");
            }
        }
    }
}

/// Renews once: gets a new key and certificate, stores them (if there is a key file), and activates
/// them.
pub async fn renew(
    security: &SecurityConfig,
    key_file: Option<&KeyFile>,
    managers: &dyn Managers,
    remote_only: bool,
    expected: Option<Role>,
) -> Result<(), RenewError> {
    let enrolled = enroll::renew(managers, security, remote_only).await?;
    let found = enrolled.credentials.identity().role;
    if let Some(key_file) = key_file {
        let (key_file, enrolled) = (key_file.clone(), enrolled.clone());
        let write = move || key_file.replace_credentials(enrolled.credentials, Some(enrolled.kek));
        skep_host::spawn_blocking(write).await.expect("writing a key file does not panic")?;
    }
    security.replace_credentials(enrolled.credentials)?;
    match expected {
        Some(expected) if expected != found => Err(RenewError::Role { expected, found }),
        _ => Ok(()),
    }
}

/// Why a new root was not adopted.
#[derive(Debug, thiserror::Error)]
pub enum AdoptRootError {
    /// The announced root is not valid.
    #[error("the swarm's new root CA cannot be used")]
    Root(#[from] RootError),
    /// This node's certificate is not valid under the new root.
    #[error("the swarm's new root CA does not cover this node's certificate")]
    Security(#[from] SecurityError),
    /// The new root could not be stored.
    #[error(transparent)]
    File(#[from] FileError),
}

/// Adopts the root announced by a manager, if it differs from the current one and this node's
/// certificate is valid under it. Returns whether it did. Blocks on the disk.
pub fn adopt_root(
    security: &SecurityConfig,
    folder: &CertificateFolder,
    pem: &Bytes,
) -> Result<bool, AdoptRootError> {
    if pem.is_empty() || security.root().pem() == pem {
        return Ok(false);
    }
    let root = RootCa::from_pem(pem.clone(), security.clock().now())?;
    root.verify(security.credentials().chain(), security.clock().now())
        .map_err(SecurityError::from)?;

    // The root is stored before it is used. Otherwise, after a failed write, the node would renew
    // its certificate under a root that it no longer has at its next start.
    folder.write_root(&root)?;
    security.replace_root(root)?;
    Ok(true)
}
