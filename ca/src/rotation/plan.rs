//! Plans the effect of a change of `ClusterSpec.ca_config` on the cluster's `RootCA`.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use skep_proto::swarmkit::{CaConfig, ExternalCa, RootCa as StoredRoot, RootRotation};

use crate::{
    NodeKey, RootCa,
    certificate::{Certificate, CertificateError},
    key::KeyError,
    root::{RootError, Signer},
};

/// Minimum remaining validity of a new root.
const VALIDITY_LEFT_MIN: Duration = Duration::from_secs(365 * 24 * 3600);

/// Why a change of the CA settings is rejected. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RotationRefusal {
    /// A key was given without its certificate.
    #[error("a signing CA key was given without its certificate; give the certificate, too")]
    KeyWithoutCertificate,
    /// The certificate is not a valid root.
    #[error("the signing CA certificate cannot be used: {0}")]
    Certificate(String),
    /// The key is invalid, or does not match the certificate.
    #[error("the signing CA key cannot be used: {0}")]
    Key(String),
    /// More than one certificate was given.
    #[error("the signing CA certificate must be a single certificate; {0} were given")]
    ManyCertificates(usize),
    /// The certificate has less than a year of validity left.
    #[error(
        "the signing CA certificate expires too soon: it must be valid for at least another year"
    )]
    ExpiresTooSoon,
    /// A new certificate with the old key is not a rotation.
    #[error("the new root CA has the same key as the current one; rotate to a new key")]
    SameKey,
    /// The root's key is not in the cluster, and no external CA is configured for it.
    #[error(
        "there is no external CA for the {0} root CA certificate, whose key is not in the swarm; name one"
    )]
    NoExternalCa(WhichRoot),
    /// Neither root's key is in the cluster, so the new root cannot be cross-signed.
    #[error(
        "rotating from one external root CA straight to another is not supported; rotate to one with a key in between"
    )]
    ExternalToExternal,
    /// An external CA's certificate cannot be parsed.
    #[error("the CA certificate of external CA {url} cannot be read")]
    ExternalCertificate {
        /// The external CA.
        url: String,
        /// The cause.
        source: CertificateError,
    },
    /// The cluster's current root is invalid.
    #[error("the swarm's current root CA cannot be used: {0}")]
    Current(String),
}

/// Which root an external CA signs for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhichRoot {
    /// The current root.
    Current,
    /// The root that a rotation in progress leads to.
    Next,
    /// The requested root.
    Desired,
}

impl std::fmt::Display for WhichRoot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            WhichRoot::Current => "current",
            WhichRoot::Next => "next",
            WhichRoot::Desired => "desired",
        })
    }
}

/// An external CA that must be reachable, with a certificate signed by `root`. One of the
/// candidates is enough; without one, the change is rejected.
#[derive(Clone, Debug, PartialEq)]
pub struct RequiredExternalCa {
    /// The root that the error message names.
    pub which: WhichRoot,
    /// The root as PEM.
    pub root: Bytes,
    /// The external CAs; at least one.
    pub candidates: Vec<ExternalCa>,
}

/// The effect of a change, provided that the required external CAs are reachable.
#[derive(Clone, Debug, PartialEq)]
pub struct RotationPlan {
    /// All of these requirements must be met.
    pub must_reach: Vec<RequiredExternalCa>,
    /// The change to make.
    pub step: RotationStep,
}

/// A change of the cluster's `RootCA`.
#[derive(Clone, Debug, PartialEq)]
pub enum RotationStep {
    /// Leaves the cluster's `RootCA` as it is.
    Keep,
    /// Replaces the cluster's `RootCA`: the key was exchanged, or a rotation cancelled.
    Install(StoredRoot),
    /// Generate a root, then continue as for [`RotationStep::Rotate`].
    Generate,
    /// Start a rotation to this root: have it cross-signed by the current signer
    /// ([`signs_locally`]) or by the current root's external CA, then call [`begin`].
    Rotate {
        /// The new root as PEM.
        certificate: Bytes,
        /// Its key as PEM; empty if an external CA has it.
        key: Bytes,
    },
}

/// Plans the change to the settings in `config`, for a cluster with the `RootCA` `current`.
pub fn decide(
    current: &StoredRoot,
    config: &CaConfig,
    now: SystemTime,
) -> Result<RotationPlan, RotationRefusal> {
    if config.signing_ca_cert.is_empty() && !config.signing_ca_key.is_empty() {
        return Err(RotationRefusal::KeyWithoutCertificate);
    }
    let current_certificates = certificates(&current.ca_cert)?;
    let external = ExternalSigners::new(config, &current_certificates)?;
    let has_key = |key: &Bytes| !key.is_empty();
    let desired =
        if config.signing_ca_cert.is_empty() { None } else { Some(desired(config, now)?) };
    let is_current = |certificate: &Certificate| current_certificates[..] == [certificate.clone()];

    let mut must_reach = Vec::new();
    if let Some(desired) = &desired
        && is_current(desired)
        && has_key(&config.signing_ca_key)
    {
        // The current root's key was provided, possibly in another format. It signs from now on,
        // whoever did before.
        return Ok(RotationPlan {
            must_reach,
            step: RotationStep::Install(with_current_key(current, config)),
        });
    }

    if !has_key(&current.ca_key) {
        let reach =
            external.signing_for(&current_certificates, &current.ca_cert, WhichRoot::Current)?;
        must_reach.push(reach);
    }

    let Some(desired) = desired else {
        if current.last_forced_rotation != config.force_rotate {
            return Ok(RotationPlan { must_reach, step: RotationStep::Generate });
        }
        if let Some(rotation) = current.root_rotation.as_ref().filter(|r| !has_key(&r.ca_key)) {
            let next = certificates(&rotation.ca_cert)?;
            must_reach.push(external.signing_for(&next, &rotation.ca_cert, WhichRoot::Next)?);
        }
        return Ok(RotationPlan { must_reach, step: RotationStep::Keep });
    };

    let certificate = config.signing_ca_cert.clone();
    let single = std::slice::from_ref(&desired);
    if !has_key(&config.signing_ca_key) {
        must_reach.push(external.signing_for(single, &certificate, WhichRoot::Desired)?);
    }
    if is_current(&desired) {
        return Ok(RotationPlan {
            must_reach,
            step: RotationStep::Install(with_current_key(current, config)),
        });
    }

    // The requested root is already the target of the rotation in progress. Only update its key.
    if let Some(rotation) = &current.root_rotation
        && certificates(&rotation.ca_cert)? == single
    {
        let rotation = RootRotation { ca_key: config.signing_ca_key.clone(), ..rotation.clone() };
        let root = StoredRoot {
            root_rotation: Some(rotation),
            last_forced_rotation: config.force_rotate,
            ..current.clone()
        };
        return Ok(RotationPlan { must_reach, step: RotationStep::Install(root) });
    }

    if current_certificates.iter().any(|c| c.public_key == desired.public_key) {
        return Err(RotationRefusal::SameKey);
    }
    if !has_key(&current.ca_key) && !has_key(&config.signing_ca_key) {
        return Err(RotationRefusal::ExternalToExternal);
    }
    let step = RotationStep::Rotate { certificate, key: config.signing_ca_key.clone() };
    Ok(RotationPlan { must_reach, step })
}

/// Returns the signer of the current root, if its key is in the cluster. Never returns the signer
/// of a rotation in progress, which nodes would not trust on its own.
pub fn signs_locally(current: &StoredRoot) -> Result<Option<Signer>, RootError> {
    if current.ca_key.is_empty() {
        return Ok(None);
    }
    Signer::from_pem(&current.ca_cert, &current.ca_key, Bytes::new()).map(Some)
}

/// Returns the cluster's `RootCA` with a new rotation to `certificate`, which replaces one in
/// progress. `cross_signed` is the new root signed by the current one. Join tokens and trust do not
/// change until the rotation is complete.
pub fn begin(
    current: &StoredRoot,
    certificate: Bytes,
    key: Bytes,
    cross_signed: Bytes,
    force_rotate: u64,
) -> StoredRoot {
    let rotation =
        RootRotation { ca_cert: certificate, ca_key: key, cross_signed_ca_cert: cross_signed };
    StoredRoot {
        root_rotation: Some(rotation),
        last_forced_rotation: force_rotate,
        ..current.clone()
    }
}

fn with_current_key(current: &StoredRoot, config: &CaConfig) -> StoredRoot {
    StoredRoot {
        ca_key: config.signing_ca_key.clone(),
        root_rotation: None,
        last_forced_rotation: config.force_rotate,
        ..current.clone()
    }
}

fn certificates(pem: &[u8]) -> Result<Vec<Certificate>, RotationRefusal> {
    Certificate::from_pem(pem).map_err(|error| RotationRefusal::Current(error.to_string()))
}

/// Validates the requested root: a single root certificate with a year of validity left, and a
/// matching key if there is one.
fn desired(config: &CaConfig, now: SystemTime) -> Result<Certificate, RotationRefusal> {
    let invalid = |error: RootError| RotationRefusal::Certificate(describe(&error));
    let root = RootCa::from_pem(config.signing_ca_cert.clone(), now).map_err(invalid)?;
    let [certificate] = root.certificates() else {
        return Err(RotationRefusal::ManyCertificates(root.certificates().len()));
    };
    if certificate.not_after < now + VALIDITY_LEFT_MIN {
        return Err(RotationRefusal::ExpiresTooSoon);
    }
    if !config.signing_ca_key.is_empty() {
        let key = NodeKey::from_pem(&config.signing_ca_key)
            .map_err(|error: KeyError| RotationRefusal::Key(error.to_string()))?;
        if certificate.public_key != key.public_key() {
            return Err(RotationRefusal::Key(RootError::KeyMismatch.to_string()));
        }
    }
    Ok(certificate.clone())
}

fn describe(error: &dyn std::error::Error) -> String {
    match error.source() {
        Some(source) => format!("{error}: {source}"),
        None => error.to_string(),
    }
}

/// The external CAs with the certificates that they sign for; by default, those of the current
/// root.
struct ExternalSigners<'a>(Vec<(Vec<Certificate>, &'a ExternalCa)>);

impl<'a> ExternalSigners<'a> {
    fn new(
        config: &'a CaConfig,
        current: &[Certificate],
    ) -> Result<ExternalSigners<'a>, RotationRefusal> {
        let signs_for = |ca: &ExternalCa| {
            if ca.ca_cert.is_empty() {
                Ok(current.to_vec())
            } else {
                Certificate::from_pem(&ca.ca_cert)
            }
        };
        let pair = |ca: &'a ExternalCa| match signs_for(ca) {
            Ok(certificates) => Ok((certificates, ca)),
            Err(source) => {
                Err(RotationRefusal::ExternalCertificate { url: ca.url.clone(), source })
            }
        };
        config.external_cas.iter().map(pair).collect::<Result<_, _>>().map(ExternalSigners)
    }

    fn signing_for(
        &self,
        wanted: &[Certificate],
        root: &Bytes,
        which: WhichRoot,
    ) -> Result<RequiredExternalCa, RotationRefusal> {
        let candidates: Vec<_> = self
            .0
            .iter()
            .filter(|(certificates, _)| certificates == wanted)
            .map(|(_, ca)| (*ca).clone())
            .collect();
        if candidates.is_empty() {
            return Err(RotationRefusal::NoExternalCa(which));
        }
        Ok(RequiredExternalCa { which, root: root.clone(), candidates })
    }
}
