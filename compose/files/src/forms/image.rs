//! Names of images.

use skep_input::InvalidValue;

/// The default registry.
const DOCKER_HUB: &str = "docker.io/";
/// The namespace of Docker's official images.
const OFFICIAL: &str = "library/";
const TAG_LENGTH_MAX: usize = 128;

/// Validates an image name and normalizes it as Docker does: with a tag, and without the host of
/// Docker's own registry.
pub fn with_tag(image: &str) -> Result<String, InvalidValue> {
    let refused = |cause: &str| Err(InvalidValue::new(format!("invalid image '{image}': {cause}")));
    // An image ID is used as it is.
    if is_hex(image, 64) {
        return Ok(image.to_owned());
    }
    if image.contains(char::is_whitespace) {
        return refused("remove the whitespace");
    }
    let (name, digest) = match image.split_once('@') {
        Some((name, digest)) => (name, Some(digest)),
        None => (image, None),
    };
    if let Some(digest) = digest
        && !digest.split_once(':').is_some_and(|(_, hex)| hex.len() >= 32 && is_hex(hex, hex.len()))
    {
        return refused("write the digest as sha256:…");
    }
    // A colon before the last slash belongs to the port of a registry.
    let (name, tag) = match name.rsplit_once(':') {
        Some((name, tag)) if !tag.contains('/') => (name, Some(tag)),
        _ => (name, None),
    };
    let is_tag = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-');
    if tag.is_some_and(|tag| {
        tag.is_empty()
            || tag.len() > TAG_LENGTH_MAX
            || tag.starts_with(['.', '-'])
            || !tag.chars().all(is_tag)
    }) {
        return refused("write the tag with letters, digits, '_', '.' and '-'");
    }
    let (registry, path) = split_registry(name);
    let is_path = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "._-/".contains(c);
    let is_part = |part: &str| {
        part.starts_with(|c: char| c.is_ascii_alphanumeric())
            && part.ends_with(|c: char| c.is_ascii_alphanumeric())
    };
    if path.chars().any(|c| c.is_ascii_uppercase()) {
        return refused("write the name in lower case");
    }
    if !path.chars().all(is_path) || !path.split('/').all(is_part) {
        return refused("write NAME:TAG or REGISTRY/NAME:TAG");
    }
    let path = match registry {
        DOCKER_HUB => {
            path.strip_prefix(OFFICIAL).filter(|path| !path.contains('/')).unwrap_or(path)
        }
        _ => path,
    };
    let registry = if registry == DOCKER_HUB { "" } else { registry };
    Ok(match (tag, digest) {
        (Some(tag), Some(digest)) => format!("{registry}{path}:{tag}@{digest}"),
        (Some(tag), None) => format!("{registry}{path}:{tag}"),
        (None, Some(digest)) => format!("{registry}{path}@{digest}"),
        (None, None) => format!("{registry}{path}:latest"),
    })
}

/// Splits off the registry with its slash. A registry has a dot or a port, or is `localhost`.
fn split_registry(name: &str) -> (&str, &str) {
    match name.find('/') {
        Some(slash) if name[..slash].contains(['.', ':']) || &name[..slash] == "localhost" => {
            let (registry, path) = name.split_at(slash + 1);
            (if registry == "index.docker.io/" { DOCKER_HUB } else { registry }, path)
        }
        _ => (DOCKER_HUB, name),
    }
}

fn is_hex(text: &str, length: usize) -> bool {
    text.len() == length && text.chars().all(|c| matches!(c, '0'..='9' | 'a'..='f'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_sent_as_by_docker() {
        let digest = format!("sha256:{}", "ab".repeat(32));
        for (image, expected) in [
            ("nginx", "nginx:latest"),
            ("nginx:1.27", "nginx:1.27"),
            ("docker.io/library/nginx", "nginx:latest"),
            ("docker.io/grafana/grafana:11", "grafana/grafana:11"),
            ("library/nginx", "nginx:latest"),
            ("localhost/a", "localhost/a:latest"),
            ("registry.local:5000/team/app", "registry.local:5000/team/app:latest"),
            ("ghcr.io/Team/app".to_lowercase().as_str(), "ghcr.io/team/app:latest"),
            (&format!("nginx@{digest}"), &format!("nginx@{digest}")),
            (&format!("nginx:1@{digest}"), &format!("nginx:1@{digest}")),
            (&"ab".repeat(32), &"ab".repeat(32)),
            (&digest, &digest),
        ] {
            assert_eq!(with_tag(image).as_deref(), Ok(expected), "{image}");
        }
    }

    #[test]
    fn invalid_images_are_rejected() {
        for (image, cause) in [
            ("nginx :1", "remove the whitespace"),
            ("Nginx", "write the name in lower case"),
            ("nginx:", "write the tag with letters, digits, '_', '.' and '-'"),
            ("https://x/y", "write NAME:TAG or REGISTRY/NAME:TAG"),
            ("", "write NAME:TAG or REGISTRY/NAME:TAG"),
            ("nginx@1", "write the digest as sha256:…"),
        ] {
            let expected = format!("invalid image '{image}': {cause}");
            assert_eq!(with_tag(image), Err(InvalidValue::new(expected)));
        }
    }
}
