//! The current signer: external CAs for the target root, or else the key in the cluster object.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use skep_ca::{
    Clock, Csr, Identity, RootCa, SecurityConfig,
    certificate::Certificate,
    external::{ExternalCas, ExternalError},
    root::{IssueError, LEAF_LIFETIME_DEFAULT, LEAF_LIFETIME_MIN, RootError},
};
use skep_proto::{
    prost_types,
    swarmkit::{CaConfig, Cluster},
};

/// Why a request is not signed.
#[derive(Debug, thiserror::Error)]
pub(super) enum SignError {
    /// Retry later, or on another manager.
    #[error("{0}")]
    Later(String),
    /// This request will never be signed.
    #[error("{0}")]
    Never(String),
}

/// The signer for one version of the cluster object.
pub(super) struct Signers {
    /// The trusted roots, with the local key if there is one.
    root: RootCa,
    external: Option<ExternalCas>,
    /// Appended to certificates of an external CA during a rotation.
    intermediates: Bytes,
    lifetime: Duration,
    clock: Clock,
}

impl Signers {
    pub(super) fn new(
        cluster: &Cluster,
        security: &SecurityConfig,
        clock: &Clock,
    ) -> Result<Signers, RootError> {
        let stored = cluster.root_ca.clone().unwrap_or_default();
        let config = cluster.spec.as_ref().and_then(|spec| spec.ca_config.clone());
        let config = config.unwrap_or_default();
        let root = RootCa::from_cluster(&stored, clock.now())?;
        let rotation = stored.root_rotation.as_ref();
        let wanted_root = rotation.map_or(&stored.ca_cert, |rotation| &rotation.ca_cert);
        let urls = urls_for(&config, wanted_root, &stored.ca_cert)?;
        let external = if urls.is_empty() {
            None
        } else {
            // An external CA's TLS certificate may be issued under the old root or the new one.
            let both = [&stored.ca_cert[..], b"\n", wanted_root].concat();
            let both = RootCa::from_pem(both.into(), clock.now())?;
            Some(ExternalCas::new(urls, &both, security))
        };
        Ok(Signers {
            root,
            external,
            intermediates: rotation
                .map(|rotation| rotation.cross_signed_ca_cert.clone())
                .unwrap_or_default(),
            lifetime: lifetime(config.node_cert_expiry.as_ref()),
            clock: clock.clone(),
        })
    }

    /// Whether signing uses an external CA, which takes time.
    pub(super) fn asks_external(&self) -> bool {
        self.external.is_some()
    }

    /// Signs with the local key. Takes a few hundred microseconds of CPU.
    pub(super) fn sign_locally(
        &self,
        csr: &Csr,
        identity: Identity,
        previous: &[u8],
    ) -> Result<Bytes, SignError> {
        let now = self.clock.now();
        let backdating = self.backdating(previous, now);
        let issued = self.root.issue(csr, identity, self.lifetime + backdating, now - backdating);
        issued.map_err(|error| match error {
            // Retry later: a key or an external CA may still be configured.
            IssueError::NoSigner => SignError::Later(error.to_string()),
            error => SignError::Never(with_source(&error)),
        })
    }

    /// Returns how far to backdate a renewed certificate: the age of the previous one. A clock that
    /// is ahead makes nodes renew, and they must still be able to connect once it is corrected.
    fn backdating(&self, previous: &[u8], now: SystemTime) -> Duration {
        // Do not backdate during a rotation, whose intermediate certificate was not valid yet.
        let chain = Certificate::from_pem(previous).ok().filter(|_| self.intermediates.is_empty());
        let Some(not_after) = chain.and_then(|chain| Some(chain.first()?.not_after)) else {
            return Duration::ZERO;
        };
        self.lifetime
            .saturating_sub(not_after.duration_since(now).unwrap_or_default())
            .min(LEAF_LIFETIME_DEFAULT)
    }

    /// Has an external CA sign. Safe to drop.
    pub(super) async fn sign_externally(
        &self,
        csr: &Csr,
        identity: Identity,
    ) -> Result<Bytes, SignError> {
        let Some(external) = &self.external else {
            return self.sign_locally(csr, identity, &[]);
        };
        let mut chain = match external.issue(csr, identity).await {
            Ok(chain) => chain.to_vec(),
            Err(error @ (ExternalError::Refused { .. } | ExternalError::Unusable { .. })) => {
                return Err(SignError::Never(with_source(&error)));
            }
            Err(error) => return Err(SignError::Later(with_source(&error))),
        };
        if !chain.ends_with(b"\n") {
            chain.push(b'\n');
        }
        chain.extend_from_slice(&self.intermediates);
        match self.root.verify_pem(&chain, self.clock.now()) {
            Ok(_) => Ok(chain.into()),
            Err(error) => Err(SignError::Never(with_source(&error))),
        }
    }
}

/// Returns the URLs of the external CAs that sign for the root in `wanted_root`. A CA that
/// names no root signs for the current one.
fn urls_for(
    config: &CaConfig,
    wanted_root: &[u8],
    current: &[u8],
) -> Result<Vec<String>, RootError> {
    let wanted_root = Certificate::from_pem(wanted_root)?;
    let current = Certificate::from_pem(current)?;
    let signs_for_wanted = |ca_cert: &[u8]| {
        if ca_cert.is_empty() {
            current == wanted_root
        } else {
            // An unreadable certificate was already refused when the settings were changed.
            Certificate::from_pem(ca_cert).is_ok_and(|certificates| certificates == wanted_root)
        }
    };
    let matching = config.external_cas.iter().filter(|ca| signs_for_wanted(&ca.ca_cert));
    Ok(matching.map(|ca| ca.url.clone()).collect())
}

/// Returns the configured certificate lifetime, or the default if the value is missing or invalid.
fn lifetime(value: Option<&prost_types::Duration>) -> Duration {
    let lifetime = value.and_then(|value| Duration::try_from(*value).ok());
    lifetime.filter(|lifetime| *lifetime >= LEAF_LIFETIME_MIN).unwrap_or(LEAF_LIFETIME_DEFAULT)
}

pub(super) fn with_source(error: &dyn std::error::Error) -> String {
    match error.source() {
        Some(source) => format!("{error}: {source}"),
        None => error.to_string(),
    }
}
