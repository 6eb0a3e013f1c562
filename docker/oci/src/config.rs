//! The configuration of an image.

use oci_spec::image::{ImageConfiguration, Platform};
use skep_proto::swarmkit;

use crate::digest;

/// Engines refuse deeper images.
const LAYERS_MAX: usize = 127;
/// This limit and the next keep the record of an image small.
const VOLUMES_MAX: usize = 64;
const NAME_BYTES_MAX: usize = 256;

/// Why the input is not an image that a swarm can store.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidImage(pub String);

/// The parts of an image configuration that a swarm needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The digests of the uncompressed layers, the lowest first.
    pub layers: Vec<String>,
    /// The paths that it declares with `VOLUME`, sorted.
    pub volumes: Vec<String>,
    pub(crate) platform: Platform,
}

impl Config {
    /// Reads the JSON text.
    pub fn parse(text: &[u8]) -> Result<Config, InvalidImage> {
        let invalid = |why: String| InvalidImage(format!("the image's configuration {why}"));
        let parsed: ImageConfiguration = serde_json::from_slice(text)
            .map_err(|error| invalid(format!("is damaged at column {}", error.column())))?;
        let layers = parsed.rootfs().diff_ids().clone();
        if layers.is_empty() || layers.len() > LAYERS_MAX {
            return Err(invalid(format!("must name 1 to {LAYERS_MAX} layers")));
        }
        if layers.iter().any(|layer| digest::digits(layer).is_none()) {
            return Err(invalid("names a layer by something else than its SHA-256".into()));
        }
        let volumes = parsed.config().as_ref().and_then(|config| config.volumes().clone());
        let mut volumes = volumes.unwrap_or_default();
        volumes.sort();
        let mut platform = Platform::default();
        platform.set_os(parsed.os().clone());
        platform.set_architecture(parsed.architecture().clone());
        platform.set_variant(parsed.variant().clone());
        let config = Config { layers, volumes, platform };
        let platform = config.platform_name();
        if config.volumes.len() > VOLUMES_MAX
            || config.volumes.iter().chain([&platform]).any(|name| name.len() > NAME_BYTES_MAX)
        {
            return Err(invalid(format!(
                "has more than {VOLUMES_MAX} volumes, or a name of more than {NAME_BYTES_MAX} bytes"
            )));
        }
        Ok(config)
    }

    /// Returns the image's platform, without its variant.
    pub fn platform(&self) -> swarmkit::Platform {
        swarmkit::Platform {
            os: self.platform.os().to_string(),
            architecture: self.platform.architecture().to_string(),
        }
    }

    /// Such as `linux/arm/v7`.
    pub fn platform_name(&self) -> String {
        let swarmkit::Platform { os, architecture } = self.platform();
        match self.platform.variant() {
            Some(variant) => format!("{os}/{architecture}/{variant}"),
            None => format!("{os}/{architecture}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_configuration_names_layers_by_digest_and_stays_small() {
        let layer = digest::of(b"layer");
        let long = "a".repeat(NAME_BYTES_MAX);
        for (layer, layers, volume, volumes, is_valid) in [
            (&*layer, LAYERS_MAX, "/a", VOLUMES_MAX, true),
            ("sha256:../a", 1, "/a", 1, false),
            (&layer, 0, "/a", 1, false),
            (&layer, LAYERS_MAX + 1, "/a", 1, false),
            (&layer, 1, "/a", VOLUMES_MAX + 1, false),
            (&layer, 1, &long, 1, false),
        ] {
            let volumes = (0..volumes).map(|number| (format!("{volume}{number}"), json!({})));
            let config = json!({
                "os": "linux",
                "architecture": "amd64",
                "config": { "Volumes": Value::from_iter(volumes) },
                "rootfs": { "type": "layers", "diff_ids": vec![layer; layers] },
            });
            assert_eq!(Config::parse(config.to_string().as_bytes()).is_ok(), is_valid, "{config}");
        }
    }
}
