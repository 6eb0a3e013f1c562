//! A slot runs one task at a time, or two if its service is updated start-first.
//!
//! With stop-first, a task that is told to stop still counts, unless its node was lost: nobody can
//! know when that one stops.

use std::collections::{BTreeMap, BTreeSet};

use skep_objects::{node::is_lost, task::is_wanted};
use skep_proto::swarmkit::{Node, Service, Task, TaskState, update_config::UpdateOrder};

use super::change::{Change, state, task_name};
use crate::Violation;

#[derive(Default)]
pub struct Slots {
    /// Tasks whose node was down, silent or removed at some time.
    given_up: BTreeSet<String>,
}

impl Slots {
    pub fn check(&mut self, change: &Change) -> Result<(), Violation> {
        let mut slots: BTreeMap<(&str, u64, &str), Vec<&Task>> = BTreeMap::new();
        for task in change.new.all::<Task>().filter(|task| !task.node_id.is_empty()) {
            if change.new.get_text::<Node>(&task.node_id).is_none_or(|node| is_lost(node)) {
                self.given_up.insert(task.id.clone());
            }
            let has_started = (TaskState::Starting..=TaskState::Running).contains(&state(task));
            let counts = is_wanted(task) || !self.given_up.contains(&task.id);
            if has_started && counts && !change.restored.contains(&task.id) {
                // The slots of a global service are its nodes.
                let node = if task.slot == 0 { &*task.node_id } else { "" };
                slots.entry((&task.service_id, task.slot, node)).or_default().push(task);
            }
        }
        for ((service, ..), mut tasks) in slots {
            let Some(service) = change.new.get_text::<Service>(service) else { continue };
            let update = service.spec.as_ref().and_then(|spec| spec.update).unwrap_or_default();
            let is_start_first = update.order() == UpdateOrder::StartFirst;
            tasks.retain(|task| is_wanted(task) || !is_start_first);
            let allowed = if is_start_first { 2 } else { 1 };
            if tasks.len() > allowed {
                let names: Vec<String> = tasks
                    .iter()
                    .map(|task| format!("{} (desired {:?})", task_name(task), task.desired_state()))
                    .collect();
                return Err(violation!(
                    "{} run at once, with {:?}",
                    names.join(" and "),
                    update.order()
                ));
            }
        }
        Ok(())
    }
}
