//! The unlock key of an auto-locked cluster, as text for the operator: `SWMKEY-1-<base64>`.

use std::{fmt, str::FromStr};

use base64::{Engine as _, engine::general_purpose::STANDARD_NO_PAD};
use zeroize::Zeroizing;

use crate::Secret;

/// Random bytes in a key.
const KEY_LEN: usize = 32;
/// Maximum length of a key from a peer: far above any real one, to limit what is decoded.
const KEY_LEN_MAX: usize = 256;
const PREFIX: &str = "SWMKEY-1-";

/// The text is not an unlock key. The error does not contain it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("not an unlock key: expected SWMKEY-1- followed by the key in base64")]
pub struct InvalidUnlockKey;

/// The key-encryption key (KEK) that decrypts managers' key files.
#[derive(Clone, PartialEq, Eq)]
pub struct UnlockKey(Secret);

impl UnlockKey {
    /// Generates a random key.
    pub fn generate() -> UnlockKey {
        UnlockKey(Secret::random(KEY_LEN))
    }

    /// Creates a key from its raw bytes, as sent by a manager. Returns `None` if they are empty,
    /// which means that the cluster is not locked.
    pub fn from_raw(bytes: &[u8]) -> Option<UnlockKey> {
        (!bytes.is_empty()).then(|| UnlockKey(Secret::new(bytes)))
    }

    /// Returns the raw bytes, which are used for encryption and stored in the cluster object.
    pub fn raw(&self) -> &Secret {
        &self.0
    }

    /// Returns the key as text. Anyone who has it can decrypt the managers' files.
    pub fn expose(&self) -> Zeroizing<String> {
        let mut text = Zeroizing::new(String::with_capacity(PREFIX.len() + KEY_LEN_MAX * 2));
        text.push_str(PREFIX);
        STANDARD_NO_PAD.encode_string(self.0.expose(), &mut text);
        text
    }
}

impl FromStr for UnlockKey {
    type Err = InvalidUnlockKey;

    fn from_str(text: &str) -> Result<UnlockKey, InvalidUnlockKey> {
        let encoded = text.strip_prefix(PREFIX).ok_or(InvalidUnlockKey)?;
        if encoded.len() > KEY_LEN_MAX {
            return Err(InvalidUnlockKey);
        }
        let raw = Zeroizing::new(STANDARD_NO_PAD.decode(encoded).map_err(|_| InvalidUnlockKey)?);
        UnlockKey::from_raw(&raw).ok_or(InvalidUnlockKey)
    }
}

impl fmt::Debug for UnlockKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("UnlockKey(redacted)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_round_trips_through_its_text() {
        let key = UnlockKey::generate();
        let text = key.expose();
        assert_eq!(text.len(), "SWMKEY-1-".len() + 43);
        assert_eq!(text.parse::<UnlockKey>().unwrap(), key);
        assert_eq!(format!("{key:?}"), "UnlockKey(redacted)");
    }

    #[test]
    fn malformed_unlock_keys_are_refused() {
        let long = format!("SWMKEY-1-{}", "A".repeat(KEY_LEN_MAX + 4));
        for text in ["", "SWMKEY-1-", "SWMKEY-2-AAAA", "SWMKEY-1-AA=", "SWMKEY-1-a b", &long] {
            assert_eq!(text.parse::<UnlockKey>(), Err(InvalidUnlockKey), "{text}");
        }
        assert!(UnlockKey::from_raw(&[]).is_none());
    }
}
