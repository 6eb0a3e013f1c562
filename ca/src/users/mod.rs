//! The credentials of users. Their CA is not that of the nodes, so that no certificate of a user
//! can pass as a node's.

mod authority;
mod tls;
mod token;

use aws_lc_rs::digest::{SHA256, digest};

pub use self::{
    authority::{ClientCertificate, UserCa, UserCaError, user_of_certificate},
    tls::{USER_ALPN, client_config, is_user_hello},
    token::{CaDigest, TOKEN_PREFIX, UserToken},
};

/// Computes the SHA-256 digest that is stored in place of a token or a certificate.
pub fn credential_digest(credential: &[u8]) -> [u8; 32] {
    let mut bytes = [0; 32];
    bytes.copy_from_slice(digest(&SHA256, credential).as_ref());
    bytes
}
