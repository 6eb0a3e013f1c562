//! Whether a certificate comes with that of its issuer.
//!
//! Roots are not known here, so a chain that ends after the first intermediate counts as complete.

use rustls_pki_types::{CertificateDer, pem::PemObject as _};
use skep_objects::quote::bare;
use skep_proto::skep::IssuedCertificate;
use skep_records::https::certificate;
use skep_store::Tables;
use x509_parser::{error::X509Error, parse_x509_certificate, prelude::X509Certificate};

use crate::error::Result;

/// A defect in the chain of an imported certificate.
pub enum Incomplete {
    /// The chain may be fine, because a private CA can sign with its root.
    Doubtful(String),
    /// The incomplete chain would replace a certificate that works.
    Harmful(String),
}

pub fn check(tables: &Tables, new: &IssuedCertificate, now: i64) -> Result<Option<Incomplete>> {
    if has_issuer(new) {
        return Ok(None);
    }
    let what = format!("the chain of {} lacks its issuer, {}", new.names[0], bare(&new.issuer));
    let advice = "also name the file with the issuer's certificate, even if that is a private root";
    // If the current one comes from the same issuer and lacks it too, nothing gets worse.
    let works = |old: &IssuedCertificate| {
        now < old.not_after && (has_issuer(old) || old.issuer != new.issuer)
    };
    for name in &new.names {
        let wildcard = name.split_once('.').map(|(_, parent)| format!("*.{parent}"));
        for served in std::iter::once(name).chain(&wildcard) {
            if certificate(tables, served)?.and_then(|record| record.issued).iter().any(works) {
                let why = format!("{what}, so it does not replace the certificate of {served}");
                return Ok(Some(Incomplete::Harmful(format!("{why}; {advice}"))));
            }
        }
    }
    Ok(Some(Incomplete::Doubtful(format!("{what}, so visitors may get a warning; {advice}"))))
}

/// Returns whether the chain includes the leaf's issuer. A self-signed certificate is its own
/// issuer.
fn has_issuer(issued: &IssuedCertificate) -> bool {
    let ders = Vec::from_iter(CertificateDer::pem_slice_iter(issued.chain.as_bytes()).flatten());
    let parsed = ders.iter().filter_map(|der| Some(parse_x509_certificate(der).ok()?.1));
    let chain = Vec::from_iter(parsed);
    chain.first().is_some_and(|leaf| chain.iter().any(|other| has_signed(other, leaf)))
}

/// Returns whether `issuer` has signed `leaf`. If the signature algorithm is not supported, only
/// the issuer's name is compared.
fn has_signed(issuer: &X509Certificate<'_>, leaf: &X509Certificate<'_>) -> bool {
    let verified = leaf.verify_signature(Some(issuer.public_key()));
    issuer.subject().as_raw() == leaf.issuer().as_raw()
        && !matches!(verified, Err(X509Error::SignatureVerificationError))
}
