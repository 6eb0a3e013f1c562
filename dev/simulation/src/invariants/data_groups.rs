//! The services of a data group share their files: no task gets another node than the one on which
//! the writer has run, or on which the others run, until the operator releases the group.

use skep_objects::{
    labels::{DATA_GROUP, STICKY},
    node::is_lost,
    task::{is_on_worker, is_wanted},
};
use skep_proto::swarmkit::{Node, Task, node_spec::Availability};

use super::change::{Change, describe_task};
use crate::{
    Violation,
    operator::{ledger::Ledger, specs::STACK},
};

/// The operator has one group.
#[derive(Default)]
pub struct DataGroups {
    /// The node on which the writer has run.
    files: Option<String>,
}

impl DataGroups {
    pub fn check(&mut self, change: &Change, ledger: &Ledger) -> Result<(), Violation> {
        for (old, new) in change.of::<Task>() {
            let is_assigned = |task: &&Task| {
                !task.node_id.is_empty() && old.is_none_or(|old| old.node_id.is_empty())
            };
            let Some(task) = new.filter(is_assigned).filter(|task| is_member(task)) else {
                continue;
            };

            let stays = |other: &&Task| {
                is_wanted(other)
                    && is_on_worker(other)
                    && change.old.get_text::<Node>(&other.node_id).is_some_and(|node| is_up(node))
                    && change.new.get_text::<Node>(&other.node_id).is_some_and(|node| is_up(node))
            };
            let others = change.new.all::<Task>().map(|other| &**other);
            let others = others.filter(|other| is_member(other) && other.id != task.id);
            let nodes = Vec::from_iter(others.filter(stays).map(|other| &other.node_id));

            let has_left = self.files.as_ref().is_some_and(|node| *node != task.node_id);
            if has_left && !was_released(ledger)
                || !nodes.is_empty() && !nodes.contains(&&task.node_id)
            {
                let task = describe_task(change.new, task);
                return Err(violation!("{task} is apart from the files of its group"));
            }

            if label(task, STICKY) == Some("true") {
                self.files = Some(task.node_id.clone());
            }
        }
        Ok(())
    }
}

/// The release of any member releases all.
pub fn was_released(ledger: &Ledger) -> bool {
    ledger.released.iter().any(|(service, _)| service.starts_with(STACK))
}

pub fn is_member(task: &Task) -> bool {
    label(task, DATA_GROUP).is_some()
}

fn label<'t>(task: &'t Task, name: &str) -> Option<&'t str> {
    task.service_annotations.as_ref()?.labels.get(name).map(String::as_str)
}

fn is_up(node: &Node) -> bool {
    !is_lost(node)
        && node.spec.as_ref().is_some_and(|spec| spec.availability() != Availability::Drain)
}
