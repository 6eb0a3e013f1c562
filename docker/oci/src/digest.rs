//! Digests of the form `sha256:` and 64 digits.

use aws_lc_rs::digest::{Context, SHA256};
use data_encoding::HEXLOWER;

const PREFIX: &str = "sha256:";

/// Returns the hex digits of a digest if it is valid. They are safe as a file name.
pub fn digits(digest: &str) -> Option<&str> {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    digest.strip_prefix(PREFIX).filter(|digits| digits.len() == 64 && digits.bytes().all(is_digit))
}

/// Returns the first 12 digits of a digest, as Docker shows them.
pub fn short(digest: &str) -> &str {
    digits(digest).map_or("invalid", |digits| &digits[..12])
}

/// Computes the digest of this content.
pub fn of(content: &[u8]) -> String {
    let mut hasher = Hasher::default();
    hasher.update(content);
    hasher.finish()
}

/// Computes the digest of content that comes in pieces.
#[derive(Clone)]
pub struct Hasher(Context);

impl Default for Hasher {
    fn default() -> Hasher {
        Hasher(Context::new(&SHA256))
    }
}

impl Hasher {
    /// Adds the next piece.
    pub fn update(&mut self, piece: &[u8]) {
        self.0.update(piece);
    }

    /// Returns the digest of all the content that was added.
    pub fn finish(self) -> String {
        format!("{PREFIX}{}", HEXLOWER.encode(self.0.finish().as_ref()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_digest_becomes_a_file_name() {
        let empty = of(b"");
        assert_eq!(short(&empty), "e3b0c44298fc");
        let path = format!("sha256:../{}", &empty[10..]);
        for wrong in
            [&empty[1..], &empty[..70], &empty.replace('e', "E"), &path, &format!("{empty}0")]
        {
            assert_eq!(digits(wrong), None, "{wrong}");
        }
    }
}
