//! The image details that distinguish two digests of a tag.

use std::collections::BTreeSet;

/// The facts about one digest. The default knows nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImageDetails {
    /// See [`crate::ImageConfig::database_version`].
    pub database_version: Option<String>,
    /// Unix seconds. Reproducible builds all have the same time.
    pub created_at: Option<i64>,
    /// The manifests of its images.
    pub images: Vec<PlatformImage>,
}

/// One image of an index, or the only one of a tag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlatformImage {
    /// Such as `linux/amd64`; `None` if it is offered to all nodes.
    pub platform: Option<String>,
    /// The digest of the image's manifest.
    pub digest: String,
}

impl ImageDetails {
    /// Whether nodes of these platforms would run the same images. An index also changes with the
    /// builds for other platforms, and with its attestations. Without platforms, all count.
    pub fn is_same_on(&self, other: &ImageDetails, platforms: &BTreeSet<String>) -> bool {
        let digests = self.digests_on(platforms);
        !digests.is_empty() && digests == other.digests_on(platforms)
    }

    /// Whether it was built before the other one; `None` if their times do not tell.
    pub fn is_older_than(&self, other: &ImageDetails) -> Option<bool> {
        let (time, other_time) = (self.created_at?, other.created_at?);
        (time != other_time).then_some(time < other_time)
    }

    fn digests_on(&self, platforms: &BTreeSet<String>) -> BTreeSet<&str> {
        let is_used = |image: &&PlatformImage| match &image.platform {
            Some(platform) => platforms.is_empty() || platforms.contains(platform),
            None => true,
        };
        self.images.iter().filter(is_used).map(|image| image.digest.as_str()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn index(images: &[(&str, &str)]) -> ImageDetails {
        let image = |&(architecture, digest): &(&str, &str)| PlatformImage {
            platform: (!architecture.is_empty()).then(|| format!("linux/{architecture}")),
            digest: digest.into(),
        };
        ImageDetails { images: images.iter().map(image).collect(), ..Default::default() }
    }

    #[test]
    fn only_the_images_for_the_platforms_of_the_nodes_count() {
        let old = index(&[("amd64", "a"), ("arm64", "b")]);
        let new = index(&[("amd64", "a"), ("arm64", "c")]);
        let on = |names: &[&str]| names.iter().map(|name| format!("linux/{name}")).collect();
        assert!(old.is_same_on(&new, &on(&["amd64"])));
        assert!(old.is_same_on(&index(&[("", "a")]), &on(&["amd64"])));
        for platforms in [on(&["amd64", "arm64"]), on(&["riscv64"]), on(&[])] {
            assert!(!old.is_same_on(&new, &platforms), "{platforms:?}");
        }
        assert!(!index(&[]).is_same_on(&index(&[]), &on(&["amd64"])));
    }
}
