//! Index keys: text of any length as 32 inline bytes, so that index entries are plain copies.
//!
//! Text of up to 31 bytes is stored completely. Longer text is stored as its first 23 bytes and a
//! hash of all of it. Equal text has equal keys, but equal keys do not imply equal text, so a query
//! checks each match against the object.

use std::cmp::Ordering;

use skep_proto::ids::{self, Id};

const SIZE: usize = 32;
const WHOLE_MAX: usize = SIZE - 1;
const HEAD: usize = WHOLE_MAX - 8;
/// Marks a hashed key in the last byte, which otherwise is the text's length.
const HASHED: u8 = u8::MAX;

/// A text as an index key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Key([u8; SIZE]);

impl Ord for Key {
    #[inline]
    fn cmp(&self, other: &Key) -> Ordering {
        ids::compare(&self.0, &other.0)
    }
}

impl PartialOrd for Key {
    #[inline]
    fn partial_cmp(&self, other: &Key) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Key {
    /// Lower bound of all keys.
    pub const FIRST: Key = Key([0; SIZE]);
    /// Upper bound of all keys.
    pub const LAST: Key = Key([u8::MAX; SIZE]);

    /// Returns the case-sensitive key of a text.
    pub fn exact(text: &str) -> Key {
        Key::of_bytes(text.as_bytes())
    }

    fn of_bytes(text: &[u8]) -> Key {
        let mut bytes = [0; SIZE];
        if text.len() <= WHOLE_MAX {
            bytes[..text.len()].copy_from_slice(text);
            bytes[WHOLE_MAX] = text.len() as u8;
        } else {
            bytes[..HEAD].copy_from_slice(&text[..HEAD]);
            bytes[HEAD..WHOLE_MAX].copy_from_slice(&fnv1a(text).to_be_bytes());
            bytes[WHOLE_MAX] = HASHED;
        }
        Key(bytes)
    }

    /// Returns the key of the text in lower case, because names are compared ignoring case.
    pub fn lower(text: &str) -> Key {
        if text.len() <= WHOLE_MAX && text.is_ascii() {
            let mut key = Key::exact(text);
            // Converting all 32 bytes is one vector operation. It leaves the length in the last
            // byte unchanged, because that is below all letters.
            key.0.make_ascii_lowercase();
            key
        } else {
            Key::exact(&text.to_lowercase())
        }
    }

    /// Returns the key of an id.
    pub fn id(id: Id) -> Key {
        Key::of_bytes(id.as_bytes())
    }

    /// Returns the first and last possible key of a text with this prefix.
    pub fn prefix(prefix: &str) -> (Key, Key) {
        let head = &prefix.as_bytes()[..prefix.len().min(HEAD)];
        let (mut first, mut last) = ([0; SIZE], [u8::MAX; SIZE]);
        first[..head.len()].copy_from_slice(head);
        last[..head.len()].copy_from_slice(head);
        (Key(first), Key(last))
    }
}

/// Computes the 64-bit FNV-1a hash. A collision only costs one extra comparison.
fn fnv1a(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |hash, &b| (hash ^ u64::from(b)).wrapping_mul(0x100_0000_01b3))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_texts_get_distinct_keys_within_the_range_of_their_prefix() {
        let common = "a-name-that-is-much-longer-than-a-key";
        let (one, two) = (format!("{common}-1"), format!("{common}-2"));
        assert_ne!(Key::exact(&one), Key::exact(&two));
        assert_eq!(Key::exact(&one), Key::exact(&one.clone()));
        for end in [0, 1, 22, 23, 24, 31, 32, one.len()] {
            let (first, last) = Key::prefix(&one[..end]);
            assert!(first <= Key::exact(&one) && Key::exact(&one) <= last, "{end}");
        }
    }

    #[test]
    fn texts_that_differ_only_in_length_get_distinct_keys() {
        assert_ne!(Key::exact("a"), Key::exact("a\0"));
        assert_ne!(Key::exact(&"x".repeat(31)), Key::exact(&"x".repeat(32)));
    }

    #[test]
    fn names_compare_in_lower_case() {
        assert_eq!(Key::lower("WeB"), Key::exact("web"));
        assert_eq!(Key::lower("ÄÖ"), Key::exact("äö"));
        let long = "LONG".repeat(20);
        assert_eq!(Key::lower(&long), Key::exact(&long.to_lowercase()));
    }
}
