//! A step that fails must change nothing. So until all steps have succeeded, a deployment touches
//! only what they need.

use skep_objects::volumes::writers::written_volumes;
use skep_proto::swarmkit::Service;

use super::item::{Item, State};
use crate::swarm::name_of;

/// Sets which items are held back. Returns whether a step has yet to succeed.
pub fn update(items: &mut [Item]) -> bool {
    let is_pending = |item: &Item| item.step_of.is_some() && item.state != State::Converged;
    let mut open: Vec<usize> = (0..items.len()).filter(|at| is_pending(&items[*at])).collect();
    let has_steps = !open.is_empty();
    items.iter_mut().for_each(|item| item.is_held = has_steps);
    while let Some(at) = open.pop() {
        if std::mem::replace(&mut items[at].is_held, false) {
            open.extend(items[at].after.iter().map(|after| after.item));
            let publishers =
                items[at].port_publishers.iter().filter(|publisher| !publisher.must_release);
            open.extend(
                publishers
                    .filter_map(|publisher| items.iter().position(|i| i.name() == publisher.name)),
            );
        }
    }
    has_steps
}

/// Whether a service that a step needs waits for a port or a volume of this pruned one.
pub fn is_in_the_way(items: &[Item], pruned: &Service) -> bool {
    let volumes = pruned.spec.as_ref().map(written_volumes).unwrap_or_default();
    let needed = |item: &&Item| !item.is_held && item.step_of.is_none() && item.applied.is_none();
    items.iter().filter(needed).any(|item| {
        item.port_publishers.iter().any(|publisher| publisher.name == name_of(pruned))
            || item.busy_volume.as_ref().is_some_and(|volume| volumes.contains(&volume.name))
    })
}
