//! While a canary update is under way, no slot gets the new spec beyond the share of its step.

use std::collections::BTreeSet;

use skep_objects::{labels, node::has_no_engine, task::is_wanted};
use skep_proto::swarmkit::{Node, Service, Task, service_spec::Mode};
use skep_store::{Object as _, Tables};

use super::change::{Change, mode, task_spec};
use crate::Violation;

pub fn check(change: &Change) -> Result<(), Violation> {
    for service in change.new.all::<Service>() {
        let Some(now) = share(change.new, service) else { continue };
        let old = change
            .old
            .get_text::<Service>(&service.id)
            .filter(|old| task_spec(old) == task_spec(service));
        let allowed = now.max(old.and_then(|old| share(change.old, old)).unwrap_or(0));
        let (before, after) = (slots(change.old, service), slots(change.new, service));
        if after.len() > allowed && !after.is_subset(&before) {
            let name = service.name().unwrap_or_default();
            return Err(violation!(
                "{name} has {} canaries, and its step allows {allowed}",
                after.len()
            ));
        }
    }
    Ok(())
}

/// The most canaries of the current step; `None` without a canary update.
fn share(tables: &Tables, service: &Service) -> Option<usize> {
    let step = skep_records::canary::get(tables, service)
        .expect("the simulation stores only readable records")?
        .step as usize;
    let tasks = match mode(service)? {
        Mode::Replicated(replicated) => replicated.replicas as usize,
        _ => tables.all::<Node>().filter(|node| !has_no_engine(node.description.as_ref())).count(),
    };
    let text = labels::text(service.spec.as_ref()?, labels::CANARY)?.split(',').nth(step)?;
    Some(match text.strip_suffix('%') {
        Some(percent) => (tasks * percent.parse::<usize>().ok()? / 100).max(1),
        None => text.parse().ok()?,
    })
}

/// The slots with a wanted task of the service's spec.
pub fn slots<'t>(tables: &'t Tables, service: &Service) -> BTreeSet<(u64, &'t str)> {
    let tasks =
        tables.all::<Task>().filter(|task| task.service_id == service.id && is_wanted(task));
    let canaries = tasks.filter(|task| task.spec.as_deref() == task_spec(service));
    canaries.map(|task| (task.slot, if task.slot == 0 { &*task.node_id } else { "" })).collect()
}
