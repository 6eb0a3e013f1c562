//! What is stored when an engine reports the end of a task.

use std::{sync::Arc, time::UNIX_EPOCH};

use skep_objects::task::{has_ended, status_error, strays::is_replaced, task_end::was_interrupted};
use skep_proto::{
    leaving::DIRECT_STOP_LABEL,
    pairing::{DAEMON_LABEL, labels_mut},
    swarmkit::{
        ContainerSpec, ContainerStatus, Task, TaskSpec, TaskState, TaskStatus,
        UpdateTaskStatusRequest, dispatcher_server::Dispatcher, node_status::State,
        task_spec::Runtime, task_status::RuntimeStatus,
        update_task_status_request::TaskStatusUpdate,
    },
};
use tokio::time::sleep;

use super::{Running, from, seconds, task};
use crate::Daemons;

/// A daemon that needs 40 s to stop a container.
struct SlowDaemon {
    was_restarted: bool,
}

#[async_trait::async_trait]
impl Daemons for SlowDaemon {
    async fn confirm_end(&self, _: &Task) -> bool {
        sleep(seconds(40)).await;
        self.was_restarted
    }
}

/// A worker with the running task `t`.
struct Worker {
    running: Running,
    session_id: String,
}

impl Worker {
    async fn start(daemon: Option<SlowDaemon>, change: impl FnOnce(&mut Task)) -> Worker {
        let has_daemon = daemon.is_some();
        let daemons = Arc::new(daemon.unwrap_or(SlowDaemon { was_restarted: true }));
        let running =
            Running::with_daemons(&["manager1"], &[("w", State::Unknown)], Some(daemons)).await;
        if has_daemon {
            running
                .change("w", |node| drop(labels_mut(node).insert(DAEMON_LABEL.into(), "d".into())))
                .await;
        }

        let runtime = Some(Runtime::Container(ContainerSpec::default()));
        let mut task = task("t", "w", TaskState::Running);
        task.spec = Some(TaskSpec { runtime, ..Default::default() }.into());
        task.set_desired_state(TaskState::Running);
        // The clock of the dispatcher stands at the epoch.
        task.status.get_or_insert_default().timestamp = Some((UNIX_EPOCH - seconds(600)).into());
        change(&mut task);
        running.store.update(|tx| tx.create(task)).await.unwrap();
        let session_id = running.session("w").await.unwrap().next().await.unwrap().session_id;
        Worker { running, session_id }
    }

    /// Reports an end, and returns the stored task a second later.
    async fn report(&self, state: TaskState, exit_code: i32) -> Arc<Task> {
        let container = ContainerStatus { container_id: "c".into(), pid: 0, exit_code };
        let runtime_status = Some(RuntimeStatus::Container(container));
        let status = Some(TaskStatus { state: state.into(), runtime_status, ..Default::default() });
        let updates = vec![TaskStatusUpdate { task_id: "t".into(), status }];
        let request = UpdateTaskStatusRequest { session_id: self.session_id.clone(), updates };
        self.running.dispatcher.update_task_status(from("w", request)).await.unwrap();
        self.after(1).await
    }

    async fn after(&self, time: u64) -> Arc<Task> {
        for _ in 0..time {
            sleep(seconds(1)).await;
            self.running.heartbeat("w", &self.session_id).await.unwrap();
        }
        self.running.store.view().get_text::<Task>("t").unwrap().clone()
    }
}

#[tokio::test(start_paused = true)]
async fn an_end_is_stored_when_the_daemon_has_confirmed_it() {
    let worker = Worker::start(Some(SlowDaemon { was_restarted: false }), |_| {}).await;

    assert!(!has_ended(&*worker.report(TaskState::Complete, 0).await));

    let task = worker.after(40).await;
    assert_eq!(task.status.as_ref().unwrap().state(), TaskState::Complete);
    assert!(was_interrupted(&task), "its node had just registered when it reported");
}

#[tokio::test(start_paused = true)]
async fn an_end_is_stored_at_once_on_a_node_without_a_daemon() {
    let worker = Worker::start(None, |_| {}).await;

    assert!(has_ended(&*worker.report(TaskState::Failed, 1).await));
}

#[tokio::test(start_paused = true)]
async fn a_restarted_task_is_replaced_also_if_its_engine_repeats_its_failure() {
    let worker = Worker::start(Some(SlowDaemon { was_restarted: true }), |_| {}).await;

    worker.report(TaskState::Failed, 143).await;

    assert!(is_replaced(&*worker.after(40).await));
    assert!(is_replaced(&*worker.report(TaskState::Failed, 143).await));
}

#[tokio::test(start_paused = true)]
async fn a_kill_after_the_grace_period_is_an_error_whoever_has_stopped_the_task() {
    use TaskState::{Failed, Shutdown};
    let killed = "killed: it did not stop within its grace period of 10s";
    for (is_direct, signal, reported, code, expected) in [
        (true, "", Failed, 137, killed),
        (false, "", Shutdown, 137, killed),
        (true, "", Failed, 143, ""),
        (false, "", Shutdown, 0, ""),
        (false, "SIGKILL", Shutdown, 137, ""),
    ] {
        let worker = Worker::start(None, |task| {
            task.set_desired_state(Shutdown);
            task.spec.as_mut().and_then(|spec| spec.container_mut()).unwrap().stop_signal =
                signal.into();
            let label = is_direct.then(|| (DIRECT_STOP_LABEL.into(), "true".into()));
            task.annotations.get_or_insert_default().labels.extend(label);
        })
        .await;

        // An engine repeats its report after each restart.
        for _ in 0..2 {
            let task = worker.report(reported, code).await;
            assert_eq!(status_error(&task), expected, "{is_direct} {signal} {code}");
        }
    }
}
