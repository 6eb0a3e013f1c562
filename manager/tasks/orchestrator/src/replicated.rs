//! Scaling of replicated services. The lowest free slots are filled, and removed slots are taken
//! from the nodes with the most tasks of the service. A sticky service gets its former slots back,
//! and shrinks from the highest.

use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet},
    sync::Arc,
};

use skep_objects::{
    names,
    task::{state, successor::predecessor},
    volumes::sticky::is_sticky,
};
use skep_placement::sticky_slots;
use skep_proto::swarmkit::{Service, Task, TaskState};
use skep_records::ReadResult as _;
use skep_store::Tables;

use super::{
    canary::{CanaryUpdate, slots::is_canary},
    occupants::{is_failing, occupants},
    task::Slot,
};

/// The result of scaling.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Scale {
    /// Slots that get a task.
    pub fill: Vec<Slot>,
    /// Slots to remove, with all their tasks.
    pub vacate: Vec<Slot>,
    /// Slots that stay.
    pub keep: Vec<Slot>,
}

/// A slot with every task of it, the oldest first.
pub(super) type Occupied<'a> = (u64, Vec<&'a Arc<Task>>);

/// Brings the number of slots to `replicas`.
pub(super) fn scale(
    tables: &Tables,
    service: &Service,
    replicas: u64,
    slots: &[Occupied<'_>],
) -> Scale {
    let (mut held, mut dead) = (Vec::new(), Vec::new());
    for (slot, tasks) in slots {
        let occupants = occupants(service, tasks);
        if occupants.is_empty() {
            dead.push((*slot, tasks));
        } else {
            held.push((*slot, occupants));
        }
    }

    // Fill the missing slots. A sticky service prefers the slots that it had before.
    let missing = usize::try_from(replicas).unwrap_or(usize::MAX).saturating_sub(held.len());
    let taken: Vec<u64> = held.iter().map(|(slot, _)| *slot).collect();
    let is_sticky = is_sticky(tables, service);
    let fill = if is_sticky && missing > 0 {
        former_first(tables, service, &taken, missing)
    } else {
        lowest_free(&taken, missing)
    };

    // Clear the dead slots that are not filled again.
    let leave = |tasks: &[&Arc<Task>]| {
        tasks.iter().any(|task| task.desired_state < TaskState::Remove as i32)
    };
    let filled = |slot: &u64| fill.binary_search(slot).is_ok();
    let mut vacate: Vec<u64> = dead
        .iter()
        .filter(|(slot, tasks)| !filled(slot) && leave(tasks))
        .map(|(slot, _)| *slot)
        .collect();

    // When scaling down, vacate the slots at the end of the order.
    let mut keep = taken;
    if missing == 0 && (held.len() as u64) > replicas {
        if !is_sticky {
            let is_down = |(_, tasks): &&Occupied<'_>| is_failing(service, tasks) && !runs(tasks);
            let down: HashSet<u64> = slots.iter().filter(is_down).map(|(slot, _)| *slot).collect();
            keep = by_canary_share(tables, service, held, &down);
        }
        let kept = usize::try_from(replicas).unwrap_or(usize::MAX);
        vacate.extend(keep.split_off(kept.min(keep.len())));
    }

    let slots = |slots: Vec<u64>| slots.into_iter().map(Slot::Number).collect();
    Scale { fill: slots(fill), vacate: slots(vacate), keep: slots(keep) }
}

/// Returns `count` slots to fill, in order. Prefers free slots that have data on a node, and then
/// the lowest free ones.
fn former_first(tables: &Tables, service: &Service, taken: &[u64], count: usize) -> Vec<u64> {
    let recorded = sticky_slots::numbers(tables, names::service(service)).into_iter();
    // Slot 0 is left from a job of the same name.
    let mut fill: Vec<u64> = recorded
        .filter(|slot| *slot > 0 && taken.binary_search(slot).is_err())
        .take(count)
        .collect();
    let mut taken = [taken, &fill].concat();
    taken.sort_unstable();
    fill.extend(lowest_free(&taken, count - fill.len()));
    fill.sort_unstable();
    fill
}

/// Slots by priority, but the canaries of a step first, and those beyond its share last.
fn by_canary_share(
    tables: &Tables,
    service: &Service,
    held: Vec<(u64, Vec<&Arc<Task>>)>,
    down: &HashSet<u64>,
) -> Vec<u64> {
    let Some(canary) = CanaryUpdate::of(tables, service).unreadable_as_absent() else {
        return by_priority(held, down);
    };
    let canaries = held.iter().filter(|(_, tasks)| is_canary(tables, service, tasks));
    let canaries: HashSet<u64> = canaries.map(|(slot, _)| *slot).collect();
    let (mut first, stable): (Vec<u64>, Vec<u64>) =
        by_priority(held, down).into_iter().partition(|slot| canaries.contains(slot));
    let surplus = first.split_off(canary.limit(tables, service).min(first.len()));
    [first, stable, surplus].concat()
}

/// Returns the lowest `count` free slot numbers from 1, in order. `taken` must be sorted.
fn lowest_free(taken: &[u64], count: usize) -> Vec<u64> {
    let mut taken = taken.iter().copied().peekable();
    let free = (1..=u64::MAX).filter(|slot| {
        while taken.next_if(|&t| t < *slot).is_some() {}
        taken.peek() != Some(slot)
    });
    free.take(count).collect()
}

/// Slots by priority, those to keep first. The first task on each node comes before any second one,
/// running tasks before others, and low numbers before high ones. Slots with several tasks, or
/// without a node, come after these, and those that are `down` after a failure last.
fn by_priority(mut held: Vec<(u64, Vec<&Arc<Task>>)>, down: &HashSet<u64>) -> Vec<u64> {
    // A successor may never start, so its slot is worth as much as the task that runs there.
    for (_, tasks) in &mut held {
        tasks.retain(|task| predecessor(task).is_none());
    }
    held.sort_by_key(|(slot, tasks)| (Reverse(runs(tasks)), *slot));
    let mut on_node: HashMap<&str, usize> = HashMap::new();
    let mut ranked: Vec<(usize, u64)> = Vec::with_capacity(held.len());
    for (slot, tasks) in &held {
        let rank = match tasks[..] {
            [one] if !one.node_id.is_empty() => {
                let nth = on_node.entry(&one.node_id).or_default();
                *nth += 1;
                *nth
            }
            _ => usize::MAX,
        };
        ranked.push((rank, *slot));
    }
    ranked.sort_by_key(|(rank, slot)| (down.contains(slot), *rank));
    ranked.into_iter().map(|(_, slot)| slot).collect()
}

fn runs(tasks: &[&Arc<Task>]) -> bool {
    tasks.iter().any(|task| state(task) == TaskState::Running as i32)
}
