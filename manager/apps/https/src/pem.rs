//! Reads a certificate with its key. Both are encoded again, so no other text reaches a proxy.

use rustls::sign::CertifiedKey;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _};
use skep_ca::pem::PemBlock;
use skep_objects::https::{NAMES_MAX, host_name};
use skep_proto::skep::IssuedCertificate;
use x509_parser::{extensions::GeneralName, parse_x509_certificate, prelude::X509Certificate};

use crate::error::{Result, invalid};

/// The maximum size of PEM text. Real chains have up to 10 KiB.
const PEM_BYTES_MAX: usize = 64 << 10;

pub fn read(text: &str, now: i64) -> Result<IssuedCertificate> {
    if text.len() > PEM_BYTES_MAX {
        return Err(invalid("the certificate with its chain and key is larger than 64 KiB"));
    }
    // `cat` joins two lines if the first file has no line end.
    let text = Vec::from_iter(text.lines().map(str::trim))
        .join("\n")
        .replace("-----BEGIN", "\n-----BEGIN");
    let key = private_key(&text)?;
    let chain = chain_of(&text, &key)?;
    let parsed = chain.iter().map(|der| parse_x509_certificate(der).map(|(_, parsed)| parsed));
    let parsed: Vec<_> = parsed
        .collect::<std::result::Result<_, _>>()
        .map_err(|_| invalid("a certificate is damaged"))?;
    let (leaf, validity) = (&parsed[0], parsed[0].validity());
    let key_label = match key {
        PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
        PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
        _ => "PRIVATE KEY",
    };
    Ok(IssuedCertificate {
        chain: chain.iter().map(|der| encode("CERTIFICATE", der)).collect(),
        key: encode(key_label, key.secret_der()),
        names: names(leaf)?,
        issuer: leaf.issuer().to_string(),
        serial: leaf.raw_serial_as_string().replace(':', ""),
        not_before: validity.not_before.timestamp(),
        not_after: validity.not_after.timestamp(),
        stored_at: now,
    })
}

fn private_key(text: &str) -> Result<PrivateKeyDer<'static>> {
    if text.contains("BEGIN ENCRYPTED") || text.contains("4,ENCRYPTED") {
        return Err(invalid("the key has a passphrase; remove it with 'openssl pkey'"));
    }
    let mut keys = PrivateKeyDer::pem_slice_iter(text.as_bytes());
    match (keys.next(), keys.next()) {
        (None, _) => Err(invalid("there is no private key in PEM form; also name the key's file")),
        (Some(Ok(key)), None) => Ok(key),
        (Some(Ok(_)), Some(Ok(_))) => {
            Err(invalid("there are several keys; import one certificate at a time"))
        }
        _ => Err(invalid("the PEM text is damaged or cut short")),
    }
}

/// Parses the certificate chain from PEM text, and puts the certificate that matches `key` first.
fn chain_of(text: &str, key: &PrivateKeyDer<'_>) -> Result<Vec<CertificateDer<'static>>> {
    let signer = skep_ca::provider().key_provider.load_private_key(key.clone_key());
    let signer = signer.map_err(|_| {
        invalid("the key is not supported; use ECDSA, or RSA with at least 2048 bits")
    })?;
    let mut chain = Vec::new();
    for der in CertificateDer::pem_slice_iter(text.as_bytes()).flatten() {
        if !chain.contains(&der) {
            chain.push(der);
        }
    }
    if chain.is_empty() {
        return Err(invalid("there is only a key; also name the certificate's file"));
    }
    let leaf = chain
        .iter()
        .position(|der| CertifiedKey::new(vec![der.clone()], signer.clone()).keys_match().is_ok());
    let leaf =
        leaf.ok_or_else(|| invalid("there is no X.509 v3 certificate that belongs to the key"))?;
    chain[..=leaf].rotate_right(1);
    Ok(chain)
}

fn names(leaf: &X509Certificate<'_>) -> Result<Vec<String>> {
    let extension = leaf.subject_alternative_name().ok().flatten();
    let mut names = Vec::new();
    for name in extension.iter().flat_map(|extension| &extension.value.general_names) {
        if let GeneralName::DNSName(name) = name
            && host_name(&name.replacen("*.", "a.", usize::from(name.starts_with('*')))).is_ok()
        {
            names.push(name.to_ascii_lowercase());
        }
    }
    names.sort_unstable();
    names.dedup();
    if !(1..=NAMES_MAX).contains(&names.len()) {
        return Err(invalid(format!(
            "the certificate must have 1 to {NAMES_MAX} host names in its subjectAltName"
        )));
    }
    Ok(names)
}

fn encode(label: &str, der: &[u8]) -> String {
    String::from_utf8_lossy(&PemBlock::new(label, der).encode()).into_owned()
}
