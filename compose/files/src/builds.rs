//! The services with `build`. What that field means is left to Docker Compose.

use std::collections::BTreeMap;

use skep_docker_json::image::ImageReference;

use crate::{
    Error, Project,
    forms::{Entry, image},
    tree::{Node, Value},
};

/// A service whose image is built.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Build {
    /// The service's key in the file.
    pub key: String,
    /// The service's `platform` field.
    pub platform: Option<String>,
    /// Whether `build` has `platforms`.
    pub lists_platforms: bool,
    pub constraints: Vec<String>,
    /// The name by which other services and steps can refer to the image.
    local_name: Option<String>,
    /// Whether the service has `image` too.
    pub has_image: bool,
}

impl Build {
    /// Whether its image names no registry, and so would come from Docker Hub.
    pub fn has_short_name(&self) -> bool {
        let name = self.local_name.as_deref().and_then(ImageReference::parse);
        name.is_some_and(|name| name.host.is_none())
    }
}

impl Project {
    /// Lists the builds of the active services. `project` is the project's name.
    pub fn builds(&self, project: &str) -> Result<Vec<Build>, Error> {
        let Some(services) = Entry::root(&self.tree).get("services") else { return Ok(Vec::new()) };
        let mut builds = Vec::new();
        for (key, service) in services.entries()?.filter(|(_, it)| it.node.as_map().is_some()) {
            let Some(build) = service.get("build") else { continue };
            let written = service.read("image", Entry::owned)?.filter(|name| !name.is_empty());
            let placement = service.get("deploy").and_then(|deploy| deploy.get("placement"));
            let constraints = placement.map(|it| it.read_or_default("constraints", Entry::texts));
            builds.push(Build {
                key: key.to_owned(),
                platform: service.read("platform", Entry::owned)?.filter(|text| !text.is_empty()),
                lists_platforms: build.node.get("platforms").is_some(),
                constraints: constraints.transpose()?.unwrap_or_default(),
                has_image: written.is_some(),
                local_name: image::with_tag(&written.unwrap_or(format!("{project}-{key}"))).ok(),
            });
        }
        Ok(builds)
    }

    /// Gives built services their images, by their keys. So it does for the services and steps that
    /// name such an image, and have no build of their own.
    pub fn set_built_images(&mut self, builds: &[Build], images: &BTreeMap<String, String>) {
        let of_name = |owner: &Node| {
            let written = image::with_tag(owner.get("image")?.as_text()?).ok()?;
            images.get(&builds.iter().find(|it| it.local_name.as_ref() == Some(&written))?.key)
        };
        let services = self.tree.as_map_mut().and_then(|root| root.get_mut("services"));
        for (key, service) in services.and_then(Node::as_map_mut).into_iter().flatten() {
            set_image(service, images.get(key).or_else(|| of_name(service)));
            let steps = service.as_map_mut().and_then(|fields| fields.get_mut("pre_start"));
            if let Some(Node { value: Value::List(steps), .. }) = steps {
                steps.iter_mut().for_each(|step| set_image(step, of_name(step)));
            }
        }
        self.trace.lock().built_images.extend(images.clone());
        let is_built =
            |field: &str| images.keys().any(|key| field == format!("services.{key}.build"));
        self.notes.retain(|note| !is_built(&note.field));
    }
}

fn set_image(owner: &mut Node, image: Option<&String>) {
    let location = owner.location.clone();
    if let (Some(fields), Some(image)) = (owner.as_map_mut(), image) {
        fields.shift_remove("build");
        fields.insert("image".to_owned(), Node::text(location, image.as_str()));
    }
}
