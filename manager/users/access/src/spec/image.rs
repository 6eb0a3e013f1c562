//! Images. A node runs an image that it has without asking the registry, and credentials stay with
//! a service.

use std::collections::BTreeMap;

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use skep_docker_json::image::{DOCKER_HUB, ImageReference};
use skep_objects::{images::swarm_images::Name, quote::bare};
use skep_proto::swarmkit::{ContainerSpec, Service, ServiceSpec};

use super::{Checked, Checker, never};
use crate::{policy::Exception, scope::stack_of};

/// The beginning of the repositories of Docker's official images, which everybody can pull.
const OFFICIAL: &str = "docker.io/library/";

/// Fields of a login that an engine does not send to the registry.
const IGNORED_FIELDS: [&str; 3] = ["serveraddress", "email", "auth"];

/// Returns the registry and the path of an image, in a canonical form.
pub(crate) fn repository(image: &str) -> Option<String> {
    let image = ImageReference::parse(image)?;
    Some(match image.registry() {
        DOCKER_HUB if !image.path.contains('/') => format!("{OFFICIAL}{}", image.path),
        registry => format!("{}/{}", registry.to_ascii_lowercase(), image.path),
    })
}

fn auth(container: &ContainerSpec) -> Option<&str> {
    let auth = container.pull_options.as_ref().map(|options| options.registry_auth.as_str());
    auth.filter(|auth| !auth.is_empty())
}

/// Returns the login in an `X-Registry-Auth` header, in a canonical form. Clients also send empty
/// ones, which give `None`. A header that cannot be parsed counts as a login.
pub(crate) fn login(auth: &str) -> Option<BTreeMap<String, String>> {
    let json = BASE64_URL_SAFE_NO_PAD.decode(auth.trim_end_matches('=')).unwrap_or_default();
    let Ok(fields) = serde_json::from_slice::<BTreeMap<String, String>>(&json) else {
        return Some([(String::new(), auth.to_owned())].into());
    };
    let fields = fields.into_iter().map(|(name, value)| (name.to_lowercase(), value));
    let login = fields
        .filter(|(name, value)| !value.is_empty() && !IGNORED_FIELDS.contains(&name.as_str()));
    Some(login.collect()).filter(|login: &BTreeMap<_, _>| !login.is_empty())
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
        match Name::of(&container.image) {
            Some(stored) if stored.belongs_to(self.stack) => return Ok(()),
            Some(_) => {
                return self
                    .needs(exception, &format!("image {shown}, which is not of this stack,"));
            }
            None => {}
        }
        // A spec without credentials keeps those of the service.
        let own = auth(container).or(old.and_then(auth)).and_then(login);
        if own.is_some() && own == old.and_then(auth).and_then(login) {
            return self.needs(
                exception,
                &format!("using the service's stored registry credentials for image {shown}"),
            );
        }
        // A caller with the same credentials can pull the image anyway.
        let is_private = |other: &ContainerSpec| {
            is_same(other) && auth(other).and_then(login).is_some_and(|theirs| Some(theirs) != own)
        };
        let mut others = self
            .tables
            .all::<Service>()
            .filter(|service| stack_of(&***service) != Some(self.stack));
        if others.any(|service| {
            service.spec.as_ref().and_then(ServiceSpec::container).is_some_and(is_private)
        }) {
            self.needs(
                exception,
                &format!("image {shown}, which another stack pulls with credentials,"),
            )
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_are_compared_by_their_content() {
        let of = |json: &str| login(&base64::prelude::BASE64_URL_SAFE.encode(json));
        assert_eq!(of("{}").or(of(r#"{"username":"","serveraddress":"ghcr.io"}"#)), None);
        let own = of(r#"{"username":"ci","password":"x"}"#);
        assert_eq!(own, of(r#"{"Password":"x","Username":"ci","serveraddress":"ghcr.io"}"#));
        assert_ne!(own, of(r#"{"username":"ci","password":"y"}"#));
        assert!(own.is_some() && of("no JSON").is_some());
    }
}
