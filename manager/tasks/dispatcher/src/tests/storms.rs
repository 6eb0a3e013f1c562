//! Tests which work is postponed while thousands of nodes register.

use futures::Stream;
use skep_proto::swarmkit::{AssignmentsRequest, UpdateTaskStatusRequest};
use tokio::time::Instant;

use super::*;
use crate::{
    timing::{STORM_WAIT_TIMEOUT, reconnect_timeout},
    unanswered::{ANSWER_TIMEOUT, UNANSWERED_MAX},
};

const NODES: usize = 1_500;

async fn large_swarm() -> Running {
    let names: Vec<_> = (0..NODES).map(|i| format!("w{i}")).chain(["one".to_owned()]).collect();
    Running::with(&names.iter().map(|name| (&**name, State::Ready)).collect::<Vec<_>>()).await
}

/// Nodes register again and again, 250 a second.
async fn storm(running: &Running, time: Duration) {
    let end = Instant::now() + time;
    for node in (0..NODES).cycle().take_while(|_| Instant::now() < end) {
        running.session(&format!("w{node}")).await.unwrap();
        sleep(Duration::from_millis(4)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_assignments_wait_for_the_end_of_a_storm_but_not_for_ever() {
    for (time, expected) in [(seconds(8), seconds(3)), (seconds(30), STORM_WAIT_TIMEOUT)] {
        let running = large_swarm().await;
        let waited = async {
            sleep(seconds(5)).await;
            let start = Instant::now();
            let session_id = running.session("one").await.unwrap().next().await.unwrap().session_id;
            let request = from("one", AssignmentsRequest { session_id });
            let mut stream = running.dispatcher.assignments(request).await.unwrap().into_inner();
            stream.next().await.unwrap().unwrap();
            start.elapsed()
        };
        let (waited, ()) = tokio::join!(waited, storm(&running, time));
        assert!((expected..expected + seconds(1)).contains(&waited), "{waited:?}");
    }
}

/// The node has registered, has abandoned a call that was answered too late, and cannot get through
/// again.
#[tokio::test(start_paused = true)]
async fn a_node_is_not_lost_while_it_may_be_waiting_behind_others() {
    let running = large_swarm().await;
    running.session("one").await.unwrap();
    storm(&running, seconds(40)).await;
    assert_eq!(running.stored("one").0, State::Ready);
    sleep(reconnect_timeout(NODES)).await;
    assert_ne!(running.stored("one").0, State::Ready);
}

/// Gives each node a new task. Each message comes as the IDs of its node and its session.
async fn start_everywhere(running: &Running) -> impl Stream<Item = (String, String)> + Unpin {
    let mut streams = Vec::new();
    for number in 0..NODES {
        let node = format!("w{number}");
        let new = task(&format!("t{number}"), &node, TaskState::Assigned);
        running.store.update(|tx| tx.create(new)).await.unwrap();
        let session_id = running.session(&node).await.unwrap().next().await.unwrap().session_id;
        let request = from(&node, AssignmentsRequest { session_id: session_id.clone() });
        let stream = running.dispatcher.assignments(request).await.unwrap().into_inner();
        streams.push(stream.map(move |_| (node.clone(), session_id.clone())));
    }
    futures::stream::select_all(streams)
}

#[tokio::test(start_paused = true)]
async fn a_stop_does_not_wait_for_the_reports_of_other_nodes() {
    let running = large_swarm().await;
    running.store.update(|tx| tx.create(task("old", "one", TaskState::Running))).await.unwrap();
    let session_id = running.session("one").await.unwrap().next().await.unwrap().session_id;
    let request = from("one", AssignmentsRequest { session_id });
    let mut stream = running.dispatcher.assignments(request).await.unwrap().into_inner();
    stream.next().await.unwrap().unwrap();
    let mut others = start_everywhere(&running).await;
    let sent = others.by_ref().take_until(Box::pin(sleep(ANSWER_TIMEOUT * 3 / 4))).count().await;
    assert_eq!(sent, UNANSWERED_MAX);

    let id = "old".parse().unwrap();
    let stop = |task: &mut Task| task.desired_state = TaskState::Shutdown.into();
    running.store.update(|tx| tx.modify::<Task>(&id, stop)).await.unwrap();
    let start = Instant::now();
    stream.next().await.unwrap().unwrap();
    assert!(start.elapsed() < ANSWER_TIMEOUT / 8, "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn new_tasks_are_sent_only_as_fast_as_nodes_report() {
    let running = large_swarm().await;
    let mut messages = start_everywhere(&running).await;
    let mut received = async |time| -> Vec<_> {
        messages.by_ref().take_until(Box::pin(sleep(time))).collect().await
    };
    let first = received(ANSWER_TIMEOUT * 3 / 4).await;
    assert_eq!(first.len(), UNANSWERED_MAX);
    for (node, session_id) in &first[..7] {
        let report = UpdateTaskStatusRequest { session_id: session_id.clone(), updates: vec![] };
        running.dispatcher.update_task_status(from(node, report)).await.unwrap();
    }
    assert_eq!(received(Duration::from_millis(100)).await.len(), 7);
    assert_eq!(
        received(ANSWER_TIMEOUT).await.len(),
        NODES - UNANSWERED_MAX - 7,
        "the others froze"
    );
}
