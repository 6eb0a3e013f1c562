//! The images of a project, which are looked up before it is translated.

use super::ComposeProject;
use crate::{
    Error,
    forms::{Entry, image},
    names,
};

/// The image of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Image {
    /// The name of the service in the swarm.
    pub service: String,
    /// The name as the spec will have it.
    pub name: String,
    pub pull: Pull,
}

/// When an image tag is resolved to a digest at the registry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Pull {
    Always,
    /// Resolve `latest`, and any image name that the stack does not use yet.
    #[default]
    Missing,
    Never,
}

impl ComposeProject {
    /// Lists the images of the services. Invalid names are skipped here, and reported by
    /// [`ComposeProject::translate`].
    pub fn images(&self) -> Result<Vec<Image>, Error> {
        let mut images = Vec::new();
        for (key, service) in self.services()? {
            let Some(Ok(name)) = service.read("image", Entry::text)?.map(image::with_tag) else {
                continue;
            };
            let pull = service.read_or_default("pull_policy", pull)?;
            images.push(Image { service: names::dns_label(&self.name, key), name, pull });
        }
        Ok(images)
    }
}

/// Nothing records the last lookup, so a policy with an interval asks each time.
fn pull(policy: &Entry) -> Result<Pull, Error> {
    match policy.text()? {
        "" | "missing" | "if_not_present" | "build" => Ok(Pull::Missing),
        "always" | "daily" | "weekly" | "refresh" => Ok(Pull::Always),
        interval if interval.starts_with("every_") => Ok(Pull::Always),
        "never" => Ok(Pull::Never),
        other => Err(policy.refuse(format_args!("'{other}': write always, missing or never"))),
    }
}
