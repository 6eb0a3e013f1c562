//! A worker stops a task with a drain delay only when clients have seen it as stopped for that
//! time, unless its service was removed or its node lost.

use std::{collections::BTreeMap, time::Duration};

use skep_objects::{labels, node::is_lost, task::is_wanted};
use skep_proto::swarmkit::{Node, Service, Task, TaskState};

use super::change::{Change, describe_task, state};
use crate::{
    Violation,
    operator::specs::{DRAIN_DELAY, is_failing},
};

/// A commit is seen at the end of its step.
const TOLERANCE: Duration = Duration::from_millis(100);

#[derive(Default)]
pub struct Leaving {
    since: BTreeMap<String, Duration>,
}

impl Leaving {
    pub fn check(&mut self, change: &Change) -> Result<(), Violation> {
        for (old, new) in change.of::<Task>() {
            let Some(task) = old.filter(|old| state(old) == TaskState::Running) else { continue };
            let has_delay = change
                .new
                .get_text::<Service>(&task.service_id)
                .is_some_and(|service| labels::has(service, labels::DRAIN_DELAY));
            let [before, after] =
                [change.old, change.new].map(|tables| tables.get_text::<Node>(&task.node_id));
            // A node that was written may have been down in between.
            let is_up = before == after && after.is_some_and(|node| !is_lost(node));
            if !has_delay || is_failing(task.spec.as_deref()) || change.restored.contains(&task.id)
            {
                continue;
            }
            if is_up
                && is_wanted(task)
                && new.is_none_or(|new| !is_wanted(new) && state(new) != TaskState::Rejected)
            {
                self.since.insert(task.id.clone(), change.world.now());
            }
            let has_stopped = new.map_or(is_up, |new| state(new) == TaskState::Shutdown);
            if let Some(since) = self.since.get(&task.id).filter(|_| has_stopped)
                && change.world.now() + TOLERANCE < *since + DRAIN_DELAY
            {
                return Err(violation!(
                    "{} has stopped after {:?}",
                    describe_task(change.new, task),
                    change.world.now() - *since
                ));
            }
        }
        Ok(())
    }
}
