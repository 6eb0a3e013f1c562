//! Who a client claims to be. What that allows is decided for each call, from the store.

use std::sync::Arc;

use skep_ca::users::{UserToken, credential_digest, user_of_certificate};

use crate::entrance::Entrance;

/// Who made a call. It is an extension of the request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Identity {
    /// A client of an entrance that is guarded by the system's permissions or by the operator's own
    /// CA. It has all rights.
    Root,
    /// A client of the discovery socket.
    Discovery,
    /// A client with a token or a certificate.
    User {
        /// The user that the credential names.
        name: Arc<str>,
        /// The SHA-256 of the credential.
        digest: [u8; 32],
    },
    /// A remote client without a credential, or any client with a malformed one.
    Anonymous,
}

impl Identity {
    /// Returns the identity of a client that presents no credential.
    pub fn of_entrance(entrance: &Entrance) -> Identity {
        match entrance {
            Entrance::ControlSocket
            | Entrance::Dashboard
            | Entrance::DockerSocket
            | Entrance::DockerTcp
            | Entrance::DockerTls { .. }
            | Entrance::Daemon => Identity::Root,
            Entrance::DiscoverySocket => Identity::Discovery,
            Entrance::DockerRemote(_) | Entrance::Remote(_) => Identity::Anonymous,
        }
    }

    /// Parses the identity from the value of an `Authorization` header.
    pub fn of_authorization(value: &[u8]) -> Identity {
        let parts = std::str::from_utf8(value).ok().and_then(|text| text.split_once(' '));
        let token = parts.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
        match token.and_then(|(_, token)| token.parse::<UserToken>().ok()) {
            Some(token) => Identity::User { name: token.user().into(), digest: token.digest() },
            None => Identity::Anonymous,
        }
    }

    /// Reads the identity from a certificate that TLS has verified.
    pub fn of_certificate(der: &[u8]) -> Identity {
        match user_of_certificate(der) {
            Some(name) => Identity::User { name: name.into(), digest: credential_digest(der) },
            None => Identity::Anonymous,
        }
    }

    /// The display name. Users cannot have the names of the other kinds of identity.
    pub fn name(&self) -> &str {
        match self {
            Identity::Root => "root",
            Identity::Discovery => "discovery",
            Identity::User { name, .. } => name,
            Identity::Anonymous => "anonymous",
        }
    }

    /// Returns the name that is stored as the author of this identity's writes; empty for root.
    pub fn author(&self) -> &str {
        if *self == Identity::Root { "" } else { self.name() }
    }

    /// Encodes the identity, so that a manager can forward it to the leader.
    pub fn to_bytes(&self) -> Vec<u8> {
        match self {
            Identity::User { name, digest } => [digest, name.as_bytes()].concat(),
            other => other.name().into(),
        }
    }

    /// Reads what [`to_bytes`](Self::to_bytes) writes. Anything else is anonymous.
    pub fn from_bytes(bytes: &[u8]) -> Identity {
        match (bytes, bytes.split_first_chunk()) {
            (b"root", _) => Identity::Root,
            (b"discovery", _) => Identity::Discovery,
            (_, Some((digest, name))) => {
                Identity::User { name: String::from_utf8_lossy(name).into(), digest: *digest }
            }
            _ => Identity::Anonymous,
        }
    }
}
