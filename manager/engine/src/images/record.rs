//! Which images tasks have used on this node, and so which may be removed. Pure.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use skep_docker_client::{ContainerSummary, Image};
use skep_engine_api::shapes::image::ImageReference;
use skep_proto::skep::NodeImage;

/// By the ID of the image.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Record(BTreeMap<String, Entry>);

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Entry {
    /// When the last task with this image was created, in Unix seconds.
    used_at: Option<i64>,
    /// Whether the engine was seen to pull or push it.
    is_in_registry: bool,
    /// The tags under which that happened, or a task used it. Any other tag was given by hand.
    tags: BTreeSet<String>,
}

/// Returns the names by which a task or a user can refer to the image, tags first.
fn references(image: &Image) -> impl Iterator<Item = &String> {
    let names = image.repo_tags.iter().chain(&image.repo_digests);
    // The containerd store can list a digest without its repository.
    names.filter(|name| !name.starts_with("sha256:") && ImageReference::parse(name).is_some())
}

pub fn tags(image: &Image) -> impl Iterator<Item = &String> {
    references(image).filter(|name| !name.contains('@'))
}

fn has_one_repository(image: &Image) -> bool {
    let parsed = references(image).filter_map(|name| ImageReference::parse(name));
    parsed.map(|reference| reference.repository()).collect::<BTreeSet<_>>().len() <= 1
}

/// Normalizes an image name to `REPOSITORY:TAG`, as the engine lists it.
fn tag(name: &str) -> Option<String> {
    let reference = ImageReference::parse(name)?;
    Some(format!("{}:{}", reference.repository(), reference.tag.unwrap_or("latest")))
}

impl Record {
    pub fn add_tasks(&mut self, containers: &[ContainerSummary]) {
        for container in containers.iter().filter(|container| container.is_task()) {
            let entry = self.0.entry(container.image_id.clone()).or_default();
            entry.used_at = entry.used_at.max(Some(container.created));
            entry.tags.extend(tag(&container.image));
        }
    }

    pub fn set_in_registry(&mut self, id: String, name: &str) {
        let entry = self.0.entry(id).or_default();
        entry.is_in_registry = true;
        entry.tags.extend(tag(name));
    }

    /// Forgets the images that the engine no longer has.
    pub fn retain(&mut self, images: &[Image]) {
        let ids: BTreeSet<&String> = images.iter().map(|image| &image.id).collect();
        self.0.retain(|id, _| ids.contains(id));
    }

    /// Returns the images that may be removed, in the order of their last use. `images` is in the
    /// engine's order, newest first.
    pub fn removable(
        &self,
        images: &[Image],
        containers: &[ContainerSummary],
        is_containerd: bool,
    ) -> Vec<NodeImage> {
        let in_use: BTreeSet<&String> =
            containers.iter().map(|container| &container.image_id).collect();
        let unused = images.iter().rev().filter(|image| !in_use.contains(&image.id));
        let mut found: Vec<NodeImage> =
            unused.filter_map(|image| self.candidate(image, is_containerd)).collect();
        found.sort_by_key(|image| self.0.get(&image.id).and_then(|entry| entry.used_at));
        found
    }

    fn candidate(&self, image: &Image, is_containerd: bool) -> Option<NodeImage> {
        let entry = self.0.get(&image.id).cloned().unwrap_or_default();
        let has_tag = tags(image).next().is_some();
        let has_digest = references(image).any(|name| name.contains('@'));
        // The containerd store shows a digest for each tag, also of an image that was built here.
        let can_be_pulled = entry.is_in_registry || has_digest && !(is_containerd && has_tag);
        let was_used = entry.used_at.is_some();
        let is_renamed =
            !has_one_repository(image) || tags(image).any(|tag| !entry.tags.contains(tag));
        (can_be_pulled && (was_used || !has_tag) && !is_renamed).then(|| NodeImage {
            id: image.id.clone(),
            references: references(image).cloned().collect(),
            size_bytes: image.size.try_into().unwrap_or(0),
            was_used,
        })
    }
}

#[cfg(test)]
mod tests {
    use skep_docker_client::TASK_LABEL;

    use super::*;

    fn image(id: &str, tags: &[&str], has_digest: bool) -> Image {
        Image {
            id: id.into(),
            repo_tags: tags.iter().map(|tag| (*tag).into()).collect(),
            repo_digests: Vec::from_iter(
                has_digest.then(|| format!("app@sha256:{}", "0".repeat(64))),
            ),
            size: 1,
            ..Default::default()
        }
    }

    fn task(image: &str, created: i64) -> ContainerSummary {
        ContainerSummary {
            image_id: image.into(),
            image: "app:1".into(),
            created,
            labels: [(TASK_LABEL.into(), String::new())].into(),
            ..Default::default()
        }
    }

    #[test]
    fn only_images_of_tasks_that_a_registry_has_are_offered() {
        let images = [
            image("pinned", &["<none>:<none>", "sha256:0123"], true),
            image("tagged", &["app:1"], true),
            image("built", &["app:1"], false),
            image("renamed", &["app:1", "app:good"], true),
            image("running", &[], true),
            image("by-hand", &["app:4"], true),
            image("unseen", &[], true),
        ];
        let mut record = Record::default();
        record.add_tasks(&["pinned", "built", "renamed", "running"].map(|id| task(id, 1)));
        record.add_tasks(&[task("tagged", 2)]);
        let offered = |record: &Record, is_containerd| {
            let found = record.removable(&images, &[task("running", 1)], is_containerd);
            Vec::from_iter(found.into_iter().map(|image| image.id))
        };
        assert_eq!(offered(&record, false), ["unseen", "pinned", "tagged"]);
        assert_eq!(offered(&record, true), ["unseen", "pinned"]);
        record.set_in_registry("tagged".into(), "app:1");
        assert_eq!(offered(&record, true), ["unseen", "pinned", "tagged"]);
    }

    #[test]
    fn an_image_that_somebody_uses_by_hand_is_not_offered() {
        let by_hand = ContainerSummary { labels: BTreeMap::new(), ..task("a", 1) };
        for (container, tags, is_offered) in [
            (task("a", 1), &["app:1"][..], true),
            (by_hand, &["app:1"], false),
            (task("a", 1), &["app:1", "mine:1"], false),
        ] {
            let mut record = Record::default();
            record.add_tasks(&[container]);
            tags.iter().for_each(|tag| record.set_in_registry("a".into(), tag));
            let offered = record.removable(&[image("a", tags, true)], &[], false);
            assert_eq!(!offered.is_empty(), is_offered, "{tags:?}");
        }
    }

    #[test]
    fn an_image_that_is_loaded_again_does_not_count_as_pulled() {
        let images = [image("a", &[], false)];
        let mut record = Record::default();
        record.set_in_registry("a".into(), "app:1");
        record.retain(&images);
        assert_eq!(record.removable(&images, &[], false).len(), 1);
        record.retain(&[]);
        assert_eq!(record.removable(&images, &[], false), []);
    }
}
