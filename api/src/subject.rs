//! Reads the subject of a peer's certificate, which TLS has already verified.

use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use crate::caller::{Caller, CallerKind};

/// Why a certificate does not identify a caller.
#[derive(Debug, thiserror::Error)]
pub enum SubjectError {
    /// The certificate cannot be parsed, although TLS accepted it.
    #[error("the peer's certificate cannot be read: {0}")]
    Unreadable(String),
    /// The certificate has no common name.
    #[error("the peer's certificate has no common name")]
    Nameless,
}

/// Returns the caller that a verified certificate identifies.
pub fn caller(
    certificate: &CertificateDer<'_>,
    remote_addr: impl Into<Arc<str>>,
) -> Result<Caller, SubjectError> {
    let (_, parsed) = X509Certificate::from_der(certificate)
        .map_err(|error| SubjectError::Unreadable(error.to_string()))?;
    let subject = parsed.subject();
    let text = |value: &x509_parser::x509::AttributeTypeAndValue<'_>| {
        value.as_str().unwrap_or_default().to_owned()
    };
    let node_id = subject.iter_common_name().map(text).next().unwrap_or_default();
    if node_id.is_empty() {
        return Err(SubjectError::Nameless);
    }
    Ok(Caller {
        node_id: node_id.into(),
        cluster_id: subject.iter_organization().map(text).next().unwrap_or_default().into(),
        units: subject.iter_organizational_unit().map(text).collect(),
        remote_addr: remote_addr.into(),
        kind: CallerKind::Certificate,
    })
}

/// Returns the subject of a verified certificate as text, such as `CN=alice, O=ops`, or `None` if
/// it cannot be parsed.
pub fn certificate_subject(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    Some(parsed.subject().to_string())
}
