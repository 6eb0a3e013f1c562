//! Manifests, and their summary in the Engine API.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use aws_lc_rs::digest::{SHA256, SHA384, SHA512, digest};
use serde::{Deserialize, Serialize, de::IgnoredAny};
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use crate::PlatformImage;

/// The media type of a single image in OCI format.
pub const OCI_IMAGE: &str = "application/vnd.oci.image.manifest.v1+json";

/// The result of a lookup, in the format of Docker's API.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Distribution {
    /// The descriptor of the image's manifest.
    pub descriptor: Descriptor,
    /// The platforms that the image runs on, if the registry reports any.
    pub platforms: Option<Vec<Platform>>,
}

/// The fields that identify a manifest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Descriptor {
    /// The media type of the manifest.
    pub media_type: String,
    /// The digest of the manifest.
    pub digest: String,
    /// The length of the manifest in bytes.
    pub size: usize,
}

/// An operating system and a CPU architecture.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Platform {
    /// The CPU architecture, such as `amd64`.
    pub architecture: String,
    /// The operating system, such as `linux`.
    pub os: String,
    #[serde(rename = "os.version", skip_serializing_if = "String::is_empty")]
    os_version: String,
    #[serde(rename = "os.features", skip_serializing_if = "Vec::is_empty")]
    os_features: Vec<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    variant: String,
}

impl Distribution {
    pub(super) fn new(
        media_type: String,
        digest: String,
        size: usize,
        platforms: Vec<Platform>,
    ) -> Distribution {
        Distribution {
            descriptor: Descriptor { media_type, digest, size },
            platforms: (!platforms.is_empty()).then_some(platforms),
        }
    }
}

/// The parts of a manifest that are needed here: of one image, or of a list of images for several
/// platforms.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Manifest {
    media_type: String,
    config: Option<Part>,
    manifests: Vec<Part>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Part {
    digest: String,
    platform: Option<Platform>,
}

impl Manifest {
    /// Reads a manifest.
    pub fn read(body: &[u8]) -> serde_json::Result<Manifest> {
        serde_json::from_slice(body)
    }

    /// Returns the media type in the manifest, or else the `Content-Type` of the response.
    pub fn kind(&self, content_type: Option<&str>) -> String {
        match self.media_type.as_str() {
            "" => {
                content_type.and_then(|kind| kind.split(';').next()).unwrap_or_default().to_owned()
            }
            own => own.to_owned(),
        }
    }

    /// Returns the digest of the image's configuration. A manifest list has none.
    pub fn config(&self) -> Option<&str> {
        self.config.as_ref().map(|config| config.digest.as_str())
    }

    /// Returns the digest of one Linux image in a manifest list, preferably for amd64. Attestations
    /// are entries without a platform.
    pub fn linux_image(&self) -> Option<&str> {
        let rank = |part: &Part| {
            let platform = part.platform.as_ref()?;
            (platform.os == "linux").then_some(platform.architecture != "amd64")
        };
        let images = self.manifests.iter().filter_map(|part| Some((rank(part)?, part)));
        images.min_by_key(|(rank, _)| *rank).map(|(_, part)| part.digest.as_str())
    }

    /// Returns the images of a manifest list without its attestations, or else the single image
    /// that `body` describes.
    pub fn images(&self, body: &[u8]) -> Vec<PlatformImage> {
        if self.config.is_some() {
            let image = |digest| PlatformImage { platform: None, digest };
            return digest_of("sha256", body).map(image).into_iter().collect();
        }
        let mut images = Vec::new();
        for part in &self.manifests {
            let platform = match &part.platform {
                Some(platform) if platform.os == "unknown" => continue,
                Some(Platform { os, architecture, .. }) => Some(format!("{os}/{architecture}")),
                None => None,
            };
            images.push(PlatformImage { platform, digest: part.digest.clone() });
        }
        images
    }

    /// Returns the platforms of a list. As in Docker, an entry without one gives an empty platform,
    /// which matches any node.
    pub fn platforms(self) -> Vec<Platform> {
        self.manifests.into_iter().map(|part| part.platform.unwrap_or_default()).collect()
    }
}

/// Reads the platform from an image's configuration.
pub fn platform_of_config(body: &[u8]) -> Vec<Platform> {
    let platform: Option<Platform> = serde_json::from_slice(body).ok();
    platform
        .into_iter()
        .filter(|found| !(found.os.is_empty() && found.architecture.is_empty()))
        .collect()
}

/// Reads the build time from an image's configuration, in Unix seconds.
pub fn created_at(body: &[u8]) -> Option<i64> {
    #[derive(Deserialize)]
    struct Image {
        created: String,
    }
    let image: Image = serde_json::from_slice(body).ok()?;
    Some(OffsetDateTime::parse(&image.created, &Rfc3339).ok()?.unix_timestamp())
}

/// The container settings in an image's configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImageConfig {
    /// The paths of `VOLUME`.
    pub volumes: BTreeSet<String>,
    /// The image's environment variables, each as `NAME=VALUE`.
    pub env: Vec<String>,
    /// The start period of its health check; `None` if it has no check.
    pub start_period: Option<Duration>,
}

impl ImageConfig {
    pub(crate) fn read(body: &[u8]) -> serde_json::Result<ImageConfig> {
        #[derive(Deserialize)]
        struct Image {
            config: Option<Config>,
        }
        #[derive(Default, Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Config {
            volumes: Option<BTreeMap<String, IgnoredAny>>,
            env: Option<Vec<String>>,
            healthcheck: Option<Check>,
        }
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Check {
            test: Option<Vec<String>>,
            start_period: Option<u64>,
        }
        let config = serde_json::from_slice::<Image>(body)?.config.unwrap_or_default();
        let is_on =
            |check: &Check| check.test.iter().flatten().next().is_some_and(|kind| kind != "NONE");
        let check = config.healthcheck.filter(is_on);
        Ok(ImageConfig {
            volumes: config.volumes.unwrap_or_default().into_keys().collect(),
            env: config.env.unwrap_or_default(),
            start_period: check.map(|check| Duration::from_nanos(check.start_period.unwrap_or(0))),
        })
    }
}

/// Hashes `bytes` with the algorithm of the digest `like`. Returns `None` if that algorithm is
/// unknown.
pub fn digest_of(like: &str, bytes: &[u8]) -> Option<String> {
    let name = like.split(':').next().unwrap_or_default();
    let algorithm = match name {
        "sha256" => &SHA256,
        "sha384" => &SHA384,
        "sha512" => &SHA512,
        _ => return None,
    };
    let hex: String = data_encoding::HEXLOWER.encode(digest(algorithm, bytes).as_ref());
    Some(format!("{name}:{hex}"))
}

/// Formats the first error in a registry's response.
pub fn error_text(body: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    struct Answer {
        errors: Vec<Error>,
    }
    #[derive(Deserialize)]
    struct Error {
        code: String,
        #[serde(default)]
        message: String,
    }
    let answer: Answer = serde_json::from_slice(body).ok()?;
    let Error { code, message } = answer.errors.into_iter().next()?;
    Some(format!("{}: {message}", code.to_lowercase().replace('_', " ")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_list_has_its_platforms_and_an_image_its_configuration() {
        let list = json!({ "schemaVersion": 2, "mediaType": "list", "manifests": [
            { "digest": "a", "platform": { "architecture": "amd64", "os": "linux" } },
            { "digest": "b", "platform": { "architecture": "arm", "os": "linux", "variant": "v7" } },
            { "digest": "c" },
        ]});
        let list = Manifest::read(list.to_string().as_bytes()).unwrap();
        assert_eq!((list.kind(Some("other")), list.config()), ("list".to_owned(), None));
        assert_eq!(
            json!(list.platforms()),
            json!([
                { "architecture": "amd64", "os": "linux" },
                { "architecture": "arm", "os": "linux", "variant": "v7" },
                { "architecture": "", "os": "" },
            ])
        );
        let image = Manifest::read(br#"{"config":{"digest":"sha256:c"}}"#).unwrap();
        assert_eq!(image.kind(Some("image; charset=utf-8")), "image");
        assert_eq!(image.config(), Some("sha256:c"));
        assert!(Manifest::read(b"<html>").is_err());
    }

    #[test]
    fn an_image_is_known_by_its_manifests_and_by_the_time_of_its_build() {
        let list = json!({ "manifests": [
            { "digest": "a", "platform": { "architecture": "amd64", "os": "linux" } },
            { "digest": "b", "platform": { "architecture": "unknown", "os": "unknown" } },
        ]});
        let images = Manifest::read(list.to_string().as_bytes()).unwrap().images(b"");
        let platform = Some("linux/amd64".into());
        assert_eq!(images, [PlatformImage { platform, digest: "a".into() }]);
        assert_eq!(created_at(br#"{"created":"1970-01-01T01:01:00.5+01:00"}"#), Some(60));
        assert_eq!(created_at(br#"{"created":"yesterday"}"#), None);
    }

    #[test]
    fn a_digest_has_the_algorithm_of_the_wanted_one() {
        let empty = "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
        assert_eq!(digest_of(empty, b"").as_deref(), Some(empty));
        assert_eq!(digest_of("md5:x", b""), None);
    }
}
