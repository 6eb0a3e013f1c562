//! Tasks whose container the node's daemon stops.

use futures::StreamExt as _;
use skep_objects::task::has_ended;
use skep_proto::{
    leaving::DIRECT_STOP_LABEL,
    swarmkit::{
        AssignmentsMessage, AssignmentsRequest, Task, TaskState, TaskStatus,
        UpdateTaskStatusRequest, assignment::Item, dispatcher_server::Dispatcher,
        node_status::State, update_task_status_request::TaskStatusUpdate,
    },
};

use super::{Running, from, task, until};

/// Starts a dispatcher with the running task `t`. Also returns the session of its node.
async fn with_task(desired: TaskState, has_label: bool) -> (Running, String) {
    let running = Running::with(&[("w", State::Unknown)]).await;
    let session_id = running.session("w").await.unwrap().next().await.unwrap().session_id;
    let mut task = Task { desired_state: desired.into(), ..task("t", "w", TaskState::Running) };
    if has_label {
        let labels = &mut task.annotations.get_or_insert_default().labels;
        labels.insert(DIRECT_STOP_LABEL.into(), "true".into());
    }
    running.store.update(|tx| tx.create(task)).await.unwrap();
    (running, session_id)
}

fn desired_state(message: &AssignmentsMessage) -> TaskState {
    match message.changes[0].assignment.clone().unwrap().item {
        Some(Item::Task(task)) => task.desired_state(),
        other => panic!("no task: {other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn an_engine_is_told_to_stop_a_task_only_when_its_direct_stop_is_given_up() {
    let (running, session_id) = with_task(TaskState::Shutdown, true).await;
    let request = from("w", AssignmentsRequest { session_id });
    let mut stream = running.dispatcher.assignments(request).await.unwrap().into_inner();
    assert_eq!(desired_state(&stream.next().await.unwrap().unwrap()), TaskState::Running);

    let give_up = |task: &mut Task| task.annotations = None;
    running.store.update(|tx| tx.modify::<Task>(&"t".parse().unwrap(), give_up)).await.unwrap();

    assert_eq!(desired_state(&stream.next().await.unwrap().unwrap()), TaskState::Shutdown);
}

#[tokio::test(start_paused = true)]
async fn the_exit_after_a_direct_stop_is_stored_as_a_shutdown() {
    use TaskState::{Complete, Failed, Shutdown};
    for (desired, has_label, reported, error, expected) in [
        (Shutdown, true, Complete, "", (Shutdown, "")),
        (Shutdown, true, Failed, "exit 143", (Shutdown, "")),
        (Shutdown, false, Failed, "exit 143", (Failed, "exit 143")),
        (TaskState::Running, true, Failed, "exit 143", (Failed, "exit 143")),
    ] {
        let (running, session_id) = with_task(desired, has_label).await;
        let status = TaskStatus { state: reported.into(), err: error.into(), ..Default::default() };
        let updates = vec![TaskStatusUpdate { task_id: "t".into(), status: Some(status) }];

        let report = from("w", UpdateTaskStatusRequest { session_id, updates });
        running.dispatcher.update_task_status(report).await.unwrap();

        let stored = || running.store.view().get_text::<Task>("t").unwrap().clone();
        until(|| has_ended(&stored())).await;
        let status = stored().status.clone().unwrap();
        assert_eq!((status.state(), status.err.as_str()), expected, "{desired:?} {has_label}");
    }
}
