//! A sticky slot gets no other node until the operator releases it. With stop-first it has one task
//! at a time on that node, also after the node was lost.

use std::collections::BTreeMap;

use skep_objects::{labels, names, service::starts_first};
use skep_proto::swarmkit::{Service, Task, TaskState};

use super::{
    change::{Change, describe_task, state},
    data_groups,
};
use crate::{Violation, operator::ledger::Ledger};

#[derive(Default)]
pub struct Sticky {
    /// The node that each slot must stay on, by service name and slot number.
    nodes: BTreeMap<(String, u64), String>,
}

impl Sticky {
    pub fn check(&mut self, change: &Change, ledger: &Ledger) -> Result<(), Violation> {
        for (old, new) in change.of::<Task>() {
            let Some(task) = new.filter(|task| !task.node_id.is_empty()) else { continue };
            let Some(service) = change.new.get_text::<Service>(&task.service_id) else { continue };
            if !labels::has(service, labels::STICKY) || skep_objects::service::is_global(service) {
                continue;
            }
            let slot = (names::service(service).to_owned(), task.slot);
            if old.is_none_or(|old| old.node_id.is_empty())
                && self
                    .nodes
                    .insert(slot.clone(), task.node_id.clone())
                    .is_some_and(|former| former != task.node_id)
                && !ledger.released.contains(&slot)
                && !(data_groups::is_member(task) && data_groups::was_released(ledger))
                // The invariant `volumes` checks that the data has moved too.
                && skep_objects::volumes::of_task(task).is_empty()
            {
                return Err(violation!("{} has left its data", describe_task(change.new, task)));
            }
            let writes = |other: &Task| {
                (&other.service_id, other.slot, &other.node_id)
                    == (&task.service_id, task.slot, &task.node_id)
                    && (TaskState::Starting..=TaskState::Running).contains(&state(other))
                    && !change.restored.contains(&other.id)
            };
            if !service.spec.as_ref().is_some_and(starts_first)
                && change.new.all::<Task>().filter(|other| writes(other)).count() > 1
            {
                return Err(violation!("{} is the second writer", describe_task(change.new, task)));
            }
        }
        Ok(())
    }
}
