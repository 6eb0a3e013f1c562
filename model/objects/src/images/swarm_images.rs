//! The names of the images that the managers keep, and which nodes can pull them.

use std::net::{Ipv4Addr, SocketAddrV4};

use skep_input::{InvalidValue, quantities::memory_bytes};
use skep_proto::{
    pairing::{self, DAEMON_LABEL, IMAGES_LABEL},
    skep::SwarmImage,
    swarmkit::{Node, Platform, TaskSpec},
};
use skep_store::Tables;

use crate::{cluster, node::has_no_engine};

/// Where each `skepd` serves the images to its engine. Only root can listen on such a port, so
/// nobody else gets the tokens while `skepd` is stopped.
pub const ADDRESS: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::LOCALHOST, 377);
/// [`ADDRESS`] as the host in the names of images.
pub const HOST: &str = "127.0.0.1:377";

/// The host of an image that a dry run has built, and not sent.
pub const UNSENT_HOST: &str = "not-sent.invalid";

/// Label of the cluster: how much the images may take on each manager.
pub const QUOTA_LABEL: &str = "skep.image-quota";
const DEFAULT_QUOTA_BYTES: u64 = 20 << 30;

/// Begins the namespace of a stack whose name cannot be part of an image's.
const ESCAPE: &str = "x--";

/// The parts of an image's name after [`HOST`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Name<'a> {
    /// `STACK/NAME`, or `NAME`.
    pub repository: &'a str,
    /// `latest` if none is written.
    pub tag: &'a str,
    /// The digest, if one is written.
    pub digest: Option<&'a str>,
}

impl<'a> Name<'a> {
    /// `None` for an image of a registry.
    pub fn of(image: &'a str) -> Option<Name<'a>> {
        image.strip_prefix(HOST)?.strip_prefix('/').map(Name::without_host)
    }

    /// Reads `REPOSITORY[:TAG][@DIGEST]`.
    pub fn without_host(text: &'a str) -> Name<'a> {
        let (rest, digest) = text.split_once('@').map_or((text, None), |(a, b)| (a, Some(b)));
        let (repository, tag) = rest.split_once(':').unwrap_or((rest, "latest"));
        Name { repository, tag, digest }
    }

    /// Returns the name of a task's image, if the managers store that image.
    pub fn of_task(task: &'a TaskSpec) -> Option<Name<'a>> {
        task.container().and_then(|container| Name::of(&container.image))
    }

    /// Whether it is an image of this stack.
    pub fn belongs_to(&self, stack: &str) -> bool {
        self.repository.split_once('/').is_some_and(|(first, _)| first == namespace(stack))
    }
}

/// Whether a client may ask a registry about this image. The managers pin their own, and the
/// client's loopback address is not a node's.
pub fn has_registry(image: &str) -> bool {
    image.split_once('/').is_none_or(|(host, _)| ![HOST, UNSENT_HOST].contains(&host))
}

/// Formats the image reference for a spec, pinned to the image's digest.
pub fn pinned(image: &SwarmImage, tag: &str) -> String {
    format!("{HOST}/{}:{tag}@{}", image.repository, image.digest)
}

/// Formats the image's name for a message: with a tag, or else with the start of the digest.
pub fn shown(image: &SwarmImage) -> String {
    match image.tags.first() {
        Some(tag) => format!("{}:{tag}", image.repository),
        None => format!("{}@{}", image.repository, image.digest.get(..19).unwrap_or_default()),
    }
}

/// Returns the total size of the image's layers, which other images of the stack may share.
pub fn size_bytes(image: &SwarmImage) -> u64 {
    image.blobs.iter().fold(0, |sum, blob| sum.saturating_add(blob.size_bytes))
}

/// Returns the prefix of a stack's repositories, which also names the folder of its files. It is
/// unique for each stack.
pub fn namespace(stack: &str) -> String {
    if is_component(stack) && !stack.starts_with(ESCAPE) {
        return stack.to_owned();
    }
    format!("{ESCAPE}0{}", data_encoding::HEXLOWER.encode(stack.as_bytes()))
}

/// Returns the repository of an image with this name. `stack` is empty for an image of no stack.
pub fn repository(stack: &str, name: &str) -> String {
    if stack.is_empty() { name.to_owned() } else { format!("{}/{name}", namespace(stack)) }
}

/// Whether Docker accepts this between two slashes of an image's name.
pub fn is_component(text: &str) -> bool {
    let is_letter = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_separator =
        |gap: &str| [".", "_", "__"].contains(&gap) || gap.bytes().all(|b| b == b'-');
    text.starts_with(is_letter)
        && text.ends_with(is_letter)
        && text.split(is_letter).all(is_separator)
}

/// Returns whether the node can get images from the managers: its engine is paired with a daemon
/// that serves them. Also true for simulated workers, which pull nothing.
pub fn can_pull(node: &Node) -> bool {
    has_no_engine(node.description.as_ref())
        || [DAEMON_LABEL, IMAGES_LABEL].iter().all(|key| pairing::label(node, key).is_some())
}

/// Returns the platform of a node, with the architecture named as in images.
pub fn platform_of(node: &Node) -> Option<Platform> {
    let Platform { os, architecture } = node.description.as_ref()?.platform.clone()?;
    let architecture = match architecture.as_str() {
        arm if arm.starts_with("armv") => "arm",
        other => crate::node::architecture(other),
    };
    Some(Platform { os, architecture: architecture.to_owned() })
}

/// Returns the platform names of these nodes, such as `linux/amd64`.
pub fn platform_names<'n>(
    nodes: impl IntoIterator<Item = &'n Node>,
) -> std::collections::BTreeSet<String> {
    let platforms = nodes.into_iter().filter_map(platform_of);
    platforms.map(|platform| format!("{}/{}", platform.os, platform.architecture)).collect()
}

/// Reads a value of [`QUOTA_LABEL`].
pub fn parse_quota(text: &str) -> Result<u64, InvalidValue> {
    match memory_bytes(text).map(i64::unsigned_abs) {
        Ok(bytes) if bytes == 0 || bytes >= 1 << 20 => Ok(bytes),
        _ => Err(InvalidValue::new("write a size such as 50G, or 0 to refuse all images")),
    }
}

/// Returns how much disk space the images may use on each manager.
pub fn quota_bytes(tables: &Tables) -> u64 {
    let text = cluster::get(tables).and_then(|found| cluster::label(found, QUOTA_LABEL));
    text.and_then(|text| parse_quota(text).ok()).unwrap_or(DEFAULT_QUOTA_BYTES)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_stack_has_a_namespace_of_its_own() {
        assert_eq!(ADDRESS.to_string(), HOST);
        let stacks = ["shop", "Shop", "my-shop_2", "a_-b", "", "..", "a/b", "x--0", "x--053686f70"];
        let namespaces = BTreeSet::from_iter(stacks.map(namespace));
        assert_eq!(namespaces.len(), stacks.len());
        assert!(namespaces.iter().all(|namespace| is_component(namespace)), "{namespaces:?}");
        assert_eq!(repository("my-shop_2", "web"), "my-shop_2/web");
    }

    #[test]
    fn a_name_belongs_to_one_stack() {
        let name = Name::of("127.0.0.1:377/shop/web@sha256:1").unwrap();
        assert_eq!(name, Name { repository: "shop/web", tag: "latest", digest: Some("sha256:1") });
        assert!(name.belongs_to("shop") && !name.belongs_to("sho") && !name.belongs_to("Shop"));
        assert!(!Name::without_host("shop:1").belongs_to("shop"));
        assert_eq!(Name::of("127.0.0.1:3770/shop/web"), None);
    }
}
