//! References to images: `[host[:port]/]path[:tag][@digest]`, as registries and engines read them.

/// The longest name of a repository, host included.
const NAME_MAX: usize = 255;
/// The longest tag.
const TAG_MAX: usize = 128;
/// An algorithm's digest in hexadecimal has at least this many characters.
const DIGEST_HEX_MIN: usize = 32;

/// Docker Hub, the registry of images without a host.
pub const DOCKER_HUB: &str = "docker.io";

/// The name of Docker Hub in `config.json` and in the credentials that clients send.
pub const DOCKER_HUB_LOGIN: &str = "https://index.docker.io/v1/";

/// The parts of a reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ImageReference<'a> {
    /// `host[:port]` of the registry, if it is named.
    pub host: Option<&'a str>,
    /// The repository in the registry.
    pub path: &'a str,
    /// The tag, if it is named.
    pub tag: Option<&'a str>,
    /// The digest, if it is named.
    pub digest: Option<&'a str>,
}

impl<'a> ImageReference<'a> {
    /// Reads a reference; `None` if it is not valid.
    pub fn parse(image: &'a str) -> Option<ImageReference<'a>> {
        let (rest, digest) = match image.split_once('@') {
            Some((rest, digest)) => (rest, Some(digest)),
            None => (image, None),
        };
        // A colon after the last slash starts a tag; one before it belongs to the host's port.
        let path_start = rest.rfind('/').map_or(0, |slash| slash + 1);
        let (name, tag) = match rest[path_start..].find(':') {
            Some(colon) => (&rest[..path_start + colon], Some(&rest[path_start + colon + 1..])),
            None => (rest, None),
        };
        // The first part is a host when it cannot be a path: Docker's rule for familiar names.
        let (host, path) = match name.split_once('/') {
            Some((first, path))
                if first.contains(['.', ':']) || first == "localhost" || has_upper(first) =>
            {
                (Some(first), path)
            }
            _ => (None, name),
        };
        // A bare name of 64 hexadecimal digits would be taken for an image's id.
        let is_id =
            name.len() == 64 && name.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
        let is_valid = name.len() <= NAME_MAX
            && !is_id
            && host.is_none_or(is_host)
            && path.split('/').all(is_path_component)
            && tag.is_none_or(is_tag)
            && digest.is_none_or(is_digest);
        is_valid.then_some(ImageReference { host, path, tag, digest })
    }

    /// Returns the registry's `host[:port]`. Both names of Docker Hub give [`DOCKER_HUB`].
    pub fn registry(&self) -> &'a str {
        match self.host {
            None | Some("index.docker.io") => DOCKER_HUB,
            Some(host) => host,
        }
    }

    /// Returns the reference with this digest as Docker writes it: with a tag, and without Docker
    /// Hub's default prefixes.
    pub fn with_digest(&self, digest: &str) -> String {
        format!("{}:{}@{digest}", self.repository(), self.tag.unwrap_or("latest"))
    }

    /// Returns the name without tag and digest, and without Docker Hub's default prefixes.
    pub fn repository(&self) -> String {
        match self.registry() {
            DOCKER_HUB => {
                let official =
                    self.path.strip_prefix("library/").filter(|name| !name.contains('/'));
                official.unwrap_or(self.path).to_owned()
            }
            host => format!("{host}/{}", self.path),
        }
    }

    /// Returns the name under which Docker stores the registry's credentials.
    pub fn login(&self) -> &'a str {
        match self.registry() {
            DOCKER_HUB => DOCKER_HUB_LOGIN,
            host => host,
        }
    }
}

fn has_upper(text: &str) -> bool {
    text.bytes().any(|b| b.is_ascii_uppercase())
}

fn is_host(host: &str) -> bool {
    let (host, port) = if let Some(bracketed) = host.strip_prefix('[') {
        let Some((address, rest)) = bracketed.split_once(']') else { return false };
        let hex =
            !address.is_empty() && address.bytes().all(|b| b.is_ascii_hexdigit() || b == b':');
        return hex && (rest.is_empty() || rest.strip_prefix(':').is_some_and(is_number));
    } else {
        match host.split_once(':') {
            Some((host, port)) => (host, Some(port)),
            None => (host, None),
        }
    };
    let component = |part: &str| {
        !part.is_empty()
            && !part.starts_with('-')
            && !part.ends_with('-')
            && part.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
    };
    host.split('.').all(component) && port.is_none_or(is_number)
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit())
}

/// Lower-case letters and digits, separated by one '.', one or two '_', or any number of '-'.
fn is_path_component(part: &str) -> bool {
    let alphanumeric = |b: &u8| b.is_ascii_lowercase() || b.is_ascii_digit();
    let bytes = part.as_bytes();
    bytes.first().is_some_and(alphanumeric)
        && bytes.last().is_some_and(alphanumeric)
        && bytes.split(alphanumeric).all(|separator| {
            matches!(separator, b"" | b"." | b"_" | b"__") || separator.iter().all(|b| *b == b'-')
        })
}

fn is_tag(tag: &str) -> bool {
    let word = |b: u8| b.is_ascii_alphanumeric() || b == b'_';
    tag.len() <= TAG_MAX
        && tag.bytes().next().is_some_and(word)
        && tag.bytes().all(|b| word(b) || b == b'.' || b == b'-')
}

fn is_digest(digest: &str) -> bool {
    let Some((algorithm, hex)) = digest.split_once(':') else { return false };
    let lengths_ok = match algorithm {
        "sha256" => hex.len() == 64,
        "sha384" => hex.len() == 96,
        "sha512" => hex.len() == 128,
        _ => hex.len() >= DIGEST_HEX_MIN,
    };
    let part = |part: &str| {
        part.bytes().next().is_some_and(|b| b.is_ascii_alphabetic())
            && part.bytes().all(|b| b.is_ascii_alphanumeric())
    };
    lengths_ok
        && algorithm.split(['-', '_', '+', '.']).all(part)
        && hex.bytes().all(|b| b.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_has_its_parts() {
        let digest = format!("sha256:{}", "a1".repeat(32));
        let with_digest = format!("localhost/x:1@{digest}");
        for (image, registry, path, tag, digest) in [
            ("nginx", "docker.io", "nginx", None, None),
            (
                "index.docker.io/library/nginx:latest",
                "docker.io",
                "library/nginx",
                Some("latest"),
                None,
            ),
            ("team/app:1", "docker.io", "team/app", Some("1"), None),
            (
                "r.example.com:5000/a/b:V1_x.y-z",
                "r.example.com:5000",
                "a/b",
                Some("V1_x.y-z"),
                None,
            ),
            (&with_digest, "localhost", "x", Some("1"), Some(&*digest)),
            ("[2001:db8::1]:5000/x", "[2001:db8::1]:5000", "x", None, None),
            ("Host/x", "Host", "x", None, None),
        ] {
            let found = ImageReference::parse(image).unwrap_or_else(|| panic!("{image}"));
            assert_eq!(
                (found.registry(), found.path, found.tag, found.digest),
                (registry, path, tag, digest),
                "{image}"
            );
        }
    }

    #[test]
    fn a_digest_goes_behind_the_tag() {
        for (image, expected) in [
            ("nginx", "nginx:latest@sha256:a"),
            ("docker.io/library/nginx:1", "nginx:1@sha256:a"),
            ("team/app", "team/app:latest@sha256:a"),
            ("localhost:5000/library/app:1", "localhost:5000/library/app:1@sha256:a"),
        ] {
            assert_eq!(ImageReference::parse(image).unwrap().with_digest("sha256:a"), expected);
        }
    }

    #[test]
    fn what_is_no_reference_has_no_parts() {
        for image in ["", "Nginx", "nginx:", "nginx@sha256:abc", "a//b", "/a", "http://a/b", "é"] {
            assert_eq!(ImageReference::parse(image), None, "{image}");
        }
    }
}
