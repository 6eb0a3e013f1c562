//! Proof that a daemon controls a Docker Engine: a signature by the engine's node key, which only
//! its machine has.

use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};

use crate::{NodeKey, certificate::Certificate, key::KeyError};

/// Signs the statement that the node `daemon` runs on the machine of the node `engine`.
pub fn sign(engine_key: &NodeKey, daemon: &str, engine: &str) -> Result<Vec<u8>, KeyError> {
    engine_key.signer()?.sign(&statement(daemon, engine)).map_err(|_| KeyError::Provider)
}

/// Returns whether the proof was signed with the key of the engine's certificate, given as PEM.
/// Engines use ECDSA on P-256.
pub fn is_valid(proof: &[u8], engine_certificate: &[u8], daemon: &str, engine: &str) -> bool {
    let chain = Certificate::from_pem(engine_certificate).unwrap_or_default();
    chain.first().is_some_and(|certificate| {
        let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, &certificate.public_key);
        key.verify(&statement(daemon, engine), proof).is_ok()
    })
}

/// Builds the message to sign. Its prefix differs from everything else that a node key signs, and
/// the daemon's ID makes the proof useless to other daemons.
fn statement(daemon: &str, engine: &str) -> Vec<u8> {
    format!("skep.v1.Pairing\0{daemon}\0{engine}").into_bytes()
}
