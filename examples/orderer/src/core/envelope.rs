//! Envelopes: validation and identity.

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use prost::Message as _;

use super::chain::Hash;
use crate::wire;

/// Maximum length of a submitter's name or an envelope's id: enough for any common id, and quick to
/// hash.
pub const NAME_BYTES_MAX: usize = 128;

/// Identifies an envelope: the hash of its submitter and id, shortened to 128 bits. Accidental
/// collisions are practically impossible, and a submitter can only make its own envelopes collide.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Key(pub [u8; 16]);

/// Distinguishes envelopes with the same key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Fingerprint(pub [u8; 8]);

/// A validated envelope.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Submission {
    /// The encoded envelope, an item of a block.
    pub bytes: Bytes,
    /// The hash of these bytes.
    pub digest: Hash,
    /// The key that identifies the envelope, by which duplicates are detected.
    pub key: Key,
}

/// Why an envelope is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EnvelopeError {
    /// A name is missing or too long.
    #[error("the envelope's {field} has {bytes} bytes; 1 to {NAME_BYTES_MAX} are allowed")]
    Name {
        /// The name of the invalid field.
        field: &'static str,
        /// The length of the field's value.
        bytes: usize,
    },
}

/// The key for a submitter and an ID.
pub fn key(submitter: &str, id: &str) -> Key {
    let mut context = Context::new(&SHA256);
    // The length distinguishes ("ab", "c") from ("a", "bc").
    context.update(&(submitter.len() as u64).to_be_bytes());
    context.update(submitter.as_bytes());
    context.update(id.as_bytes());
    let digest = context.finish();
    Key(*digest.as_ref().first_chunk().expect("SHA-256 gives 32 bytes"))
}

impl Submission {
    /// Validates and hashes an envelope. This is the expensive part of a submission, so do it
    /// before taking a lock.
    ///
    /// # Errors
    /// If a name is missing or too long.
    pub fn new(envelope: &wire::Envelope) -> Result<Submission, EnvelopeError> {
        for (field, name) in [("submitter", &envelope.submitter), ("id", &envelope.id)] {
            if name.is_empty() || name.len() > NAME_BYTES_MAX {
                return Err(EnvelopeError::Name { field, bytes: name.len() });
            }
        }
        let bytes = Bytes::from(envelope.encode_to_vec());
        let digest = Hash::of(&bytes);
        Ok(Submission { bytes, digest, key: key(&envelope.submitter, &envelope.id) })
    }

    /// The fingerprint of the envelope.
    pub fn fingerprint(&self) -> Fingerprint {
        fingerprint(&self.digest)
    }
}

/// The fingerprint for a digest.
pub fn fingerprint(digest: &Hash) -> Fingerprint {
    Fingerprint(*digest.0.first_chunk().expect("a hash has 32 bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn envelope(submitter: &str, id: &str) -> wire::Envelope {
        wire::Envelope { submitter: submitter.into(), id: id.into(), payload: Bytes::new() }
    }

    #[test]
    fn names_are_required_and_limited() {
        let long = "x".repeat(NAME_BYTES_MAX);
        let longer = "x".repeat(NAME_BYTES_MAX + 1);
        let name = |field, bytes| Some(EnvelopeError::Name { field, bytes });
        for (submitter, id, expected) in [
            ("alice", "1", None),
            (&long, &long, None),
            ("", "1", name("submitter", 0)),
            ("alice", "", name("id", 0)),
            (&longer, "1", name("submitter", 129)),
            ("alice", &longer, name("id", 129)),
        ] {
            assert_eq!(Submission::new(&envelope(submitter, id)).err(), expected);
        }
    }

    #[test]
    fn the_key_depends_on_submitter_and_id() {
        assert_eq!(key("a", "b"), key("a", "b"));
        for (submitter, id) in [("a", "c"), ("c", "b"), ("ab", ""), ("", "ab")] {
            assert_ne!(key("a", "b"), key(submitter, id), "{submitter} {id}");
        }
    }
}
