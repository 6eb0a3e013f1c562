//! Authorization: decides from the connection's certificate, the forwarding metadata, this node's
//! identity and the list of removed nodes whether a caller may call a method. A pure function.
//!
//! The rules are SwarmKit's, with two gaps closed. SwarmKit checks only the forwarding manager
//! against the list of removed nodes, so a removed worker is still served through a follower; here
//! the original caller is checked too. And SwarmKit accepts a manager's certificate until it
//! expires, even if the node was demoted; here the node's current role counts.

use skep_proto::{
    access::Access,
    reason::{self, Reason},
};
use tonic::Status;

use crate::{
    caller::{Caller, CallerKind, MANAGER_UNIT, WORKER_UNIT},
    identity::{Blacklist, OwnIdentity},
    metadata::Claim,
    removed::NODE_REMOVED,
};

/// Why a call is not authorized. Texts that users or peers see are SwarmKit's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    /// The caller has no certificate.
    #[error("no client certificates in request")]
    NoCertificate,
    /// The certificate is from another cluster.
    #[error("remote certificate not part of organization: {0}")]
    OtherCluster(String),
    /// The role in the certificate is not allowed to call the method.
    #[error("remote certificate not part of OUs: [{0}]")]
    WrongRole(String),
    /// The node was removed from the cluster.
    #[error("node {0} {NODE_REMOVED}")]
    Removed(String),
    /// The certificate is a manager's, but the node was demoted.
    #[error("node {0} is not a manager any more")]
    Demoted(String),
    /// The forwarding node is not a manager of this cluster.
    #[error("unauthorized forwarder role: {0}")]
    Forwarder(Box<Denied>),
    /// The caller's own certificate is not sufficient.
    #[error("unauthorized peer role: {0}")]
    Peer(Box<Denied>),
    /// The forwarding metadata does not name the caller, and the method is not open to everyone.
    #[error("missing information in forwarded request")]
    Blank,
    /// The forwarded caller's role is not allowed to call the method.
    #[error("unauthorized forwarded role, expecting: [{0}]")]
    ForwardedRole(String),
    /// The forwarded caller belongs to another cluster.
    #[error("organization mismatch, expecting: {0}")]
    ForwardedCluster(String),
}

impl Denied {
    fn reason(&self) -> Option<Reason> {
        match self {
            Denied::Removed(_) => Some(Reason::NodeRemoved),
            Denied::Forwarder(denied) | Denied::Peer(denied) => denied.reason(),
            _ => None,
        }
    }
}

impl From<Denied> for Status {
    fn from(denied: Denied) -> Status {
        let message = format!("Permission denied: {denied}");
        reason::status(tonic::Code::PermissionDenied, message, denied.reason())
    }
}

/// Whether a demoted node's manager certificate is still accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FormerManagers {
    /// Accept it: this manager may not know yet that the node was promoted again, or the call is
    /// for the raft group, whose membership is more current than the store.
    Admitted,
    /// Reject the manager certificate of a demoted node.
    Refused,
}

/// Determines the effective caller of a request.
///
/// On methods that are open to everyone, no one is rejected. A caller that fails authorization is
/// anonymous there, so a removed node, or one with false forwarding metadata, has no advantage over
/// one without a certificate.
pub fn authorize(
    access: Access,
    peer: &Caller,
    claim: Option<Claim>,
    own: &OwnIdentity,
    blacklist: &dyn Blacklist,
    former: FormerManagers,
) -> Result<Caller, Denied> {
    let outcome = match claim {
        None => direct(access, peer, own, blacklist, former),
        Some(claim) => forwarded(access, peer, claim, own, blacklist, former),
    };
    match outcome {
        Err(_) if access.insecure => Ok(Caller::anonymous(peer.remote_addr.clone())),
        outcome => outcome,
    }
}

fn direct(
    access: Access,
    peer: &Caller,
    own: &OwnIdentity,
    blacklist: &dyn Blacklist,
    former: FormerManagers,
) -> Result<Caller, Denied> {
    let roles = roles(access);
    check(peer, roles, own, blacklist, former).map_err(|denied| Denied::Peer(Box::new(denied)))?;
    Ok(peer.clone())
}

fn forwarded(
    access: Access,
    peer: &Caller,
    claim: Claim,
    own: &OwnIdentity,
    blacklist: &dyn Blacklist,
    former: FormerManagers,
) -> Result<Caller, Denied> {
    check(peer, &[MANAGER_UNIT], own, blacklist, former)
        .map_err(|denied| Denied::Forwarder(Box::new(denied)))?;
    let remote_addr = if claim.remote_addr.is_empty() {
        peer.remote_addr.clone()
    } else {
        claim.remote_addr.as_str().into()
    };
    match check_claim(&claim, roles(access), own, blacklist, former) {
        Ok(()) => Ok(Caller {
            node_id: claim.node_id.into(),
            cluster_id: claim.cluster_id.into(),
            units: claim.units.into(),
            remote_addr,
            kind: CallerKind::Forwarded { by: peer.node_id.clone() },
        }),
        Err(_) if access.insecure => Ok(Caller::anonymous(remote_addr)),
        Err(denied) => Err(denied),
    }
}

/// Checks the caller for whom a manager has forwarded the request.
fn check_claim(
    claim: &Claim,
    roles: &[&str],
    own: &OwnIdentity,
    blacklist: &dyn Blacklist,
    former: FormerManagers,
) -> Result<(), Denied> {
    if claim.node_id.is_empty() || claim.cluster_id.is_empty() || claim.units.is_empty() {
        return Err(Denied::Blank);
    }
    if !claim.units.iter().any(|unit| roles.contains(&unit.as_str())) {
        return Err(Denied::ForwardedRole(roles.join(" ")));
    }
    if claim.cluster_id != *own.cluster_id {
        return Err(Denied::ForwardedCluster(own.cluster_id.to_string()));
    }
    if blacklist.is_removed(&claim.node_id) {
        return Err(Denied::Removed(claim.node_id.clone()));
    }
    if was_demoted(&claim.node_id, roles, blacklist, former) {
        return Err(Denied::Demoted(claim.node_id.clone()));
    }
    Ok(())
}

/// Checks the certificate of the connection.
fn check(
    peer: &Caller,
    roles: &[&str],
    own: &OwnIdentity,
    blacklist: &dyn Blacklist,
    former: FormerManagers,
) -> Result<(), Denied> {
    if peer.is_anonymous() {
        return Err(Denied::NoCertificate);
    }
    if !peer.units.iter().any(|unit| roles.contains(&unit.as_str())) {
        return Err(Denied::WrongRole(roles.join(" ")));
    }
    if own.cluster_id.is_empty() || peer.cluster_id != own.cluster_id {
        return Err(Denied::OtherCluster(own.cluster_id.to_string()));
    }
    if blacklist.is_removed(&peer.node_id) {
        return Err(Denied::Removed(peer.node_id.to_string()));
    }
    if was_demoted(&peer.node_id, roles, blacklist, former) {
        return Err(Denied::Demoted(peer.node_id.to_string()));
    }
    Ok(())
}

/// Returns whether the method requires a manager, and the node was demoted.
fn was_demoted(
    node_id: &str,
    roles: &[&str],
    blacklist: &dyn Blacklist,
    former: FormerManagers,
) -> bool {
    let for_managers = !roles.contains(&WORKER_UNIT);
    for_managers && former == FormerManagers::Refused && blacklist.is_demoted(node_id)
}

/// Returns the OUs that may call a method. On a method that is open to everyone, any known role is
/// accepted for identification.
fn roles(access: Access) -> &'static [&'static str] {
    match (access.worker || access.insecure, access.manager || access.insecure) {
        (true, true) => &[WORKER_UNIT, MANAGER_UNIT],
        (true, false) => &[WORKER_UNIT],
        (false, true) => &[MANAGER_UNIT],
        (false, false) => &[],
    }
}
