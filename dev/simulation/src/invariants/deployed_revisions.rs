//! No task starts with an image or a secret from before the last completed update, unless the
//! operator has asked for that spec again.

use std::collections::BTreeMap;

use skep_objects::service::{is_job, update_phase::UpdatePhase};
use skep_proto::swarmkit::{Service, Task, TaskSpec, TaskState};

use super::change::{Change, container, describe_task, state, task_spec};
use crate::{Violation, operator::specs::is_failing};

/// An image, and the IDs of its secrets.
type Revision = (String, Vec<String>);

#[derive(Default)]
pub struct Revisions {
    /// For each service with a completed update: its revision, and all that were requested since.
    allowed: BTreeMap<String, Vec<Revision>>,
}

impl Revisions {
    pub fn check(&mut self, change: &Change) -> Result<(), Violation> {
        for (old, new) in change.of::<Service>().filter_map(|(old, new)| old.zip(new)) {
            let Some(allowed) = self.allowed.get_mut(&new.id) else { continue };
            allowed.push(revision(task_spec(new)));
            // Two specs can be written within one step.
            if new.previous_spec_version != old.previous_spec_version {
                let previous = new.previous_spec.as_ref();
                allowed.extend(previous.map(|spec| revision(spec.task.as_deref())));
            }
        }
        for (old, new) in change.of::<Task>() {
            let is_started = |task: &Task| task.desired_state() == TaskState::Running;
            let Some(task) = new.filter(|new| is_started(new) && !old.is_some_and(is_started))
            else {
                continue;
            };
            if let Some(allowed) = self.allowed.get(&task.service_id)
                && !allowed.contains(&revision(task.spec.as_deref()))
            {
                let (task, completed) = (describe_task(change.new, task), &allowed[0].0);
                return Err(violation!("{task} starts after the update to {completed}"));
            }
        }
        for (old, new) in change.of::<Service>().filter_map(|(old, new)| old.zip(new)) {
            if has_completed_update(change, old, new) {
                self.allowed.insert(new.id.clone(), vec![revision(task_spec(new))]);
            }
        }
        Ok(())
    }
}

/// An update that ignores failures, or whose nodes are all down, also completes without a revision
/// that works. That does not count.
fn has_completed_update(change: &Change, old: &Service, new: &Service) -> bool {
    let runs = |task: &Task| {
        task.service_id == new.id
            && (state(task), task.desired_state()) == (TaskState::Running, TaskState::Running)
            && task.spec.as_deref() == task_spec(new)
    };
    UpdatePhase::of(new).has_ended()
        && old.update_status != new.update_status
        && !is_job(new)
        && !is_failing(task_spec(new))
        && change.new.all::<Task>().any(|task| runs(task))
}

fn revision(spec: Option<&TaskSpec>) -> Revision {
    let Some(container) = container(spec) else { return Revision::default() };
    let secrets = container.secrets.iter().map(|secret| secret.secret_id.clone());
    (container.image.clone(), secrets.collect())
}
