//! The cluster's root CA: the trusted certificates and, on managers, the signing key.

mod signer;

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use rustls::{
    RootCertStore,
    server::{WebPkiClientVerifier, danger::ClientCertVerifier},
};
use rustls_pki_types::UnixTime;
use skep_proto::swarmkit;

use crate::{
    Csr, Identity, NodeKey, RootDigest,
    certificate::{self, Certificate, CertificateError},
    key::{CsrError, KeyError},
    provider,
    signature::SignatureError,
};
pub use signer::{LEAF_LIFETIME_DEFAULT, LEAF_LIFETIME_MIN, Signer};

/// Lifetime of a generated root: 20 years, like SwarmKit's.
pub const ROOT_LIFETIME: Duration = Duration::from_secs(630_720_000);
/// Backdating of a generated root, for peers with a slow clock.
const ROOT_BACKDATE: Duration = Duration::from_secs(65 * 60);
/// Length of a serial number: the maximum of RFC 5280.
const SERIAL_LEN: usize = 20;

/// Why a root CA is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RootError {
    /// The certificates cannot be parsed.
    #[error("root CA bundle cannot be read")]
    Certificate(#[from] CertificateError),
    /// The certificate at this position of the bundle is not a CA certificate.
    #[error("certificate {0} of the root CA bundle is not a CA certificate")]
    NotCa(usize),
    /// The certificate at this position has expired, or is not valid yet.
    #[error(
        "certificate {0} of the root CA bundle is not valid now; check its dates and this machine's clock"
    )]
    NotValidNow(usize),
    /// The algorithm or key is not accepted, or the self-signature is invalid.
    #[error("certificate {0} of the root CA bundle is not acceptable")]
    Signature(usize, #[source] SignatureError),
    /// The TLS library accepts none of the certificates as a trust anchor.
    #[error("root CA bundle cannot be trusted: {0}")]
    TrustAnchor(String),
    /// The signing key is invalid.
    #[error("signing key of the root CA cannot be used")]
    Key(#[from] KeyError),
    /// The signing key does not match the certificate.
    #[error("signing key does not belong to the root CA certificate")]
    KeyMismatch,
    /// Nodes would not trust certificates signed by this key.
    #[error("signing certificate does not chain to the root CA: {0}")]
    SignerUntrusted(String),
}

/// Why no certificate was issued.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IssueError {
    /// This node does not have the root's key: an external CA signs, or the node is not a manager.
    #[error("no signing key for the root CA on this node")]
    NoSigner,
    /// The request is invalid.
    #[error("certificate request refused")]
    Csr(#[from] CsrError),
    /// Signing failed.
    #[error("certificate could not be signed")]
    Key(#[from] KeyError),
    /// The issued certificate is not valid under the root.
    #[error("issued certificate does not verify under the root CA: {0}")]
    Untrusted(String),
}

/// Why a certificate is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VerifyError {
    /// The chain is empty.
    #[error("certificate chain is empty")]
    Empty,
    /// The certificate is not signed by this root, has expired, or is not a node certificate.
    #[error("certificate does not verify under the root CA: {0}")]
    Untrusted(String),
}

/// A cluster's root CA. The bundle's bytes are kept and served unchanged, because join tokens
/// contain their digest.
#[derive(Clone)]
pub struct RootCa {
    pem: Bytes,
    digest: RootDigest,
    certificates: Arc<[Certificate]>,
    trust: Arc<RootCertStore>,
    verifier: Arc<dyn ClientCertVerifier>,
    signer: Option<Arc<Signer>>,
}

impl RootCa {
    /// Generates a root with its signer: CN `swarm-ca`, ECDSA on P-256, valid for 20 years.
    pub fn generate(now: SystemTime) -> Result<RootCa, RootError> {
        let key = NodeKey::generate()?;
        let not_before = certificate::round_to_minute(now) - ROOT_BACKDATE;
        let der = certificate::self_signed_root(
            &key,
            &random_serial(),
            not_before,
            not_before + ROOT_LIFETIME,
        )?;
        let certificate = Certificate::from_der(der)?;
        let root = RootCa::from_pem(certificate.to_pem().into(), now)?;
        let signer = Signer::new(certificate, key, Bytes::new())?;
        root.with_signer(signer, now)
    }

    /// Loads a root from its PEM bundle. Each certificate must be a currently valid CA certificate
    /// with an accepted key and signature (RSA of at least 2048 bits, or ECDSA on P-256, P-384 or
    /// P-521; SHA-256 or stronger).
    pub fn from_pem(pem: Bytes, now: SystemTime) -> Result<RootCa, RootError> {
        let certificates = Certificate::from_pem(&pem)?;
        let mut trust = RootCertStore::empty();
        for (at, certificate) in certificates.iter().enumerate() {
            if !certificate.is_ca {
                return Err(RootError::NotCa(at));
            }
            if !certificate.is_valid_at(now) {
                return Err(RootError::NotValidNow(at));
            }
            let mut checked = certificate.check_algorithms();
            if certificate.issuer == certificate.subject {
                checked = checked.and_then(|()| certificate.verify_signed_by(certificate));
            }
            checked.map_err(|error| RootError::Signature(at, error))?;
            trust
                .add(certificate.der.clone())
                .map_err(|error| RootError::TrustAnchor(error.to_string()))?;
        }
        let trust = Arc::new(trust);
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(&trust), provider())
            .clear_root_hint_subjects()
            .allow_unauthenticated()
            .build()
            .map_err(|error| RootError::TrustAnchor(error.to_string()))?;
        let digest = RootDigest::of(&pem);
        Ok(RootCa { pem, digest, certificates: certificates.into(), trust, verifier, signer: None })
    }

    /// Loads the root from the cluster object, with its signer if the key is there. During a
    /// rotation, the signer has the new root's key, and adds the cross-signed certificate to each
    /// chain.
    pub fn from_cluster(root: &swarmkit::RootCa, now: SystemTime) -> Result<RootCa, RootError> {
        let trusted = RootCa::from_pem(root.ca_cert.clone(), now)?;
        let (certificate, key, intermediates) = match &root.root_rotation {
            Some(next) => (&next.ca_cert, &next.ca_key, next.cross_signed_ca_cert.clone()),
            None => (&root.ca_cert, &root.ca_key, Bytes::new()),
        };
        if key.is_empty() {
            return Ok(trusted);
        }
        trusted.with_signer(Signer::from_pem(certificate, key, intermediates)?, now)
    }

    /// Adds a signer, after checking that the certificates it signs would be trusted under this
    /// root.
    pub fn with_signer(mut self, signer: Signer, now: SystemTime) -> Result<RootCa, RootError> {
        signer.check_trusted_by(&self, now)?;
        self.signer = Some(Arc::new(signer));
        Ok(self)
    }

    /// Removes the signer, as on nodes that do not sign.
    pub fn without_signer(mut self) -> RootCa {
        self.signer = None;
        self
    }

    /// Returns the PEM bundle, exactly as it was loaded.
    pub fn pem(&self) -> &Bytes {
        &self.pem
    }

    /// Returns the digest of the PEM bundle.
    pub fn digest(&self) -> RootDigest {
        self.digest
    }

    /// Returns the bundle's certificates; there is at least one.
    pub fn certificates(&self) -> &[Certificate] {
        &self.certificates
    }

    /// Returns the signer, if this node has the root's key.
    pub fn signer(&self) -> Option<&Signer> {
        self.signer.as_deref()
    }

    /// Issues a certificate for the key of the request. Returns a PEM chain of the certificate and
    /// the signer's intermediates. It is valid from an hour ago, for peers with a slow clock, until
    /// `lifetime` from now.
    pub fn issue(
        &self,
        csr: &Csr,
        identity: Identity,
        lifetime: Duration,
        now: SystemTime,
    ) -> Result<Bytes, IssueError> {
        let signer = self.signer.as_ref().ok_or(IssueError::NoSigner)?;
        let chain = signer.issue(&csr.public_key()?, identity, lifetime, now)?;
        self.verify_pem(&chain, now).map_err(|error| IssueError::Untrusted(error.to_string()))?;
        Ok(chain)
    }

    /// Verifies a PEM chain, leaf first, and returns its certificates.
    pub fn verify_pem(
        &self,
        chain: &[u8],
        now: SystemTime,
    ) -> Result<Vec<Certificate>, VerifyError> {
        let chain = Certificate::from_pem(chain)
            .map_err(|error| VerifyError::Untrusted(error.to_string()))?;
        self.verify(&chain, now)?;
        Ok(chain)
    }

    /// Verifies a chain, leaf first: it must lead to this root through its intermediates, and be
    /// valid now.
    pub fn verify(&self, chain: &[Certificate], now: SystemTime) -> Result<(), VerifyError> {
        let (leaf, intermediates) = chain.split_first().ok_or(VerifyError::Empty)?;
        let intermediates: Vec<_> = intermediates.iter().map(|c| c.der.clone()).collect();
        let since_epoch = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        self.verifier
            .verify_client_cert(&leaf.der, &intermediates, UnixTime::since_unix_epoch(since_epoch))
            .map(|_| ())
            .map_err(|error| VerifyError::Untrusted(error.to_string()))
    }

    /// Finds the certificate that signed the leaf of `chain`, among the chain's intermediates and
    /// this root's certificates.
    pub fn issuer_of<'a>(&'a self, chain: &'a [Certificate]) -> Option<&'a Certificate> {
        let (leaf, intermediates) = chain.split_first()?;
        intermediates
            .iter()
            .chain(self.certificates.iter())
            .find(|candidate| leaf.verify_signed_by(candidate).is_ok())
    }

    pub(crate) fn trust(&self) -> Arc<RootCertStore> {
        Arc::clone(&self.trust)
    }

    pub(crate) fn verifier(&self) -> &Arc<dyn ClientCertVerifier> {
        &self.verifier
    }
}

impl std::fmt::Debug for RootCa {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let signs = if self.signer.is_some() { ", signs" } else { "" };
        write!(f, "RootCa({}{signs})", self.digest)
    }
}

/// Generates a serial number: a random positive number that takes exactly 20 bytes.
fn random_serial() -> [u8; SERIAL_LEN] {
    let mut serial = [0; SERIAL_LEN];
    aws_lc_rs::rand::fill(&mut serial).expect("the system's random source works");
    serial[0] = serial[0] & 0x7f | 0x40;
    serial
}
