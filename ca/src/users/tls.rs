//! TLS for users that connect to a manager's port, and how the manager distinguishes them from
//! nodes.

use std::sync::Arc;

use rustls::{
    ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::{verify_tls12_signature, verify_tls13_signature},
    server::ClientHello,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use super::CaDigest;
use crate::{PeerName, provider, tls::unverified_client_config};

/// The protocol name of gRPC calls by users. All other connections of users are for the Engine API.
pub const USER_ALPN: &[u8] = b"skep-user";

/// The name in the certificate of every manager.
pub(super) const MANAGER_NAME: &str = "skep-manager";

/// Returns whether a TLS client hello comes from a user and not from a node.
///
/// Nodes request one of SwarmKit's server names, and some engines then offer no ALPN protocol at
/// all. For the first download of the root, nodes offer HTTP/2, and never HTTP/1.1.
pub fn is_user_hello(hello: &ClientHello<'_>) -> bool {
    let asks_for = |peer: PeerName| hello.server_name() == Some(&*peer.server_name().to_str());
    let is_node_name = asks_for(PeerName::Manager) || asks_for(PeerName::Ca);
    let offers =
        |wanted: &[u8]| hello.alpn().is_some_and(|mut names| names.any(|name| name == wanted));
    !offers(b"h2") && !is_node_name || offers(b"http/1.1") || offers(USER_ALPN)
}

/// Returns the configuration for gRPC calls to a manager whose CA has this digest. Without a digest
/// it accepts every server, and must only be used to ask for the digest.
pub fn client_config(ca: Option<&CaDigest>) -> Arc<ClientConfig> {
    let mut config = Arc::unwrap_or_clone(unverified_client_config());
    if let Some(ca) = ca {
        config.dangerous().set_certificate_verifier(Arc::new(Pinned(ca.clone())));
    }
    // Also offer h2, so that a manager without users completes the handshake, and the client can
    // report why it cannot continue.
    config.alpn_protocols = vec![USER_ALPN.to_vec(), b"h2".to_vec()];
    Arc::new(config)
}

/// Verifies a manager's certificate under the CA in its chain, which must have this digest.
#[derive(Debug)]
struct Pinned(CaDigest);

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let ca = intermediates.iter().find(|certificate| CaDigest::of(certificate) == self.0);
        let mut roots = RootCertStore::empty();
        roots.add(ca.ok_or(rustls::CertificateError::UnknownIssuer)?.clone())?;
        let verifier =
            WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider()).build();
        let name = ServerName::try_from(MANAGER_NAME)
            .map_err(|error| Error::General(error.to_string()))?;
        verifier.map_err(|error| Error::General(error.to_string()))?.verify_server_cert(
            end_entity,
            &[],
            &name,
            &[],
            now,
        )
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(
            message,
            certificate,
            signature,
            &provider().signature_verification_algorithms,
        )
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(
            message,
            certificate,
            signature,
            &provider().signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use super::*;
    use crate::users::{UserCa, user_of_certificate};

    #[test]
    fn a_user_cannot_pose_as_a_manager() {
        let stored = UserCa::generate(SystemTime::now()).unwrap();
        let issued = UserCa::open(&stored)
            .unwrap()
            .issue(MANAGER_NAME, SystemTime::now(), Duration::from_secs(60))
            .unwrap();
        assert_eq!(user_of_certificate(&issued.der).as_deref(), Some(MANAGER_NAME));
        let name = ServerName::try_from(MANAGER_NAME).unwrap();
        let chain = [stored.certificate.to_vec().into()];
        let verified = Pinned(CaDigest::of(&stored.certificate)).verify_server_cert(
            &issued.der.into(),
            &chain,
            &name,
            &[],
            UnixTime::now(),
        );
        assert!(matches!(verified, Err(Error::InvalidCertificate(_))), "{verified:?}");
    }

    #[test]
    fn an_engine_that_offers_no_protocol_is_a_node() {
        for (name, protocols, is_user) in [
            ("swarm-manager", "", false),
            ("swarm-ca", "", false),
            ("192.0.2.1", "h2", false),
            ("192.0.2.1", "", true),
            ("manager.example.org", "h2 http/1.1", true),
            ("swarm-manager", "skep-user h2", true),
        ] {
            let mut config = unverified_client_config();
            Arc::make_mut(&mut config).alpn_protocols =
                protocols.split_whitespace().map(Vec::from).collect();
            let mut client =
                rustls::ClientConnection::new(config, name.try_into().unwrap()).unwrap();
            let (mut sent, mut acceptor) = (Vec::new(), rustls::server::Acceptor::default());
            client.write_tls(&mut sent).unwrap();
            acceptor.read_tls(&mut &*sent).unwrap();
            let accepted = acceptor.accept().unwrap().unwrap();
            assert_eq!(is_user_hello(&accepted.client_hello()), is_user, "{name} {protocols}");
        }
    }
}
