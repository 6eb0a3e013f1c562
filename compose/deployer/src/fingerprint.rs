//! Tells whether a secret still has the content of the file, although managers do not give the data
//! of secrets away.
//!
//! A label of the secret holds a salted digest that is slow to compute: whoever reads labels and
//! names cannot try out passwords.

use std::num::NonZeroU32;

use aws_lc_rs::pbkdf2::{PBKDF2_HMAC_SHA256, derive};
use rand::Rng;

use crate::names::hex;

/// The label of a secret that holds its fingerprint.
pub const FINGERPRINT_LABEL: &str = "skep.stack.fingerprint";
/// Takes some 20 ms for each secret of a deployment.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(100_000).unwrap();
const SALT_LEN: usize = 16;
const DIGEST_LEN: usize = 32;

/// A salt and the digest of the content with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fingerprint {
    salt: String,
    digest: String,
}

impl Fingerprint {
    /// Computes the fingerprint of `data` with a new random salt.
    pub fn new(data: &[u8], rng: &mut dyn Rng) -> Fingerprint {
        let mut salt = [0; SALT_LEN];
        rng.fill_bytes(&mut salt);
        Fingerprint::with_salt(hex(&salt), data)
    }

    /// Computes the fingerprint of `data` with this fingerprint's salt, so that the two can be
    /// compared.
    pub fn of_same_salt(&self, data: &[u8]) -> Fingerprint {
        Fingerprint::with_salt(self.salt.clone(), data)
    }

    fn with_salt(salt: String, data: &[u8]) -> Fingerprint {
        let mut digest = [0; DIGEST_LEN];
        derive(PBKDF2_HMAC_SHA256, ITERATIONS, salt.as_bytes(), data, &mut digest);
        Fingerprint { salt, digest: hex(&digest) }
    }

    /// Parses the value of the label.
    pub fn parse(label: &str) -> Option<Fingerprint> {
        let (salt, digest) = label.split_once(':')?;
        Some(Fingerprint { salt: salt.to_owned(), digest: digest.to_owned() })
    }

    /// Formats the fingerprint as a label value: `SALT:DIGEST`.
    pub fn label(&self) -> String {
        format!("{}:{}", self.salt, self.digest)
    }

    /// Returns the digest without the salt, for use in an object's name.
    pub fn digest(&self) -> &str {
        &self.digest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_content_has_equal_fingerprints_of_one_salt() {
        let stored =
            Fingerprint::parse(&Fingerprint::new(b"hunter2", &mut rand::rng()).label()).unwrap();
        assert_eq!(stored.of_same_salt(b"hunter2"), stored);
        assert_ne!(stored.of_same_salt(b"hunter3"), stored);
        assert_ne!(Fingerprint::new(b"hunter2", &mut rand::rng()), stored, "another salt");
    }
}
