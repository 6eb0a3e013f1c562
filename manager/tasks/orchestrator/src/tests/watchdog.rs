//! Watches every commit of a test, and holds it against what must hold all along.

use std::collections::{BTreeMap, BTreeSet};

use skep_objects::{
    service::is_global,
    settings::ServiceSettings,
    task::{has_ended, is_wanted, state, successor::predecessor, task_source::TaskSource},
};
use skep_proto::{
    ids::ServiceId,
    moves::TaskMove,
    swarmkit::{Node, Service, Task, TaskState, service_spec::Mode},
};
use skep_store::{By, Event, Kind, Selector, Store, Tables, Watcher};

use crate::{
    dirty::is_dirty,
    nodes::{is_unavailable, meets_constraints},
    task::slot_of,
};

/// See the module.
pub struct Watchdog {
    watcher: Watcher,
    /// The fewest and the most tasks of each service that ran at once.
    range: BTreeMap<ServiceId, (usize, usize)>,
}

impl Watchdog {
    pub fn of(store: &Store) -> Watchdog {
        let kinds = [Kind::Task, Kind::Service, Kind::Node];
        Watchdog { watcher: store.watch(Selector::kinds(&kinds)).1, range: BTreeMap::new() }
    }

    /// Begins to count anew.
    pub fn reset(&mut self) {
        self.range.clear();
    }

    /// The fewest tasks of the service that ran at once, as seen after each turn.
    pub fn fewest_running(&self, service: ServiceId) -> usize {
        self.range.get(&service).map_or(0, |(fewest, _)| *fewest)
    }

    pub fn most_running(&self, service: ServiceId) -> usize {
        self.range.get(&service).map_or(0, |(_, most)| *most)
    }

    /// Checks the invariants for all commits since the last call.
    pub fn look(&mut self, store: &Store) {
        let view = store.view();
        while let Some(commit) = self.watcher.try_next().expect("the test looks often enough") {
            for event in &commit.events {
                let Event::Task(change) = event else { continue };
                if let (Some(old), Some(new)) = (&change.old, &change.new) {
                    assert!(state(old) <= state(new), "{} went back", new.id);
                    assert!(
                        old.desired_state <= new.desired_state,
                        "{} is asked to go back from {} to {}",
                        new.id,
                        old.desired_state,
                        new.desired_state
                    );

                    let preparing = TaskState::Assigned as i32..TaskState::Ready as i32;
                    if is_wanted(new) && preparing.contains(&state(old)) {
                        let [old, new] =
                            [old, new].map(|task| (task.desired_state, predecessor(task)));
                        assert_eq!(old, new, "{} has changed during its preparation", change.id);
                    }

                    if is_wanted(old) && !is_wanted(new) {
                        assert!(has_cause(&view, old), "{old:?} was stopped without a cause");
                        if has_moved(&view, old, new) {
                            assert_enough_run(&view, old);
                        }
                    }
                }
            }
        }

        // Track the lowest and the highest number of running tasks of each service.
        for service in view.all::<Service>() {
            let id: ServiceId = service.id.parse().expect("tests give ids");
            let runs = |t: &&std::sync::Arc<Task>| {
                state(t) == TaskState::Running as i32
                    && !is_unavailable(view.get_text::<Node>(&t.node_id).map(|n| &**n))
            };
            let running = view.find::<Task>(By::Service(id)).filter(runs).count();
            let (fewest, most) = self.range.entry(id).or_insert((running, running));
            *fewest = (*fewest).min(running);
            *most = (*most).max(running);
        }
    }
}

/// Whether the running task was stopped because it moves, and for no other reason.
fn has_moved(tables: &Tables, old: &Task, new: &Task) -> bool {
    let node = tables.get_text::<Node>(&old.node_id).map(|node| &**node);
    let service = tables.get_text::<Service>(&old.service_id);
    state(old) == TaskState::Running as i32
        && TaskMove::planned(old).is_some()
        && new.desired_state == TaskState::Shutdown as i32
        && !is_unavailable(node)
        && service.is_some_and(|service| !is_dirty(service, old, node))
}

/// A move never leaves a service with fewer running tasks than its policy allows.
fn assert_enough_run(tables: &Tables, moved: &Task) {
    let service = tables.get_text::<Service>(&moved.service_id).expect("it has a service");
    let spec = service.spec.as_ref().expect("it has a spec");
    let Some(Mode::Replicated(mode)) = spec.mode else { panic!("only replicas move: {moved:?}") };
    let slots: BTreeSet<u64> = tables
        .find::<Task>(By::Service(moved.service_id.parse().expect("stored")))
        .filter(|task| is_wanted(task) && state(task) == TaskState::Running as i32)
        .filter(|task| !is_unavailable(tables.get_text::<Node>(&task.node_id).map(|n| &**n)))
        .map(|task| task.slot)
        .collect();
    let away = mode.replicas.saturating_sub(slots.len() as u64);
    let allowed = match (ServiceSettings::of(spec).max_unavailable.get(), spec.update) {
        (Some(share), _) => share.of(mode.replicas as usize) as u64,
        (_, Some(update)) if update.parallelism == 0 => u64::MAX,
        (_, Some(update)) => update.parallelism,
        (_, None) => 1,
    };
    let replaced = slots.contains(&moved.slot);
    assert!(replaced || away <= allowed, "{away} away, {allowed} allowed, after {moved:?} moved");
}

/// Returns whether there is a reason to stop the task: it has ended, its node keeps no tasks, or
/// its service is gone, wants another spec or fewer tasks, or has another wanted or completed task
/// in the slot.
fn has_cause(tables: &Tables, task: &Task) -> bool {
    let node = tables.get_text::<Node>(&task.node_id).map(|node| &**node);
    let displaced = !task.node_id.is_empty() && is_unavailable(node);
    let Some(service) = tables.get_text::<Service>(&task.service_id) else { return true };
    if has_ended(task) || displaced || is_dirty(service, task, node) {
        return true;
    }
    if is_global(service)
        && node.is_some_and(|node| !meets_constraints(TaskSource::current(service), node))
    {
        return true;
    }

    let id = task.service_id.parse().expect("stored");
    let others: Vec<_> =
        tables.find::<Task>(By::Service(id)).filter(|t| is_wanted(t) && t.id != task.id).collect();
    match service.spec.as_ref().and_then(|spec| spec.mode.as_ref()) {
        Some(Mode::Replicated(mode)) if others.len() as u64 >= mode.replicas => return true,
        Some(Mode::ReplicatedJob(_) | Mode::GlobalJob(_)) => {
            let run = service.job_status.as_ref().and_then(|status| status.job_iteration);
            let is_done = |other: &std::sync::Arc<Task>| {
                other.job_iteration == run && state(other) == TaskState::Complete as i32
            };
            if task.job_iteration != run
                || tables.find::<Task>(By::Slot(id, task.slot)).any(is_done)
            {
                return true;
            }
        }
        _ => {}
    }

    others.iter().any(|other| slot_of(service, other) == slot_of(service, task))
}
