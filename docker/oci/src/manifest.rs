//! Writes the manifests of a swarm's images, and reads those of others.

use oci_spec::image::{
    Descriptor, Digest, ImageIndex, ImageIndexBuilder, ImageManifest, ImageManifestBuilder,
    MediaType, SCHEMA_VERSION,
};
use skep_proto::skep::Blob;

use crate::{Config, InvalidImage, digest};

/// An index may list indexes, as in an archive with an image of several platforms.
const DEPTH_MAX: usize = 3;
/// Manifests that one index may list, with those of attestations.
const LISTED_MAX: usize = 64;

/// The digests that a manifest names. Those of layers depend on their compression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    /// The digest of the image configuration.
    pub config: String,
    /// The layers, in the order of the configuration.
    pub layers: Vec<String>,
}

/// Serializes the manifest for a configuration and its uncompressed layers.
pub fn write(config: &Blob, layers: &[Blob]) -> Result<Vec<u8>, InvalidImage> {
    let layers = layers.iter().map(|layer| descriptor(MediaType::ImageLayer, layer));
    let manifest = ImageManifestBuilder::default()
        .schema_version(SCHEMA_VERSION)
        .media_type(MediaType::ImageManifest)
        .config(descriptor(MediaType::ImageConfig, config)?)
        .layers(layers.collect::<Result<Vec<_>, _>>()?)
        .build();
    serde_json::to_vec(&manifest.map_err(invalid)?).map_err(invalid)
}

/// Serializes the index for the manifests of several platforms.
pub fn write_index(manifests: &[(Blob, Config)]) -> Result<Vec<u8>, InvalidImage> {
    let mut listed = Vec::new();
    for (manifest, config) in manifests {
        let mut entry = descriptor(MediaType::ImageManifest, manifest)?;
        entry.set_platform(Some(config.platform.clone()));
        listed.push(entry);
    }
    let index = ImageIndexBuilder::default()
        .schema_version(SCHEMA_VERSION)
        .media_type(MediaType::ImageIndex)
        .manifests(listed)
        .build();
    serde_json::to_vec(&index.map_err(invalid)?).map_err(invalid)
}

/// Returns the media type of the output of [`write()`] or [`write_index`].
pub fn media_type(text: &[u8]) -> String {
    let is_index = serde_json::from_slice::<ImageIndex>(text).is_ok();
    if is_index { MediaType::ImageIndex } else { MediaType::ImageManifest }.to_string()
}

/// Parses a manifest or an index into the manifests of container images. `find` returns the text
/// for a digest. Manifests that it lacks are left out: an engine has only the platforms that it
/// needs.
pub fn read(
    text: &[u8],
    find: &dyn Fn(&str) -> Option<Vec<u8>>,
) -> Result<Vec<Manifest>, InvalidImage> {
    read_nested(text, find, DEPTH_MAX)
}

fn read_nested(
    text: &[u8],
    find: &dyn Fn(&str) -> Option<Vec<u8>>,
    depth: usize,
) -> Result<Vec<Manifest>, InvalidImage> {
    let Ok(index) = serde_json::from_slice::<ImageIndex>(text) else {
        let manifest: ImageManifest = serde_json::from_slice(text).map_err(invalid)?;
        let config = manifest.config().digest().to_string();
        let layers = manifest.layers().iter().map(|layer| layer.digest().to_string()).collect();
        return Ok(vec![Manifest { config, layers }]);
    };
    if depth == 0 || index.manifests().len() > LISTED_MAX {
        return Err(invalid("it lists too many others"));
    }
    let mut all = Vec::new();
    for listed in index.manifests().iter().filter(|listed| !is_attachment(listed)) {
        let name = listed.digest().to_string();
        let Some(text) = find(&name) else { continue };
        if digest::of(&text) != name {
            return Err(invalid("its content differs from its digest"));
        }
        for manifest in read_nested(&text, find, depth - 1)? {
            if !all.contains(&manifest) {
                all.push(manifest);
            }
        }
    }
    Ok(all)
}

/// Attestations and signatures are listed like images.
fn is_attachment(listed: &Descriptor) -> bool {
    let annotations = listed.annotations().iter().flatten();
    listed.artifact_type().is_some()
        || listed.platform().as_ref().is_some_and(|platform| platform.os().to_string() == "unknown")
        || annotations.into_iter().any(|(key, _)| key == "io.containerd.manifest.subject")
}

fn descriptor(media_type: MediaType, blob: &Blob) -> Result<Descriptor, InvalidImage> {
    let digest: Digest = blob.digest.parse().map_err(invalid)?;
    Ok(Descriptor::new(media_type, blob.size_bytes, digest))
}

fn invalid(why: impl std::fmt::Display) -> InvalidImage {
    InvalidImage(format!("a manifest of the image is invalid: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn blob(content: &[u8]) -> Blob {
        Blob { digest: digest::of(content), size_bytes: content.len() as u64 }
    }

    fn config(os: &str, architecture: &str) -> Config {
        let layer = digest::of(b"layer");
        let text = format!(
            r#"{{"os":"{os}","architecture":"{architecture}","config":{{"Env":null,"Volumes":null}},
                "rootfs":{{"type":"layers","diff_ids":["{layer}"]}}}}"#
        );
        Config::parse(text.as_bytes()).unwrap()
    }

    #[test]
    fn an_index_gives_the_manifests_that_are_there_and_no_attestations() {
        let texts = [b"a", b"b", b"c"].map(|name| write(&blob(name), &[blob(b"layer")]).unwrap());
        let configs =
            [config("linux", "amd64"), config("linux", "arm64"), config("unknown", "unknown")];
        let index = write_index(&Vec::from_iter(texts.iter().map(|t| blob(t)).zip(configs)));
        let index = index.unwrap();
        let present = [&texts[0], &texts[2]];
        let find = |name: &str| present.into_iter().find(|text| digest::of(text) == name).cloned();
        let expected = Manifest { config: digest::of(b"a"), layers: vec![digest::of(b"layer")] };
        assert_eq!(read(&index, &find).unwrap(), [expected]);
        assert_eq!(media_type(&index), "application/vnd.oci.image.index.v1+json");
        assert_eq!(media_type(&texts[0]), "application/vnd.oci.image.manifest.v1+json");
        assert!(read(&index, &|_| Some(texts[1].clone())).is_err());
    }

    #[test]
    fn an_index_is_limited_in_depth_and_length() {
        for (depth, length, is_valid) in
            [(DEPTH_MAX, 2, true), (DEPTH_MAX + 1, 1, false), (1, LISTED_MAX + 1, false)]
        {
            let mut texts = vec![write(&blob(b"a"), &[]).unwrap()];
            for level in 0..depth {
                let listed = vec![(blob(&texts[level]), config("linux", "amd64")); length];
                texts.push(write_index(&listed).unwrap());
            }
            let find = |name: &str| texts.iter().find(|text| digest::of(text) == name).cloned();
            let count = read(&texts[depth], &find).ok().map(|all| all.len());
            assert_eq!(count, is_valid.then_some(1), "{depth} {length}");
        }
    }
}
