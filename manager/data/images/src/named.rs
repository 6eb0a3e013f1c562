//! The images that specs name, and the blobs that images name.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use skep_deployer::{Refused, history::History};
use skep_objects::{images::swarm_images::Name, labels, names, task::has_ended};
use skep_proto::{
    skep::{Blob, Deployment, ServiceRevision, SwarmImage},
    swarmkit::{Service, ServiceSpec, Task, TaskSpec},
};
use skep_store::Tables;

/// Returns the images, from any registry, of all specs that are running or can be rolled back to.
/// Fails on an unreadable record, because that could refer to any image.
pub fn in_specs(tables: &Tables) -> Result<BTreeSet<String>, Refused> {
    let (mut images, mut stacks) = (in_use(tables), BTreeSet::new());
    let mut add = |spec: &ServiceSpec| images.extend(of_spec(spec).map(str::to_owned));
    for service in tables.all::<Service>() {
        service.previous_spec.iter().for_each(&mut add);
        stacks.extend(labels::stack(service).map(str::to_owned));
    }
    for revision in skep_records::list::<ServiceRevision>(tables, &[]) {
        revision?.spec.iter().for_each(&mut add);
    }
    for deployment in skep_records::list::<Deployment>(tables, &[]) {
        stacks.insert(deployment?.stack);
    }
    for stack in stacks {
        let history = History::read(tables, &stack)?;
        for content in history.records.iter().filter_map(|record| record.content(tables)) {
            content.services.iter().flat_map(|service| &service.spec).for_each(&mut add);
        }
    }
    Ok(images)
}

/// Returns the images of all services, and of the tasks that have not ended.
pub fn in_use(tables: &Tables) -> BTreeSet<String> {
    let of_services = tables.all::<Service>().filter_map(|service| of_spec(service.spec.as_ref()?));
    let tasks = tables.all::<Task>().filter(|task| !has_ended(task));
    let of_tasks = tasks.filter_map(|task| of_task(task.spec.as_ref()?));
    let distinct: HashSet<&str> = of_services.chain(of_tasks).collect();
    distinct.into_iter().map(str::to_owned).collect()
}

/// Returns whether one of these image names refers to the image.
pub fn includes(names: &BTreeSet<String>, image: &SwarmImage) -> bool {
    names.iter().any(|name| means(name, image))
}

/// Returns the names of the services whose spec uses the image.
pub fn services(tables: &Tables, image: &SwarmImage) -> Vec<String> {
    let has_it = |service: &Service| {
        service.spec.as_ref().and_then(of_spec).is_some_and(|name| means(name, image))
    };
    let users = tables.all::<Service>().filter(|service| has_it(service));
    BTreeSet::from_iter(users.map(|service| names::service(service).to_owned()))
        .into_iter()
        .collect()
}

/// Returns whether `name` refers to the image. A name without a digest is matched by its tag,
/// because a stock leader stores such names unresolved.
fn means(name: &str, image: &SwarmImage) -> bool {
    Name::of(name).is_some_and(|name| {
        name.repository == image.repository
            && name.digest.map_or_else(
                || image.tags.iter().any(|tag| tag == name.tag),
                |digest| digest == image.digest,
            )
    })
}

/// Returns all blobs of an image, including its manifests.
pub(crate) fn blobs(image: &SwarmImage) -> impl Iterator<Item = &Blob> {
    image.blobs.iter().chain(&image.manifests)
}

/// Returns the distinct blobs of the images, grouped by stack.
pub(crate) fn blobs_by_stack(images: &[SwarmImage]) -> BTreeMap<String, Vec<Blob>> {
    let mut all: BTreeMap<&str, BTreeMap<&str, &Blob>> = BTreeMap::new();
    for image in images {
        all.entry(&image.stack).or_default().extend(blobs(image).map(|blob| (&*blob.digest, blob)));
    }
    let list = |blobs: BTreeMap<&str, &Blob>| blobs.into_values().cloned().collect();
    all.into_iter().map(|(stack, blobs)| (stack.to_owned(), list(blobs))).collect()
}

fn of_spec(spec: &ServiceSpec) -> Option<&str> {
    of_task(spec.task.as_ref()?)
}

fn of_task(task: &TaskSpec) -> Option<&str> {
    Some(&task.container()?.image)
}
