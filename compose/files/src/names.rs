//! The names of the objects that a Compose project gets without naming them.
//!
//! A name depends only on the stack and on a key or a path in the project, never on content or on
//! where the project is checked out. Changing a rule here would cut stacks off from their volumes.

use std::path::Path;

use aws_lc_rs::digest::{SHA256, digest};

/// The name of a service or network must fit in a DNS label.
pub const DNS_LABEL_LENGTH_MAX: usize = 63;
/// The names of secrets and configs have the same limit, and volumes stay readable within it.
const NAME_LENGTH_MAX: usize = 64;
/// Length of the digest that makes a name unique. With 40 bits, a project with a thousand files of
/// the same name has a collision with a chance of one in two million.
const DIGEST_BYTES: usize = 5;

pub fn is_dns_label_character(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '-' | '_')
}

/// Builds the name of the service or network under `key`, as a valid DNS label. Dots become dashes.
pub fn dns_label(stack: &str, key: &str) -> String {
    let name = format!("{stack}_{}", key.replace('.', "-"));
    let is_valid = name.len() <= DNS_LABEL_LENGTH_MAX
        && name.chars().all(is_dns_label_character)
        && !name.ends_with(['-', '_']);
    if is_valid { name } else { unique(stack, key, key, DNS_LABEL_LENGTH_MAX) }
}

/// Builds the name of the secret or config that holds a file of the project.
pub fn payload(stack: &str, path: &Path) -> String {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    unique(stack, &name, &path.to_string_lossy(), NAME_LENGTH_MAX)
}

/// Builds the name of the volume that holds a folder of the project.
pub fn folder_volume(stack: &str, path: &Path) -> String {
    let path = path.to_string_lossy();
    unique(stack, &path, &format!("folder {path}"), NAME_LENGTH_MAX)
}

/// Builds the name of the volume that holds a single file of the project.
pub fn file_volume(stack: &str, path: &Path) -> String {
    let path = path.to_string_lossy();
    unique(stack, &path, &format!("file {path}"), NAME_LENGTH_MAX)
}

/// Builds the name of the volume that replaces an anonymous one. `slot` is a number or a template.
pub fn anonymous_volume(stack: &str, service: &str, target: &Path, slot: &str) -> String {
    let name = format!("{service} {}", target.to_string_lossy());
    format!("{}-{slot}", unique(stack, &name, &name, NAME_LENGTH_MAX))
}

/// Whether a volume has the form of those for a folder or a file of the project.
pub fn is_path_volume(stack: &str, volume: &str) -> bool {
    let Some(rest) = volume.strip_prefix(stack).and_then(|rest| rest.strip_prefix('_')) else {
        return false;
    };
    let digest = rest.rsplit('-').next().unwrap_or_default();
    digest.len() == 2 * DIGEST_BYTES && digest.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Whether a volume has the form of those that take the place of anonymous ones.
pub fn is_anonymous_volume(stack: &str, volume: &str) -> bool {
    volume.rsplit_once('-').is_some_and(|(start, _)| is_path_volume(stack, start))
}

/// `STACK_WORDS-DIGEST`. It has no further underscore, which could make it a name of another stack.
fn unique(stack: &str, readable: &str, identity: &str, length_max: usize) -> String {
    let digest = digest(&SHA256, identity.as_bytes());
    let digest: String = data_encoding::HEXLOWER.encode(&digest.as_ref()[..DIGEST_BYTES]);
    let words = readable.split(|c: char| !c.is_ascii_alphanumeric());
    let mut words = Vec::from_iter(words.filter(|word| !word.is_empty())).join("-");
    words.truncate(length_max.saturating_sub(stack.len() + digest.len() + 2));
    match words.trim_end_matches('-') {
        "" => format!("{stack}_{digest}"),
        words => format!("{stack}_{words}-{digest}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_of_volumes_never_change() {
        assert_eq!(folder_volume("shop", Path::new("data/db")), "shop_data-db-3911186829");
        assert_eq!(file_volume("shop", Path::new("acme.json")), "shop_acme-json-d5a0645459");
        assert_eq!(
            anonymous_volume("shop", "cache", Path::new("/data"), "1"),
            "shop_cache-data-17ab0a3f42-1"
        );
    }

    #[test]
    fn similar_paths_and_long_keys_get_valid_names_of_their_own() {
        let [a, b] = ["a/b", "a-b"].map(|path| folder_volume("shop", Path::new(path)));
        assert_ne!(a, b);
        assert_eq!(dns_label("shop", "Api.v2"), "shop_Api-v2");
        let [a, b] = ["1", "2"].map(|end| dns_label("shop", &("a".repeat(80) + end)));
        assert!(a != b && a.len() == DNS_LABEL_LENGTH_MAX, "{a}");
    }
}
