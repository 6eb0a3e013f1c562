//! Images. A node runs an image that it has without asking the registry, and credentials stay with a service.

use skep_objects::quote::bare;
use skep_proto::swarmkit::{ContainerSpec, Service};
use skep_shapes::image::{DOCKER_HUB, ImageReference};

use super::{Checked, Checker, container_of, never};
use crate::{policy::Exception, scope::stack_of};

/// The beginning of the repositories of Docker's official images, which everybody can pull.
const OFFICIAL: &str = "docker.io/library/";

/// The registry and the path of an image, in one spelling.
pub(crate) fn repository(image: &str) -> Option<String> {
    let image = ImageReference::parse(image)?;
    Some(match image.registry() {
        DOCKER_HUB if !image.path.contains('/') => format!("{OFFICIAL}{}", image.path),
        registry => format!("{}/{}", registry.to_ascii_lowercase(), image.path),
    })
}

fn credentials(container: &ContainerSpec) -> Option<&str> {
    container
        .pull_options
        .as_ref()
        .map(|options| options.registry_auth.as_str())
        .filter(|auth| !auth.is_empty())
}

/// Whether an engine could take the name for the ID of an image, or for its beginning.
fn is_image_id(image: &str) -> bool {
    let digits = image.strip_prefix("sha256:").unwrap_or(image);
    digits.len() >= 4 && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
        || image.starts_with("sha256:")
}

impl Checker<'_> {
    pub(super) fn image(&self, old: Option<&ContainerSpec>, container: &ContainerSpec) -> Checked {
        never(is_image_id(&container.image), "an image by its ID")?;
        // An invalid name is refused elsewhere.
        let Some(name) = repository(&container.image) else { return Ok(()) };
        let is_same = |other: &ContainerSpec| repository(&other.image).as_ref() == Some(&name);
        if name.starts_with(OFFICIAL) || old.is_some_and(is_same) {
            return Ok(());
        }
        let (exception, shown) = (Exception::Image(name.clone()), bare(&name));
        let own = credentials(container);
        if own.is_some() && own == old.and_then(credentials) {
            return self.needs(
                exception,
                &format!("using the service's stored registry credentials for image {shown}"),
            );
        }
        // Who has the same credentials can pull the image anyway.
        let is_private = |other: &ContainerSpec| {
            credentials(other).is_some_and(|theirs| Some(theirs) != own) && is_same(other)
        };
        let mut others = self
            .tables
            .all::<Service>()
            .filter(|service| stack_of(&***service) != Some(self.stack));
        match others
            .any(|service| service.spec.as_ref().and_then(container_of).is_some_and(is_private))
        {
            true => self.needs(
                exception,
                &format!("image {shown}, which another stack pulls with credentials,"),
            ),
            false => Ok(()),
        }
    }
}
