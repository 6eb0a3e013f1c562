//! The node identity in a certificate.

use std::fmt;

use rustls_pki_types::CertificateDer;
use skep_proto::{
    ids::{ClusterId, InvalidId, NodeId},
    swarmkit::NodeRole,
};
use x509_parser::prelude::{FromDer, X509Certificate};

/// The OU of managers, and the name verified in connections to managers.
pub const MANAGER: &str = "swarm-manager";
/// The OU of workers.
pub const WORKER: &str = "swarm-worker";
/// The CN of roots, and the name verified when requesting certificates.
pub const CA: &str = "swarm-ca";

/// The role in a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Role {
    /// Runs tasks.
    Worker,
    /// Manages the cluster, in addition to what a worker does.
    Manager,
}

impl Role {
    /// Returns the organizational unit (OU) that certificates with this role have.
    pub fn organizational_unit(self) -> &'static str {
        match self {
            Role::Worker => WORKER,
            Role::Manager => MANAGER,
        }
    }

    /// Returns the role that an organizational unit (OU) stands for, if any.
    pub fn from_organizational_unit(text: &str) -> Option<Role> {
        match text {
            WORKER => Some(Role::Worker),
            MANAGER => Some(Role::Manager),
            _ => None,
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.organizational_unit())
    }
}

impl From<Role> for NodeRole {
    fn from(role: Role) -> NodeRole {
        match role {
            Role::Worker => NodeRole::Worker,
            Role::Manager => NodeRole::Manager,
        }
    }
}

impl From<NodeRole> for Role {
    fn from(role: NodeRole) -> Role {
        match role {
            NodeRole::Worker => Role::Worker,
            NodeRole::Manager => Role::Manager,
        }
    }
}

/// Why a certificate has no valid identity.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// The certificate cannot be parsed.
    #[error("the certificate cannot be parsed: {0}")]
    Malformed(String),
    /// A field is missing in the subject.
    #[error("the certificate's subject has no {0}")]
    Missing(&'static str),
    /// The CN or O is not a valid id.
    #[error("the certificate's {field} is not an id")]
    Id {
        /// The field's name: common name or organization.
        field: &'static str,
        /// The cause.
        source: InvalidId,
    },
    /// No OU is a known role.
    #[error("the certificate grants no role of a swarm: {0:?}")]
    Role(Vec<String>),
}

/// A node's id, role and cluster: the CN, OU and O of its certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Identity {
    /// The node's id, from the common name (CN).
    pub node_id: NodeId,
    /// The node's role, from the organizational unit (OU).
    pub role: Role,
    /// The cluster's id, from the organization (O).
    pub cluster_id: ClusterId,
}

impl Identity {
    /// Reads the identity from a certificate, without verifying it; TLS has done that for a peer's
    /// certificate.
    pub fn from_certificate(certificate: &CertificateDer<'_>) -> Result<Identity, IdentityError> {
        let (_, parsed) = X509Certificate::from_der(certificate)
            .map_err(|error| IdentityError::Malformed(error.to_string()))?;
        let subject = parsed.subject();
        let text = |value: &x509_parser::x509::AttributeTypeAndValue<'_>| {
            value.as_str().unwrap_or_default().to_owned()
        };

        let node_id = subject
            .iter_common_name()
            .map(text)
            .next()
            .ok_or(IdentityError::Missing("common name (node id)"))?;
        let cluster_id = subject
            .iter_organization()
            .map(text)
            .next()
            .ok_or(IdentityError::Missing("organization (cluster id)"))?;
        let units: Vec<String> = subject.iter_organizational_unit().map(text).collect();
        let role = units
            .iter()
            .find_map(|unit| Role::from_organizational_unit(unit))
            .ok_or(IdentityError::Role(units))?;

        Ok(Identity {
            node_id: node_id
                .parse()
                .map_err(|source| IdentityError::Id { field: "common name", source })?,
            role,
            cluster_id: cluster_id
                .parse()
                .map_err(|source| IdentityError::Id { field: "organization", source })?,
        })
    }
}

/// Returns the common name of a certificate's subject.
pub(crate) fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    parsed.subject().iter_common_name().next()?.as_str().map(str::to_owned).ok()
}
