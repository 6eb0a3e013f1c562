//! Direct stops and stops of strays, with a daemon that the test answers for, in virtual time.

use std::sync::Arc;

use skep_dispatcher::Daemons as _;
use skep_objects::task::{stop_time::ENGINE_DEFAULT, strays::is_replaced};
use skep_proto::{
    leaving::{DIRECT_STOP_LABEL, LEAVING_LABEL, has_direct_stop},
    skep::{
        ContainerFailure, ContainerFrame, NodeReport, RunningTasks, container_frame::Kind,
        node_links_server::NodeLinks as _,
    },
    swarmkit::{TaskState, Version, node_status::State},
};
use skep_raft_group::testing::TestGroup;
use tokio::time::{Instant, sleep};

use super::*;
use crate::tests::{Commands, Leader, MINUTE, ORIGINAL, from_daemon, next, task};

const SECOND: Duration = Duration::from_secs(1);

impl Leader {
    /// Starts the loop of direct stops, and lets it see the tasks that are there.
    async fn run_direct_stops(&self) {
        tokio::spawn(direct::run(self.store.clone(), self.links.clone()));
        sleep(SECOND).await;
    }

    /// Opens the daemon's link, with a report that the task `t` has a running container.
    async fn report_running(&self, was_restarted: bool) -> Commands {
        let group = Arc::new(TestGroup::of(&["manager"]));
        tokio::spawn(strays::run(self.store.clone(), group, self.links.clone()));
        sleep(SECOND).await;

        let restarted_task_ids = Vec::from_iter(was_restarted.then(|| "t".into()));
        let running_tasks = Some(RunningTasks { task_ids: vec!["t".into()], restarted_task_ids });
        let reports = vec![NodeReport { running_tasks, ..Default::default() }];
        self.links.link(from_daemon(ORIGINAL, reports)).await.unwrap().into_inner()
    }

    async fn answer(&self, command: &NodeCommand, answer: Kind) {
        let frames = [Kind::AnswerTo(command.call_id), answer].map(ContainerFrame::from);
        assert!(self.links.answer(from_daemon(ORIGINAL, frames.into())).await.is_ok());
    }

    fn task(&self) -> Arc<Task> {
        self.store.view().get_text::<Task>("t").unwrap().clone()
    }

    fn is_left_to_engine(&self) -> bool {
        !has_direct_stop(&self.task())
    }
}

/// Builds the running task `t`, which its daemon is to stop.
fn task_to_stop() -> Task {
    let mut task = task("t", TaskState::Running, TaskState::Shutdown);
    task.annotations.get_or_insert_default().labels.insert(DIRECT_STOP_LABEL.into(), "true".into());
    task
}

fn failure(code: Code) -> Kind {
    Kind::Failure(ContainerFailure { code: code.into(), message: String::new() })
}

fn stopped(was_running: bool, was_restarted: bool) -> Kind {
    Kind::Data(StoppedStray { was_running, was_restarted }.encode_to_vec().into())
}

#[tokio::test(start_paused = true)]
async fn a_direct_stop_begins_only_after_the_drain_delay() {
    let leader = Leader::new().await;
    let mut commands = leader.link(ORIGINAL).await.unwrap();
    let mut task = task_to_stop();
    task.annotations.get_or_insert_default().labels.insert(LEAVING_LABEL.into(), "90s".into());
    leader.create(task).await;
    leader.run_direct_stops().await;
    assert_eq!(next(&mut commands).await, None, "the task is still leaving");

    let end_delay = |task: &mut Task| {
        task.annotations.get_or_insert_default().labels.remove(LEAVING_LABEL);
    };
    leader.change("t", end_delay).await;

    let command = next(&mut commands).await.unwrap();
    assert_eq!((command.stop_seconds, command.is_stray), (Some(ENGINE_DEFAULT.as_secs()), false));
    assert_eq!(command.call.unwrap().task_id, "t");
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_waits_out_a_stop_that_may_have_begun_and_does_not_repeat_it() {
    let leader = Leader::new().await;
    let mut commands = leader.link(ORIGINAL).await.unwrap();
    leader.create(task_to_stop()).await;

    leader.run_direct_stops().await;

    sleep(ENGINE_DEFAULT).await;
    assert!(!leader.is_left_to_engine());
    assert_eq!(next(&mut commands).await, None);
    assert!(leader.is_left_to_engine());
}

#[tokio::test(start_paused = true)]
async fn a_direct_stop_is_left_to_the_engine_at_once_if_the_daemon_has_no_link() {
    let leader = Leader::new().await;
    leader.run_direct_stops().await;

    leader.create(task_to_stop()).await;
    sleep(SECOND).await;

    assert!(leader.is_left_to_engine());
}

#[tokio::test(start_paused = true)]
async fn the_engine_gets_a_direct_stop_only_when_no_signal_of_the_daemon_can_be_pending() {
    for (case, answer, expected_seconds) in [
        ("refused", Some(failure(Code::FailedPrecondition)), 0),
        ("stopped, but not reported", Some(Kind::End(true)), 5),
        ("not begun", None, 10),
        ("broken off", Some(failure(Code::Unavailable)), 25),
    ] {
        let leader = Leader::new().await;
        let mut commands = leader.link(ORIGINAL).await.unwrap();
        leader.run_direct_stops().await;
        leader.create(task_to_stop()).await;
        let (command, started) = (next(&mut commands).await.unwrap(), Instant::now());

        if let Some(answer) = answer {
            leader.answer(&command, answer).await;
        }
        while !leader.is_left_to_engine() && started.elapsed() < MINUTE {
            sleep(SECOND / 10).await;
        }

        assert_eq!(started.elapsed().as_secs(), expected_seconds, "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_task_that_has_ended_keeps_the_label_of_its_direct_stop() {
    let leader = Leader::new().await;
    leader.create(task_to_stop()).await;
    leader.run_direct_stops().await;

    let end = |task: &mut Task| task.status.get_or_insert_default().set_state(TaskState::Shutdown);
    leader.change("t", end).await;
    sleep(MINUTE).await;

    assert!(!leader.is_left_to_engine());
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_task_waits_for_a_daemon_that_restarts_but_not_for_one_that_is_down() {
    for (state, returns, expected) in [
        (State::Ready, true, (true, 3)),
        (State::Ready, false, (false, 10)),
        (State::Down, false, (false, 0)),
    ] {
        let leader = Leader::new().await;
        let set_state = |node: &mut Node| node.status.get_or_insert_default().set_state(state);
        leader.change("daemon", set_state).await;
        let (ended, started) = (task("t", TaskState::Failed, TaskState::Running), Instant::now());

        let daemon = async {
            if returns {
                sleep(3 * SECOND).await;
                let mut commands = leader.link(ORIGINAL).await.unwrap();
                leader.answer(&next(&mut commands).await.unwrap(), stopped(true, true)).await;
            }
        };
        let (was_restarted, ()) = tokio::join!(leader.links.confirm_end(&ended), daemon);

        assert_eq!((was_restarted, started.elapsed().as_secs()), expected, "{state:?} {returns}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_reported_container_is_stopped_only_if_it_is_a_stray_of_that_node() {
    use TaskState::{Failed, Running};
    for (state, node_id, was_restarted, is_stopped) in [
        (Running, "engine", false, false),
        (Running, "engine", true, true),
        (Failed, "engine", false, true),
        (Failed, "other", false, false),
    ] {
        let leader = Leader::new().await;
        leader.create(Node { id: "other".into(), ..Default::default() }).await;
        leader.create(Task { node_id: node_id.into(), ..task("t", state, Running) }).await;
        let other_link = leader.links.link(from_daemon_of("other"));
        let mut other_commands = other_link.await.unwrap().into_inner();

        let command = next(&mut leader.report_running(was_restarted).await).await;

        assert_eq!(
            command.map(|it| it.is_stray),
            is_stopped.then_some(true),
            "{state:?} {node_id}"
        );
        assert_eq!(next(&mut other_commands).await, None);
    }
}

fn from_daemon_of(node_id: &str) -> tonic::Request<tonic::Streaming<NodeReport>> {
    let mut request = from_daemon(ORIGINAL, Vec::new());
    request.extensions_mut().get_mut::<skep_api::Caller>().unwrap().node_id = node_id.into();
    let version = skep_proto::version::CURRENT.parse().unwrap();
    request.metadata_mut().insert(skep_proto::version::HEADER, version);
    request
}

#[tokio::test(start_paused = true)]
async fn a_task_whose_container_was_started_by_hand_is_replaced_unless_it_is_history() {
    use TaskState::{Complete, Ready, Running, Shutdown};
    let ended = task("t", Complete, Shutdown);
    let of_job = Task { job_iteration: Some(Version::default()), ..ended.clone() };
    for (case, tasks, answer, expected) in [
        ("the last of its slot", vec![ended.clone()], stopped(true, true), true),
        ("prepared", vec![task("t", Ready, Ready)], stopped(true, false), true),
        ("an old report", vec![ended.clone()], stopped(false, false), false),
        ("with a successor", vec![ended, task("u", Running, Running)], stopped(true, true), false),
        ("of a job", vec![of_job], stopped(true, true), false),
    ] {
        let leader = Leader::new().await;
        for task in tasks {
            leader.create(task).await;
        }
        let mut commands = leader.report_running(false).await;

        leader.answer(&next(&mut commands).await.unwrap(), answer).await;
        sleep(SECOND).await;

        assert_eq!(is_replaced(&leader.task()), expected, "{case}");
    }
}
