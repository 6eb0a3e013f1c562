//! Issues the client certificates of users, and the server certificates that managers present to
//! them.

use std::{
    net::IpAddr,
    sync::Arc,
    time::{Duration, SystemTime},
};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, SanType,
};
use rustls::{
    RootCertStore, ServerConfig,
    server::{NoServerSessionStorage, WebPkiClientVerifier},
};
use rustls_pki_types::{CertificateDer, DnsName, PrivatePkcs8KeyDer};
use skep_proto::skep::UserAuthority;
use x509_parser::prelude::{FromDer as _, X509Certificate};
use zeroize::Zeroizing;

use super::tls::{MANAGER_NAME, USER_ALPN};
use crate::{pem::PemBlock, provider};

const DAY: Duration = Duration::from_secs(24 * 3600);

/// Lifetime of the CA. Clients pin it, so it must outlast all their credentials.
const CA_LIFETIME: Duration = DAY.saturating_mul(20 * 365);

/// Lifetime of a manager's server certificate. The manager issues itself a new one long before it
/// expires.
const SERVER_LIFETIME: Duration = DAY.saturating_mul(30);

/// Why a certificate cannot be made.
#[derive(Debug, thiserror::Error)]
#[error("the CA of users cannot issue a certificate: {0}")]
pub struct UserCaError(String);

fn failed(error: impl std::fmt::Display) -> UserCaError {
    UserCaError(error.to_string())
}

/// The CA of users, with its key.
pub struct UserCa {
    certificate: CertificateDer<'static>,
    issuer: Issuer<'static, KeyPair>,
}

/// A user's certificate and key.
pub struct ClientCertificate {
    /// The certificate in DER form.
    pub der: Vec<u8>,
    /// The certificate in PEM form.
    pub pem: String,
    /// The key in PEM form.
    pub key: Zeroizing<String>,
}

impl UserCa {
    /// Generates a CA, in the form in which it is stored.
    pub fn generate(now: SystemTime) -> Result<UserAuthority, UserCaError> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(failed)?;
        let mut params = params("skep-users", now, CA_LIFETIME);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let certificate = params.self_signed(&key).map_err(failed)?.der().to_vec().into();
        Ok(UserAuthority { certificate, key: key.serialize_der().into(), hosts: Vec::new() })
    }

    /// Reads a stored CA.
    pub fn open(stored: &UserAuthority) -> Result<UserCa, UserCaError> {
        let certificate = CertificateDer::from(stored.certificate.to_vec());
        let key = KeyPair::try_from(&*stored.key).map_err(failed)?;
        Ok(UserCa {
            issuer: Issuer::from_ca_cert_der(&certificate, key).map_err(failed)?,
            certificate,
        })
    }

    /// Returns the CA's certificate as PEM.
    pub fn pem(&self) -> String {
        String::from_utf8_lossy(&PemBlock::new("CERTIFICATE", self.certificate.to_vec()).encode())
            .into_owned()
    }

    /// Generates a key for a user, and issues a certificate for it that is valid for client
    /// authentication only.
    pub fn issue(
        &self,
        user: &str,
        now: SystemTime,
        lifetime: Duration,
    ) -> Result<ClientCertificate, UserCaError> {
        let (certificate, key) =
            self.sign(params(user, now, lifetime), ExtendedKeyUsagePurpose::ClientAuth)?;
        Ok(ClientCertificate {
            der: certificate.der().to_vec(),
            pem: certificate.pem(),
            key: Zeroizing::new(key.serialize_pem()),
        })
    }

    /// Returns whether `host` is a DNS name or an IP address, so that a certificate can be issued
    /// for it.
    pub fn is_host(host: &str) -> bool {
        alternative_name(host).is_some()
    }

    /// Builds the TLS configuration of a manager that is reached by these names or addresses.
    /// Client certificates are optional.
    pub fn server_config(
        &self,
        hosts: &[String],
        now: SystemTime,
    ) -> Result<Arc<ServerConfig>, UserCaError> {
        let mut params = params(MANAGER_NAME, now, SERVER_LIFETIME);
        let hosts = hosts.iter().map(String::as_str).chain([MANAGER_NAME]);
        params.subject_alt_names = hosts.filter_map(alternative_name).collect();
        let (certificate, key) = self.sign(params, ExtendedKeyUsagePurpose::ServerAuth)?;
        let mut roots = RootCertStore::empty();
        roots.add(self.certificate.clone()).map_err(failed)?;
        let clients = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider());
        let chain = vec![certificate.der().clone(), self.certificate.clone()];
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(failed)?
            .with_client_cert_verifier(clients.allow_unauthenticated().build().map_err(failed)?)
            .with_single_cert(chain, PrivatePkcs8KeyDer::from(key.serialize_der()).into())
            .map_err(failed)?;
        config.alpn_protocols = vec![USER_ALPN.to_vec(), b"http/1.1".to_vec()];
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config))
    }

    fn sign(
        &self,
        mut params: CertificateParams,
        usage: ExtendedKeyUsagePurpose,
    ) -> Result<(rcgen::Certificate, KeyPair), UserCaError> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(failed)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![usage];
        Ok((params.signed_by(&key, &self.issuer).map_err(failed)?, key))
    }
}

/// Returns the parameters of a certificate with this common name. It is valid from a day before
/// `now`, because the clocks of clients may be wrong.
fn params(name: &str, now: SystemTime, lifetime: Duration) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    (params.not_before, params.not_after) = ((now - DAY).into(), (now + lifetime).into());
    params
}

fn alternative_name(host: &str) -> Option<SanType> {
    match host.parse::<IpAddr>() {
        Ok(addr) => Some(SanType::IpAddress(addr.to_canonical())),
        Err(_) => Some(SanType::DnsName(DnsName::try_from(host).ok()?.as_ref().try_into().ok()?)),
    }
}

/// Returns the user name in a certificate. The caller must have verified the certificate.
pub fn user_of_certificate(certificate: &[u8]) -> Option<String> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    Some(parsed.subject().iter_common_name().next()?.as_str().ok()?.to_owned())
}
