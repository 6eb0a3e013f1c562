//! Tests the status reports of nodes, and the handling of tasks for which no report arrives.

use std::time::Duration;

use skep_objects::service::SPEC_BYTES_MAX;
use skep_proto::swarmkit::{
    ContainerSpec, Network, NetworkAttachment, Task, TaskSpec, TaskState, TaskStatus,
    UpdateTaskStatusRequest, dispatcher_server::Dispatcher, node_status::State, task_spec::Runtime,
    update_task_status_request::TaskStatusUpdate,
};
use tokio::time::sleep;

use super::{Running, from, seconds, task, until};

#[tokio::test(start_paused = true)]
async fn a_node_reports_only_its_own_tasks_and_states_never_regress() {
    let running = Running::with(&[("w", State::Unknown)]).await;
    let session_id = running.session("w").await.unwrap().next().await.unwrap().session_id;
    for t in [task("a", "w", TaskState::Ready), task("b", "other", TaskState::Ready)] {
        running.store.update(|tx| tx.create(t)).await.unwrap();
    }
    let report_number = |task: &str, state: i32| {
        let status = Some(TaskStatus { state, ..Default::default() });
        let updates = vec![TaskStatusUpdate { task_id: task.into(), status }];
        let session_id = session_id.clone();
        running
            .dispatcher
            .update_task_status(from("w", UpdateTaskStatusRequest { session_id, updates }))
    };
    let report = |task: &str, state: TaskState| report_number(task, state.into());
    report("b", TaskState::Running).await.unwrap();
    // A state that is none would stand for ever, since nothing is further along: it does not count.
    report_number("a", i32::MAX).await.unwrap();
    report("missing", TaskState::Running).await.unwrap();
    report("a", TaskState::Running).await.unwrap();
    let stored = || running.store.view().get_text::<Task>("a").unwrap().status.clone().unwrap();
    until(|| stored().state() == TaskState::Running).await;
    assert_eq!(stored().applied_by, "manager1");
    assert!(stored().applied_at.is_some());
    let foreign = running.store.view().get_text::<Task>("b").unwrap().status.clone().unwrap();
    assert_eq!(foreign.state(), TaskState::Ready);
    report("a", TaskState::Starting).await.unwrap();
    sleep(seconds(1)).await;
    assert_eq!(stored().state(), TaskState::Running);
}

#[tokio::test(start_paused = true)]
async fn a_reported_task_without_a_node_is_removed() {
    let running = Running::with(&[("w", State::Unknown)]).await;
    let session_id = running.session("w").await.unwrap().next().await.unwrap().session_id;
    running.store.update(|tx| tx.create(task("restored", "", TaskState::Pending))).await.unwrap();
    let status = Some(TaskStatus { state: TaskState::Running.into(), ..Default::default() });
    let updates = vec![TaskStatusUpdate { task_id: "restored".into(), status }];
    let report = from("w", UpdateTaskStatusRequest { session_id, updates });
    running.dispatcher.update_task_status(report).await.unwrap();
    assert_eq!(running.store.view().count::<Task>(), 0);
}

/// An engine that is newer than the managers would report the same again and again otherwise.
#[tokio::test(start_paused = true)]
async fn an_unknown_state_does_not_invalidate_the_rest_of_a_report() {
    let running = Running::with(&[("w", State::Unknown)]).await;
    let session_id = running.session("w").await.unwrap().next().await.unwrap().session_id;
    for id in ["a", "b", "c"] {
        running.store.update(|tx| tx.create(task(id, "w", TaskState::Assigned))).await.unwrap();
    }
    let update = |(id, state): (&str, i32)| TaskStatusUpdate {
        task_id: id.into(),
        status: Some(TaskStatus { state, ..Default::default() }),
    };
    let running_state = TaskState::Running as i32;
    let updates = [("a", running_state), ("b", 577), ("c", running_state)].map(update).to_vec();
    let report = UpdateTaskStatusRequest { session_id, updates };
    running.dispatcher.update_task_status(from("w", report)).await.unwrap();
    let state = |id: &str| {
        running.store.view().get_text::<Task>(id).unwrap().status.as_ref().unwrap().state()
    };
    until(|| state("a") == TaskState::Running && state("c") == TaskState::Running).await;
    assert_eq!(state("b"), TaskState::Assigned);
}

#[tokio::test(start_paused = true)]
async fn states_that_a_task_passes_through_become_one_write() {
    let running = Running::with(&[("w", State::Unknown)]).await;
    let session_id = running.session("w").await.unwrap().next().await.unwrap().session_id;
    running.store.update(|tx| tx.create(task("a", "w", TaskState::Assigned))).await.unwrap();
    let stored = || {
        let view = running.store.view();
        view.get_text::<Task>("a").unwrap().status.clone().unwrap().state()
    };
    let report = async |state: TaskState| {
        let status = Some(TaskStatus { state: state.into(), ..Default::default() });
        let updates = vec![TaskStatusUpdate { task_id: "a".into(), status }];
        let request = UpdateTaskStatusRequest { session_id: session_id.clone(), updates };
        running.dispatcher.update_task_status(from("w", request)).await.unwrap();
    };
    sleep(seconds(1)).await;
    let before = running.store.view().version();
    for state in [TaskState::Accepted, TaskState::Preparing, TaskState::Starting] {
        report(state).await;
        sleep(Duration::from_millis(20)).await;
        assert_eq!(stored(), TaskState::Assigned);
    }
    sleep(Duration::from_millis(50)).await;
    assert_eq!(stored(), TaskState::Starting);
    sleep(seconds(1)).await;
    report(TaskState::Running).await;
    sleep(Duration::from_millis(5)).await;
    assert_eq!(stored(), TaskState::Running, "at once");
    assert_eq!(running.store.view().version() - before, 2);
}

/// An update stops the old task only when it sees this state.
#[tokio::test(start_paused = true)]
async fn a_task_that_waits_to_be_started_is_stored_as_ready_at_once() {
    let running = Running::with(&[("w", State::Unknown)]).await;
    let session_id = running.session("w").await.unwrap().next().await.unwrap().session_id;
    // The new task of a stop-first update has the first of these desired states.
    for (id, desired) in [("a", TaskState::Preparing), ("b", TaskState::Ready)] {
        let new = Task { desired_state: desired.into(), ..task(id, "w", TaskState::Assigned) };
        running.store.update(|tx| tx.create(new)).await.unwrap();
        sleep(seconds(1)).await;
        for (reported, expected) in
            [(TaskState::Preparing, TaskState::Assigned), (TaskState::Ready, TaskState::Ready)]
        {
            let status = Some(TaskStatus { state: reported.into(), ..Default::default() });
            let updates = vec![TaskStatusUpdate { task_id: id.into(), status }];
            let report = UpdateTaskStatusRequest { session_id: session_id.clone(), updates };
            running.dispatcher.update_task_status(from("w", report)).await.unwrap();
            sleep(Duration::from_millis(5)).await;
            let stored = running.store.view().get_text::<Task>(id).unwrap().status.clone();
            assert_eq!(stored.unwrap().state(), expected);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn tasks_of_a_node_that_is_down_for_a_day_are_orphaned() {
    let running = Running::with(&[("w", State::Down)]).await;
    running.store.update(|tx| tx.create(task("a", "w", TaskState::Running))).await.unwrap();
    let state = || {
        let view = running.store.view();
        view.get_text::<Task>("a").unwrap().status.clone().unwrap().state()
    };
    sleep(seconds(24 * 3600 - 10)).await;
    assert_eq!(state(), TaskState::Running);
    sleep(seconds(20)).await;
    assert_eq!(state(), TaskState::Orphaned);
}

mod slow {
    use super::*;

    /// The largest spec that is accepted is larger than a part of a batch.
    #[tokio::test(start_paused = true)]
    async fn reports_about_the_largest_tasks_and_nodes_are_stored() {
        let running = Running::with(&[("w", State::Unknown)]).await;
        let session_id = running.session("w").await.unwrap().next().await.unwrap().session_id;
        let mut large = task("a", "w", TaskState::Assigned);
        let env = vec!["x".repeat(SPEC_BYTES_MAX)];
        let container = ContainerSpec { env, ..Default::default() };
        let runtime = Some(Runtime::Container(container));
        large.spec = Some(TaskSpec { runtime, ..Default::default() }.into());
        running.store.update(|tx| tx.create(large)).await.unwrap();
        let status = Some(TaskStatus { state: TaskState::Running.into(), ..Default::default() });
        let updates = vec![TaskStatusUpdate { task_id: "a".into(), status }];
        let request = UpdateTaskStatusRequest { session_id, updates };
        running.dispatcher.update_task_status(from("w", request)).await.unwrap();
        let state = || {
            let view = running.store.view();
            view.get_text::<Task>("a").unwrap().status.clone().unwrap().state()
        };
        until(|| state() == TaskState::Running).await;
        // A node carries every network that its tasks are on.
        let network = Network { id: "x".repeat(SPEC_BYTES_MAX), ..Default::default() };
        let attachment = NetworkAttachment { network: Some(network.into()), ..Default::default() };
        running.change("w", |node| node.attachments.push(attachment)).await;
        sleep(seconds(60)).await;
        until(|| running.stored("w").0 == State::Down).await;
        sleep(seconds(24 * 3600)).await;
        until(|| state() == TaskState::Orphaned).await;
    }
}
