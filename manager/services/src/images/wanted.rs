//! The images that a task of the swarm may still need.

use std::collections::{BTreeSet, HashSet};

use skep_deployer::{Refused, history::History};
use skep_objects::{labels, task::has_ended};
use skep_proto::{
    skep::{Deployment, NodeImage, ServiceRevision},
    swarmkit::{Service, ServiceSpec, Task, TaskSpec, task_spec::Runtime},
};
use skep_shapes::image::ImageReference;
use skep_store::Tables;

/// Docker's short ID.
const ID_DIGITS: usize = 12;

#[derive(Default)]
pub struct Wanted {
    /// Digests, short IDs, and `REPOSITORY:TAG`.
    names: HashSet<String>,
    repositories: HashSet<String>,
}

impl Wanted {
    /// The images of all specs that run or can be rolled back to. An unreadable record could name
    /// any image, so it is an error.
    pub fn of(tables: &Tables) -> Result<Wanted, Refused> {
        let (mut wanted, mut stacks) = (Wanted::default(), BTreeSet::new());
        for service in tables.all::<Service>() {
            wanted.add_specs(service.spec.iter().chain(&service.previous_spec));
            stacks.extend(labels::stack(service).map(str::to_owned));
        }
        for revision in skep_resources::list::<ServiceRevision>(tables, &[]) {
            wanted.add_specs(revision?.spec.iter());
        }
        for deployment in skep_resources::list::<Deployment>(tables, &[]) {
            stacks.insert(deployment?.stack);
        }
        for stack in stacks {
            let history = History::read(tables, &stack)?;
            for content in history.records.iter().filter_map(|record| record.content(tables)) {
                wanted.add_specs(content.services.iter().flat_map(|service| &service.spec));
            }
        }
        let tasks = tables.all::<Task>().filter(|task| !has_ended(task));
        let of_tasks: HashSet<&str> = tasks.filter_map(|task| image(task.spec.as_ref()?)).collect();
        of_tasks.into_iter().for_each(|image| wanted.add(image));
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

    fn add_specs<'s>(&mut self, specs: impl Iterator<Item = &'s ServiceSpec>) {
        specs.filter_map(|spec| image(spec.task.as_ref()?)).for_each(|image| self.add(image));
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

fn image(task: &TaskSpec) -> Option<&str> {
    match &task.runtime {
        Some(Runtime::Container(container)) => Some(&container.image),
        _ => None,
    }
}
