//! The state of the service as the user sees it: its status, and what really runs on the workers.

use std::{collections::BTreeMap, sync::Arc};

use skep_proto::swarmkit::{
    Node, Service, Task, TaskState, node_spec::Availability, service_spec::Mode,
    update_status::UpdateState,
};
use skep_store::View;

use super::service::Revision;
use crate::{
    invariants::change::{image, mode, state, task_spec},
    world::World,
};

#[derive(Clone)]
pub struct Observed {
    pub tables: View,
    pub service: Arc<Service>,
    /// The image of each running task whose revision works, by the task's ID.
    pub serving: BTreeMap<String, String>,
    /// How many tasks there should be.
    pub wanted: usize,
}

impl Observed {
    pub fn of(world: &World) -> Observed {
        let tables = world.committed().expect("the swarm was formed").clone();
        let service = tables.all::<Service>().next().expect("the service was created").clone();
        let (mut serving, mut active) = (BTreeMap::new(), 0);
        for (_, worker) in world.workers() {
            let spec = tables.get_text::<Node>(worker.id()).and_then(|node| node.spec.as_ref());
            active +=
                usize::from(spec.is_some_and(|spec| spec.availability() != Availability::Drain));
            for (task, state) in worker.node().tasks() {
                if state == TaskState::Running
                    && tables.get::<Task>(&task.id).is_some_and(|task| works(task))
                {
                    serving.insert(task.id.to_string(), task.image.clone());
                }
            }
        }
        let wanted = match mode(&service) {
            Some(Mode::Replicated(replicated)) => replicated.replicas as usize,
            _ => active,
        };
        Observed { tables, service, serving, wanted }
    }

    pub fn image(&self) -> &str {
        image(task_spec(&self.service))
    }

    pub fn revision(&self) -> Revision {
        Revision::of(task_spec(&self.service))
    }

    pub fn state(&self) -> UpdateState {
        self.service.update_status.as_ref().map(|status| status.state()).unwrap_or_default()
    }

    pub fn has_canary(&self) -> bool {
        skep_records::canary::is_in_progress(&self.tables, &self.service)
    }

    /// How many tasks serve with the image of the spec.
    pub fn updated(&self) -> usize {
        self.serving.values().filter(|image| *image == self.image()).count()
    }

    /// Returns whether the service is as its spec says: its revision works, it has no canary and no
    /// unfinished update, and exactly the wanted number of tasks serve, all with the spec's image.
    pub fn is_healthy(&self) -> bool {
        self.revision().works()
            && !self.has_canary()
            && [self.updated(), self.serving.len()] == [self.wanted; 2]
            && matches!(
                self.state(),
                UpdateState::Unknown | UpdateState::Completed | UpdateState::RollbackCompleted
            )
    }

    /// Whether the user would still wait. Without a deadline, an update waits for a node for ever.
    pub fn is_changing(&self) -> bool {
        let is_in_transition = |task: &Arc<Task>| match state(task) {
            TaskState::Running => task.desired_state() != TaskState::Running,
            state => state < TaskState::Running,
        };
        let is_updating =
            matches!(self.state(), UpdateState::Updating | UpdateState::RollbackStarted);
        is_updating && (self.revision() != Revision::TooLarge || self.has_canary())
            || self.tables.all::<Task>().filter(|task| works(task)).any(is_in_transition)
    }
}

fn works(task: &Task) -> bool {
    Revision::of(task.spec.as_deref()).works()
}

impl std::fmt::Display for Observed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let message = self.service.update_status.as_ref().map_or("", |status| &status.message);
        let (image, revision, serving) = (self.image(), self.revision(), self.serving.values());
        write!(
            f,
            "{} of {image} ({revision:?}) are wanted, {serving:?} serve: {message}",
            self.wanted
        )
    }
}
