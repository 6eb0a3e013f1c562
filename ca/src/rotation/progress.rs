//! Tracks a rotation: which nodes still need a certificate from the new root, and when it is
//! complete.

use bytes::Bytes;
use skep_proto::swarmkit::{JoinTokens, Node, RootCa as StoredRoot, issuance_status::State};

use crate::{JoinToken, RootDigest, certificate::Certificate, root::RootError};

/// A certificate issuer: subject and public key (SubjectPublicKeyInfo) as raw DER, as nodes report
/// them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Issuer {
    /// The issuer's name.
    pub subject: Bytes,
    /// The issuer's key.
    pub public_key: Bytes,
}

/// Returns the issuer that all certificates should have: the new root during a rotation, otherwise
/// the current one.
pub fn target_issuer(root: &StoredRoot) -> Result<Issuer, RootError> {
    let pem = root.root_rotation.as_ref().map_or(&root.ca_cert, |rotation| &rotation.ca_cert);
    let mut certificates = Certificate::from_pem(pem)?;
    let Certificate { subject, public_key, .. } = certificates.swap_remove(0);
    Ok(Issuer { subject, public_key })
}

/// Returns whether a node's certificate is from another issuer than `target`. Also true for a node
/// that reports no issuer. Such a node delays the rotation until it comes back or is removed.
pub fn needs_renewal(node: &Node, target: &Issuer) -> bool {
    let reported = node.description.as_ref().and_then(|description| description.tls_info.as_ref());
    reported.is_none_or(|info| {
        info.cert_issuer_subject != target.subject
            || info.cert_issuer_public_key != target.public_key
    })
}

/// Selects the nodes to ask for a renewal in this round, at most `count`. Nodes that are
/// already renewing, or have been asked, are skipped.
pub fn rotate_batch<'a>(
    nodes: impl IntoIterator<Item = &'a Node>,
    target: &Issuer,
    count: usize,
) -> Vec<&'a Node> {
    let settled = |node: &Node| {
        let status = node.certificate.as_ref().and_then(|certificate| certificate.status.as_ref());
        let state =
            status.map_or(State::Unknown, |s| State::try_from(s.state).unwrap_or(State::Unknown));
        !matches!(state, State::Renew | State::Pending | State::Rotate)
    };
    nodes
        .into_iter()
        .filter(|node| needs_renewal(node, target) && settled(node))
        .take(count)
        .collect()
}

/// Returns the cluster's `RootCA` after its rotation, with the new root and key, and new join
/// tokens. Returns `None` if no rotation is in progress.
pub fn finish(root: &StoredRoot, requires_fips: bool) -> Option<StoredRoot> {
    let rotation = root.root_rotation.as_ref()?;
    let digest = RootDigest::of(&rotation.ca_cert);
    let token = || JoinToken::generate(digest, requires_fips).expose().to_owned();
    Some(StoredRoot {
        ca_key: rotation.ca_key.clone(),
        ca_cert: rotation.ca_cert.clone(),
        ca_cert_hash: digest.to_string(),
        join_tokens: Some(JoinTokens { worker: token(), manager: token() }),
        root_rotation: None,
        last_forced_rotation: root.last_forced_rotation,
    })
}
