//! The features with the real store and control loops, in virtual time.

mod autoscaling;
mod canaries;
mod cron;
mod draining;
mod images;
mod preparing;
mod revisions;
mod sticky;
mod volumes;
mod writers;

use std::{
    ops::{Deref, DerefMut},
    sync::Arc,
    time::Duration,
};

use skep_control::control::service;
use skep_deployer::references::container;
use skep_deployments::testing::{self as world, Wanted, pass};
use skep_objects::task::{is_alive, state};
use skep_proto::swarmkit::{service_spec::Mode, *};
use skep_raft_group::testing::TestGroup;
use skep_store::{By, StoreError};

use super::WorkloadsService;
use crate::scheduling::{Subject, explain};

/// A service with this many replicas and these labels, each as `KEY=VALUE`.
fn labelled(name: &str, image: &str, replicas: u64, labels: &[&str]) -> Wanted {
    world::service(name, image).with(|spec| {
        scale(spec, replicas);
        labels.iter().for_each(|text| label(spec, text));
    })
}

fn label(spec: &mut ServiceSpec, text: &str) {
    let (key, value) = text.split_once('=').unwrap();
    spec.annotations.get_or_insert_default().labels.insert(key.into(), value.into());
}

fn scale(spec: &mut ServiceSpec, replicas: u64) {
    spec.mode = Some(Mode::Replicated(ReplicatedService { replicas }));
}

fn set_image(spec: &mut ServiceSpec, image: &str) {
    container(spec.task.as_mut().unwrap()).unwrap().image = image.into();
}

fn image(task: &Task) -> String {
    container(&mut task.spec.clone().unwrap()).unwrap().image.clone()
}

/// The swarm of the tests of stacks, with methods for single services.
struct World(world::World);

impl Deref for World {
    type Target = world::World;

    fn deref(&self) -> &world::World {
        &self.0
    }
}

impl DerefMut for World {
    fn deref_mut(&mut self) -> &mut world::World {
        &mut self.0
    }
}

impl World {
    async fn new() -> World {
        World(world::World::new().await)
    }

    fn workloads(&self) -> WorkloadsService {
        WorkloadsService::new(
            self.store.clone(),
            Arc::new(TestGroup::of(&["manager"])),
            self.clock.clone(),
        )
    }

    /// Creates a service, and gives it time to start.
    async fn create(&self, id: &str, wanted: Wanted) {
        self.store
            .update(|tx| service::insert(tx, id.into(), wanted.0.spec.as_ref().unwrap()))
            .await
            .unwrap();
        pass(10).await;
    }

    async fn remove(&self, name: &str) {
        let id = self.service(name).id.clone();
        self.store.update(|tx| service::delete(tx, &id)).await.unwrap();
    }

    fn service(&self, name: &str) -> Arc<Service> {
        self.named(name).unwrap()
    }

    fn message(&self, name: &str) -> String {
        self.service(name).update_status.clone().unwrap_or_default().message
    }

    /// All tasks of a service, by slot.
    fn tasks(&self, name: &str) -> Vec<Arc<Task>> {
        self.store
            .view()
            .find::<Task>(By::Service(self.service(name).id.parse().unwrap()))
            .cloned()
            .collect()
    }

    fn running(&self, name: &str) -> Vec<Arc<Task>> {
        let mut tasks = self.tasks(name);
        tasks.retain(|task| is_alive(task) && state(task) == TaskState::Running as i32);
        tasks
    }

    /// The images of the running tasks, sorted.
    fn running_images(&self, name: &str) -> String {
        let mut images: Vec<String> = self.running(name).iter().map(|task| image(task)).collect();
        images.sort();
        images.join(" ")
    }

    /// Empties a node as `skep node drain` does.
    async fn empty(&self, id: &str) {
        self.change_node(id, |node| {
            let spec = node.spec.get_or_insert_default();
            spec.set_availability(node_spec::Availability::Pause);
            spec.annotations
                .get_or_insert_default()
                .labels
                .insert(skep_proto::moves::DRAIN_LABEL.into(), String::new());
        })
        .await;
    }

    async fn set_cluster_label(&self, key: &str, value: &str) {
        let set = |cluster: &mut Cluster| {
            cluster
                .spec
                .get_or_insert_default()
                .annotations
                .get_or_insert_default()
                .labels
                .insert(key.into(), value.into());
        };
        let written: Result<_, skep_store::UpdateError<StoreError>> =
            self.store.update(|tx| tx.modify::<Cluster>(&"cluster".parse().unwrap(), set)).await;
        written.unwrap();
    }

    /// All that `skep service explain` says.
    fn explained(&self, name: &str) -> String {
        let subject = Subject::Service(self.service(name).id.parse().unwrap());
        format!("{:?}", explain(&self.store.view(), &subject, self.clock.now()))
    }
}
