//! Names and labels of a stack's objects.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{SHA256, digest};

use crate::payload::Payload;

/// Names the stack of an object. Docker's clients have the same.
pub const STACK_LABEL: &str = skep_objects::labels::STACK;
/// The image of a service as its file has it. Docker's clients set the same label.
pub const IMAGE_LABEL: &str = skep_objects::images::auto_update::WRITTEN_IMAGE_LABEL;
/// The name that a secret or config has in the file, where its own one ends in a digest.
pub const FILE_NAME_LABEL: &str = "skep.stack.name";

/// The prefix of the labels that deployments add to those of the file.
pub const OWN_LABELS: &str = "skep.stack.";
/// The longest name that secrets and configs can have.
const NAME_LEN_MAX: usize = 64;
/// Digits of a digest in a name.
pub const DIGEST_LEN: usize = 8;

/// A name with something behind it. The end of a long name becomes a digest of the whole.
pub fn with_suffix(name: &str, suffix: &str) -> String {
    let room = NAME_LEN_MAX.saturating_sub(suffix.len());
    if name.len() <= room {
        return format!("{name}{suffix}");
    }
    let digest = short_digest(name.as_bytes());
    let kept = room.saturating_sub(digest.len() + 1);
    let end = (0..=kept).rev().find(|end| name.is_char_boundary(*end)).unwrap_or(0);
    format!("{}-{digest}{suffix}", &name[..end])
}

/// Returns the first hex digits of the SHA-256 digest of `data`.
pub fn short_digest(data: &[u8]) -> String {
    hex(&digest(&SHA256, data).as_ref()[..DIGEST_LEN / 2])
}

/// Bytes in hexadecimal digits.
pub fn hex(bytes: &[u8]) -> String {
    data_encoding::HEXLOWER.encode(bytes)
}

/// Returns the name under which the stack file declares a stored secret or config.
pub fn file_name_of(payload: &Payload) -> &str {
    payload.labels.get(FILE_NAME_LABEL).unwrap_or(&payload.name)
}

/// Returns the labels that come from the stack file, without those that Skep adds.
pub fn labels_of_file(labels: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let of_file = |(key, _): &(&String, &String)| !key.starts_with(OWN_LABELS);
    labels.iter().filter(of_file).map(|(key, value)| (key.clone(), value.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_name_stays_unique_and_short_enough() {
        assert_eq!(with_suffix("shop_key", "-1f2e3d4c"), "shop_key-1f2e3d4c");
        let (one, two) = ("a".repeat(63) + "1", "a".repeat(63) + "2");
        let names = [&one, &two].map(|name| with_suffix(name, "-1f2e3d4c"));
        assert_ne!(names[0], names[1]);
        assert!(names.iter().all(|name| name.len() == NAME_LEN_MAX && name.ends_with("-1f2e3d4c")));
        assert_eq!(with_suffix(&one, ""), one);
    }
}
