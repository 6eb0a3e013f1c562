//! Certificates: the root's, which nothing outlives, and the nodes'.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use skep_ca::certificate::{Certificate, CertificateError};
use skep_proto::swarmkit::{Cluster, Node};

use crate::Severity;

/// The life of node certificates where the cluster does not say: 90 days.
const NODE_CERTIFICATE_LIFE: Duration = Duration::from_secs(90 * 24 * 60 * 60);
/// The root should outlive the node certificates of today, and those that follow them.
const LIVES_LEFT_MIN: u32 = 2;
/// Nodes renew between 50 and 80 percent of a certificate's life. Past this much of it something
/// keeps them from it.
const OVERDUE_PERCENT: u32 = 90;

/// Returns when the swarm's root certificate expires. Of several roots, the earliest counts.
pub fn root_end(cluster: &Cluster) -> Result<SystemTime, CertificateError> {
    let pem = cluster.root_ca.as_ref().map(|root_ca| &*root_ca.ca_cert);
    let roots = Certificate::from_pem(pem.unwrap_or_default())?;
    Ok(roots.iter().map(|root| root.not_after).min().unwrap_or(UNIX_EPOCH))
}

/// Returns the severity of a root certificate that expires at `ends`, or `None` if that is far
/// enough away.
pub fn root_severity(cluster: &Cluster, ends: SystemTime, now: SystemTime) -> Option<Severity> {
    let spec = cluster.spec.as_ref().and_then(|spec| spec.ca_config.as_ref());
    let life = spec.and_then(|spec| spec.node_cert_expiry).and_then(|life| life.try_into().ok());
    let enough = life.unwrap_or(NODE_CERTIFICATE_LIFE).saturating_mul(LIVES_LEFT_MIN);
    match ends.duration_since(now) {
        Ok(left) if left >= enough => None,
        Ok(left) if !left.is_zero() => Some(Severity::Warning),
        _ => Some(Severity::Problem),
    }
}

/// Whether the swarm's root certificate is being replaced.
pub fn root_rotates(cluster: &Cluster) -> bool {
    cluster.root_ca.as_ref().is_some_and(|root_ca| root_ca.root_rotation.is_some())
}

/// Returns the node's own certificate, without the issuers that may follow it in the chain.
pub fn of_node(node: &Node) -> Option<Certificate> {
    let chain = Certificate::from_pem(&node.certificate.as_ref()?.certificate).ok()?;
    chain.into_iter().next()
}

/// Returns whether a certificate is past 90% of its lifetime. Its node should have renewed it long
/// before.
pub fn is_overdue(not_before: SystemTime, not_after: SystemTime, now: SystemTime) -> bool {
    let life = not_after.duration_since(not_before).unwrap_or_default();
    let age = now.duration_since(not_before).unwrap_or_default();
    age > life / 100 * OVERDUE_PERCENT
}
