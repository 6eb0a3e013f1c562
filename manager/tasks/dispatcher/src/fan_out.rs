//! Distributes changes of the store to the sessions. One watcher serves all, so an event costs only
//! the sessions that it concerns.

use std::{collections::BTreeSet, sync::Arc};

use futures::FutureExt;
use skep_objects::{
    node::runs_tasks,
    task::{is_on_worker, state},
};
use skep_proto::swarmkit::{Node, Task, TaskState};
use skep_store::{Action, Event, Kind, Selector};

use super::{assignment_queue::TaskChange, leadership::Leadership, unanswered::is_new};

/// Distributes changes of the store.
pub(super) async fn store_changes(leadership: &Leadership) {
    loop {
        let selector = Selector::kinds(&[Kind::Node, Kind::Cluster, Kind::Task, Kind::Volume]);
        let (view, mut watcher) = leadership.store.watch(selector);
        leadership.publish_cluster_info(&view);
        leadership.sessions.everything_changed();
        drop(view);
        // The watcher lagged: start again from a view.
        while let Ok(commit) = watcher.next().await {
            let tasks = commit.events.iter().filter(|event| is_assignment(event)).count();
            if tasks > 0 {
                let sessions = leadership.sessions.len();
                leadership.message_rate.assigned(tasks, sessions, leadership.now());
            }
            for event in &commit.events {
                dispatch_event(leadership, event);
            }
        }
        tracing::warn!("event watcher lagged; resyncing all sessions");
    }
}

fn is_assignment(event: &Event) -> bool {
    matches!(event, Event::Task(change) if change.new.as_deref().is_some_and(is_new))
}

/// Distributes changes of the raft group's membership.
pub(super) async fn membership_changes(leadership: &Leadership) {
    loop {
        let mut changed = leadership.group.changed();
        // Register before reading, so that no change is missed.
        let already = (&mut changed).now_or_never().is_some();
        leadership.publish_cluster_info(&leadership.store.view());
        if !already {
            changed.await;
        }
    }
}

pub(super) fn dispatch_event(leadership: &Leadership, event: &Event) {
    match event {
        Event::Cluster(_) => leadership.publish_cluster_info(&leadership.store.view()),
        Event::Node(change) if change.action() == Action::Remove => {
            leadership.removed(&change.id.into());
        }
        Event::Node(change) => {
            // A role or a pair can change during a session.
            let runs = |node: &Option<Arc<Node>>| {
                node.as_ref().is_some_and(|node| runs_tasks(node, node.description.as_ref()))
            };
            if runs(&change.old) != runs(&change.new) {
                leadership.liveness.lock().set_runs_tasks(&change.id.into(), runs(&change.new));
            }
            leadership.sessions.node_changed(&change.id.into());
        }
        Event::Task(change) => {
            if let Some(old) = change.old.as_deref().filter(|old| is_on_worker(old))
                && let Ok(node) = old.node_id.parse()
            {
                leadership.sessions.task_progressed(&node, change.id.into(), change.new.as_deref());
            }
            for (node, task_change) in affected_nodes(change.old.as_deref(), change.new.as_deref())
            {
                if let Ok(node) = node.parse() {
                    leadership.sessions.task_changed(&node, change.id.into(), task_change);
                }
            }
        }
        Event::Volume(change) => {
            let [old, new] = [&change.old, &change.new].map(|volume| {
                let statuses = volume.iter().flat_map(|volume| &volume.publish_status);
                BTreeSet::from_iter(statuses.map(|status| (&status.node_id, status.state)))
            });
            for node in old.symmetric_difference(&new).filter_map(|(node, _)| node.parse().ok()) {
                leadership.sessions.volume_changed(&node, change.id.into());
            }
        }
        _ => {}
    }
}

/// Returns the nodes to notify of a task's change. A node's own status report is not sent back to
/// it, unless the task has ended, which releases its secrets and configs.
pub(super) fn affected_nodes<'a>(
    old: Option<&'a Task>,
    new: Option<&'a Task>,
) -> impl Iterator<Item = (&'a str, TaskChange)> {
    let assigned =
        |task: &&Task| !task.node_id.is_empty() && state(task) >= TaskState::Assigned as i32;
    let (old, new) = (old.filter(assigned), new.filter(assigned));
    let (first, second) = match (old, new) {
        (Some(old), Some(new)) if old.node_id == new.node_id => {
            let running = TaskState::Running as i32;
            let task_change =
                if state(new) <= TaskState::Assigned as i32 || !same_but_status(old, new) {
                    Some(TaskChange::Changed)
                } else {
                    (state(old) <= running && state(new) > running).then_some(TaskChange::Ended)
                };
            (None, task_change.map(|task_change| (new, task_change)))
        }
        (old, new) => (
            old.map(|task| (task, TaskChange::Changed)),
            new.map(|task| (task, TaskChange::Changed)),
        ),
    };
    first.into_iter().chain(second).map(|(task, task_change)| (task.node_id.as_str(), task_change))
}

/// Returns whether two versions of a task differ only in status and version. The task is
/// destructured, so that nothing is copied and no new field is forgotten.
fn same_but_status(a: &Task, b: &Task) -> bool {
    let Task {
        id,
        meta: _,
        spec,
        spec_version,
        service_id,
        slot,
        node_id,
        annotations,
        service_annotations,
        status: _,
        desired_state,
        networks,
        endpoint,
        log_driver,
        assigned_generic_resources,
        job_iteration,
        volumes,
    } = a;

    *desired_state == b.desired_state
        && *id == b.id
        && *spec_version == b.spec_version
        && *service_id == b.service_id
        && *slot == b.slot
        && *node_id == b.node_id
        && *job_iteration == b.job_iteration
        && *annotations == b.annotations
        && *service_annotations == b.service_annotations
        && *assigned_generic_resources == b.assigned_generic_resources
        && *volumes == b.volumes
        && *networks == b.networks
        && *endpoint == b.endpoint
        && *log_driver == b.log_driver
        && *spec == b.spec
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::TaskStatus;

    use super::*;

    fn task(node: &str, state: TaskState, desired: TaskState) -> Task {
        Task {
            node_id: node.into(),
            status: Some(TaskStatus { state: state.into(), ..Default::default() }),
            desired_state: desired.into(),
            ..Default::default()
        }
    }

    #[test]
    fn a_change_concerns_the_nodes_whose_assignments_it_changes() {
        use TaskState::*;
        let pending = task("", Pending, Running);
        let assigned = task("a", Assigned, Running);
        let running = task("a", TaskState::Running, Running);
        let failed = task("a", Failed, Running);
        let ending = task("a", Running, Shutdown);
        let placed = Task { slot: 1, ..assigned.clone() };
        let moved = task("b", Assigned, Running);

        type Row<'a> = (Option<&'a Task>, Option<&'a Task>, &'a [(&'a str, TaskChange)]);
        let table: [Row<'_>; 11] = [
            (None, Some(&pending), &[]),
            (Some(&pending), Some(&assigned), &[("a", TaskChange::Changed)]),
            (Some(&assigned), Some(&placed), &[("a", TaskChange::Changed)]),
            (Some(&assigned), Some(&running), &[]),
            (Some(&running), Some(&failed), &[("a", TaskChange::Ended)]),
            (Some(&failed), Some(&failed), &[]),
            (Some(&running), Some(&ending), &[("a", TaskChange::Changed)]),
            (Some(&failed), None, &[("a", TaskChange::Changed)]),
            (Some(&pending), None, &[]),
            (None, Some(&running), &[("a", TaskChange::Changed)]),
            (
                Some(&assigned),
                Some(&moved),
                &[("a", TaskChange::Changed), ("b", TaskChange::Changed)],
            ),
        ];

        for (old, new, expected) in table {
            assert_eq!(affected_nodes(old, new).collect::<Vec<_>>(), expected, "{old:?} {new:?}");
        }
    }
}
