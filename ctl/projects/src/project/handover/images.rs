//! Keeps the image of each service through a move. A tag is no proof of an image: any project on
//! the machine can pull a newer one under the same name.

use std::collections::{BTreeMap, BTreeSet};

use skep_compose::with_tag;
use skep_ctl_base::errors::{Failure, one_line};
use skep_ctl_services::service::registry::{Pinned, look_up};
use skep_docker_client::{Config, Image};
use skep_docker_json::image::ImageReference;
use skep_objects::images::swarm_images::has_registry;

use super::{container::ComposeContainer, differences::Difference, machine::Machine};
use crate::project::images::Images;

/// The repository for images that Compose runs although their tags mean other ones.
const SUBSTITUTE_REPOSITORY: &str = "skep-kept";

/// Returns the digests that a registry may have for an image.
fn digests(image: &Image) -> Vec<&str> {
    let names = image.repo_digests.iter();
    let mut all = Vec::from_iter(names.filter_map(|name| Some(name.split_once('@')?.1)));
    // In the containerd image store, the ID is the digest, and stays when the tag moves.
    all.push(&image.id);
    all.dedup();
    all
}

/// Whether a container was created from an image of this name, or of a substitute for it.
fn is_created_from(container: &ComposeContainer, name: &str) -> bool {
    let own = container.config.image.as_str();
    own.starts_with(SUBSTITUTE_REPOSITORY) || with_tag(own).is_ok_and(|tagged| tagged == name)
}

/// Lets an image's name mean the image of this container, as far as a digest can say that.
pub async fn pin(
    machine: &Machine,
    container: &ComposeContainer,
    name: &str,
    images: &mut Images,
) -> Result<(), Failure> {
    let reference = ImageReference::parse(name).filter(|it| it.digest.is_none());
    let Some(reference) =
        reference.filter(|_| has_registry(name) && is_created_from(container, name))
    else {
        return Ok(());
    };
    let image = machine.image(&container.image_id).await?.unwrap_or_default();
    let names = Vec::from_iter(digests(&image).into_iter().map(|it| reference.with_digest(it)));

    if let Some(Ok(newest)) = images.lookups.get(name) {
        if names.contains(&newest.image) {
            return Ok(());
        }
        let found = look_up(names.iter().map(String::as_str).collect(), &images.requester, None);
        if let Some(pinned) = found.await.into_values().flatten().next() {
            let text = format!("{name} stays the image that Compose ran; the registry has another");
            eprintln!("Note: {}", one_line(&text));
            images.lookups.insert(name.to_owned(), Ok(pinned));
            return Ok(());
        }
    }

    // Without the registry, only the classic image store shows that a digest is from there. The
    // containerd store has one also for a local build, which no engine could pull again.
    for digest in
        digests(&image).into_iter().filter(|digest| *digest != container.image_id.as_str())
    {
        let local = machine.image(&format!("{}@{digest}", reference.repository())).await?;
        if local.is_some_and(|local| local.id == container.image_id) {
            let pinned = Pinned { image: reference.with_digest(digest), platforms: Vec::new() };
            images.lookups.insert(name.to_owned(), Ok(pinned));
        }
    }
    Ok(())
}

/// Describes the change, if a task with the image `next` would not run that of the container.
pub async fn difference(
    machine: &Machine,
    container: &ComposeContainer,
    next: &str,
) -> Result<Option<Difference>, Failure> {
    let image = machine.image(&container.image_id).await?.unwrap_or_default();
    let is_same = match next.split_once('@') {
        Some((_, digest)) => digests(&image).contains(&digest),
        None => machine.image(next).await?.is_some_and(|local| local.id == image.id),
    };
    if is_same {
        return Ok(None);
    }

    let name = next.split('@').next().unwrap_or(next);
    let what = format!("it would get another image, because {name} is not the one that it runs");
    let kept = format!("{}:adopted", container.name().to_lowercase());
    let id = container.image_id.trim_start_matches("sha256:");
    let remedy = format!(
        "to keep its image, run 'docker tag {id:.12} {kept}' and write 'image: {kept}' into the file"
    );
    Ok(Some(Difference::new(container.key(), what, remedy)))
}

/// How Compose gets the images that the services run.
#[derive(Default)]
pub struct Handover {
    /// The IDs of all images.
    ids: BTreeSet<String>,
    /// The IDs of the images that get a name, by that name.
    tags: BTreeMap<String, String>,
    /// The substitute names of the images whose own names keep meaning others, by the key of the
    /// service.
    pub untagged: BTreeMap<String, String>,
    /// The keys of the services whose built images are not on this machine.
    pub to_build: Vec<String>,
    pub differences: Vec<Difference>,
    notes: Vec<String>,
}

impl Handover {
    /// Plans it for a service that runs `image`, and that Compose knows as `name`. Pulls the image
    /// if this machine lacks it, and returns its settings.
    pub async fn add(
        &mut self,
        machine: &Machine,
        stack: &str,
        key: &str,
        (name, image): (&str, &str),
    ) -> Result<Config, Failure> {
        let exact = match ImageReference::parse(image) {
            Some(it) if it.digest.is_some() => {
                format!("{}@{}", it.repository(), it.digest.unwrap_or_default())
            }
            _ => image.to_owned(),
        };
        if has_registry(image) && machine.image(&exact).await?.is_none() {
            skep_ctl_images::pull(&exact).await?;
        }
        let Some(own) = machine.image(&exact).await? else {
            self.to_build.push(key.to_owned());
            return Ok(Config::default());
        };

        let id = own.id.clone();
        self.ids.insert(id.clone());
        let tagged = machine.image(name).await?.filter(|tagged| tagged.id != own.id);
        let created_at = |image: &Image| image.created.as_str()?.parse::<jiff::Timestamp>().ok();
        let is_newer = tagged.as_ref().is_none_or(|it| created_at(&own) > created_at(it));
        let is_other_user = |container: &&ComposeContainer| {
            container.project() != Some(stack)
                && container.swarm_service().is_none()
                && with_tag(&container.config.image).is_ok_and(|other| other == name)
        };
        let other = machine.containers.iter().find(is_other_user).filter(|_| tagged.is_some());

        // A registry's tag never moves back, and it stays for the containers of other projects.
        if !has_registry(image) || is_newer && other.is_none() {
            self.tags.insert(name.to_owned(), id);
            return Ok(own.config);
        }
        self.untagged.insert(key.to_owned(), substitute(&id));
        match other.filter(|_| is_newer) {
            Some(other) => {
                let what = format!(
                    "the next 'docker compose up' would give it the older {name} of this machine, which {} uses too",
                    other.name()
                );
                let remedy = format!("to update both, run 'docker tag {exact} {name}'");
                self.differences.push(Difference::new(key, what, remedy));
            }
            None => self.notes.push(format!(
                "{key} keeps its image until the next 'docker compose up', which gives it the newer {name} of this machine"
            )),
        }
        Ok(own.config)
    }

    /// Gives each image its substitute name. On a full disk, Skep would otherwise remove it as soon
    /// as its tasks are gone.
    pub async fn hold(&self, machine: &Machine) -> Result<(), Failure> {
        for id in &self.ids {
            tag(machine, id, &substitute(id)).await?;
        }
        Ok(())
    }

    /// Gives the images the names by which Compose looks for them.
    pub async fn apply(&self, machine: &Machine) -> Result<(), Failure> {
        for (name, id) in &self.tags {
            tag(machine, id, name).await?;
        }
        self.notes.iter().for_each(|note| eprintln!("Note: {}", one_line(note)));
        Ok(())
    }

    /// Takes the substitute names that no container needs off the images.
    pub async fn release(&self, machine: &Machine) {
        let is_needed = |name: &String| {
            self.untagged.values().any(|used| used == name)
                || machine
                    .containers
                    .iter()
                    .any(|container| container.config.image.as_str() == name)
        };
        for name in self.ids.iter().map(|id| substitute(id)).filter(|name| !is_needed(name)) {
            let _ = machine.engine.untag(&name).await;
        }
    }
}

fn substitute(id: &str) -> String {
    format!("{SUBSTITUTE_REPOSITORY}:{:.12}", id.trim_start_matches("sha256:"))
}

/// Gives an image a name, unless that name has a digest and so cannot mean another image.
async fn tag(machine: &Machine, id: &str, name: &str) -> Result<(), Failure> {
    let Some(name) = ImageReference::parse(name).filter(|name| name.digest.is_none()) else {
        return Ok(());
    };
    Ok(machine.engine.tag(id, &name.repository(), name.tag.unwrap_or("latest")).await?)
}
