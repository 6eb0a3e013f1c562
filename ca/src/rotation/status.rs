//! Decides whether a node is up to date with the swarm's root CA. The rotation loop, `skep node
//! ls`, `skep swarm ca --rotate` and `skep doctor` all use this module.
//!
//! A node learns the new root only when the rotation ends. Until it has, it can verify only
//! certificates that the previous root has cross-signed. So a rotation ends only while all nodes
//! are connected, and the next one starts only when all have learned the root.

use skep_proto::{
    lost_nodes::held_reason,
    swarmkit::{Node, RootCa as StoredRoot},
};

use super::{Issuer, needs_renewal, target_issuer};

/// Whether a node is up to date, or else what it lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsStatus {
    /// The node trusts the current root. During a rotation, it is also ready for the rotation to
    /// end.
    UpToDate,
    /// The node has never reported its root and its certificate.
    Unknown,
    /// The node has missed the end of the last rotation, and still trusts an earlier root.
    OldRoot,
    /// A rotation is in progress, and the node has no certificate from the new root yet.
    OldCertificate,
    /// A rotation is in progress, and the node would miss its end.
    Disconnected,
}

/// The root and issuer that each node should report, according to the swarm's `RootCA`.
#[derive(Clone, Debug)]
pub struct ExpectedTls<'a> {
    root: &'a StoredRoot,
    /// `None` if the root cannot be read. Then no node has a certificate from it.
    issuer: Option<Issuer>,
}

impl<'a> ExpectedTls<'a> {
    /// Reads the root once, for any number of nodes.
    pub fn of(root: &'a StoredRoot) -> ExpectedTls<'a> {
        ExpectedTls { root, issuer: target_issuer(root).ok() }
    }

    /// Compares what the node has last reported with the root.
    pub fn status(&self, node: &Node) -> TlsStatus {
        let description = node.description.as_ref();
        let Some(reported) = description.and_then(|description| description.tls_info.as_ref())
        else {
            return TlsStatus::Unknown;
        };
        if reported.trust_root != self.root.ca_cert {
            return TlsStatus::OldRoot;
        }
        // A certificate from a cancelled rotation stays valid, so the issuer does not matter here.
        if self.root.root_rotation.is_none() {
            return TlsStatus::UpToDate;
        }
        if self.issuer.as_ref().is_none_or(|issuer| needs_renewal(node, issuer)) {
            return TlsStatus::OldCertificate;
        }
        if !node.is_ready() || held_reason(node).is_some() {
            return TlsStatus::Disconnected;
        }
        TlsStatus::UpToDate
    }

    /// Returns whether the current or the last rotation is waiting for the node.
    pub fn is_late(&self, node: &Node) -> bool {
        match self.status(node) {
            TlsStatus::UpToDate => false,
            // Outside a rotation, this is a node that is joining with the current root.
            TlsStatus::Unknown => self.root.root_rotation.is_some(),
            TlsStatus::OldRoot | TlsStatus::OldCertificate | TlsStatus::Disconnected => true,
        }
    }
}
