//! The images that a task of the swarm may still need.

use std::collections::HashSet;

use skep_deployer::Refused;
use skep_docker_json::image::ImageReference;
use skep_proto::skep::NodeImage;
use skep_store::Tables;

/// The number of hex digits in Docker's short image ID.
const ID_DIGITS: usize = 12;

#[derive(Default)]
pub struct Wanted {
    /// Digests, short IDs, and `REPOSITORY:TAG`.
    names: HashSet<String>,
    repositories: HashSet<String>,
}

impl Wanted {
    /// Collects the images of all specs that run or can be rolled back to.
    pub fn of(tables: &Tables) -> Result<Wanted, Refused> {
        let mut wanted = Wanted::default();
        skep_images::named::in_specs(tables)?.iter().for_each(|image| wanted.add(image));
        Ok(wanted)
    }

    /// Whether this is the image of an old task. One that the node has not seen in use counts if
    /// services use its repository.
    pub fn allows_removal(&self, image: &NodeImage) -> bool {
        let mut of_image = Wanted::default();
        image.references.iter().chain([&image.id]).for_each(|name| of_image.add(name));
        of_image.names.is_disjoint(&self.names)
            && (image.was_used || !of_image.repositories.is_disjoint(&self.repositories))
    }

    fn add(&mut self, image: &str) {
        // Docker's CLI appends the default tag also to a short ID.
        let id = image.trim_start_matches("sha256:").trim_end_matches(":latest");
        if id.len() >= ID_DIGITS && id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            // In the containerd store, the ID of an image is its digest.
            self.names.extend([id[..ID_DIGITS].to_owned(), format!("sha256:{id}")]);
        } else if let Some(reference) = ImageReference::parse(image) {
            let repository = reference.repository();
            self.names.insert(match reference.digest {
                Some(digest) => digest.to_owned(),
                None => format!("{repository}:{}", reference.tag.unwrap_or("latest")),
            });
            self.repositories.insert(repository);
        }
    }
}
