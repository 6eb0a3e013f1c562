//! Two machines with the certificate of one node.

use std::time::Duration;

use futures::StreamExt as _;
use skep_objects::node::clones;
use skep_proto::{
    skep::{ResumeSessionRequest, sessions_server::Sessions as _},
    swarmkit::{
        AssignmentsRequest, HeartbeatRequest, Node, NodeDescription, SessionRequest, Task,
        TaskState, TaskStatus, UpdateTaskStatusRequest, UpdateVolumeStatusRequest,
        assignments_message::Type, dispatcher_server::Dispatcher, node_status::State,
        update_task_status_request::TaskStatusUpdate,
    },
};
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Code, Status};

use super::{Messages, Running, from, from_addr, refusal, seconds, task};
use crate::clones::{empty_session, listing::FORGET_DELAY};

pub(super) const ORIGINAL: &str = "192.0.2.7";
pub(super) const OTHER: &str = "192.0.2.8";

/// Opens the session of the original, which sends heartbeats until the result is dropped.
async fn original(running: &Running) -> AbortOnDropHandle<()> {
    let mut messages = running.session("w").await.unwrap();
    let session_id = messages.next().await.unwrap().session_id;
    let dispatcher = running.dispatcher.clone();
    AbortOnDropHandle::new(tokio::spawn(async move {
        let _open = messages;
        loop {
            let request = from("w", HeartbeatRequest { session_id: session_id.clone() });
            let period = dispatcher.heartbeat(request).await.unwrap().into_inner().period;
            sleep(period.unwrap().try_into().unwrap()).await;
        }
    }))
}

pub(super) async fn claim(
    running: &Running,
    ip: &str,
    session_id: &str,
) -> Result<Messages, Status> {
    let description = Some(NodeDescription { hostname: "host-w".into(), ..Default::default() });
    let request = SessionRequest { description, session_id: session_id.into() };
    let response = running.dispatcher.session(from_addr("w", &format!("{ip}:1"), request)).await?;
    Ok(Messages { stream: response.into_inner() })
}

/// Claims until there is a stream, as an engine does.
async fn keep_claiming(running: &Running, ip: &str) -> Messages {
    for _ in 0..20 {
        match claim(running, ip, "").await {
            Ok(messages) => return messages,
            Err(status) => assert_eq!(status.code(), Code::Unavailable, "{status}"),
        }
    }
    panic!("there is no verdict");
}

fn stored(running: &Running) -> (String, Vec<String>) {
    let view = running.store.view();
    let node = view.get_text::<Node>("w").unwrap();
    let listed = clones::listed(node).into_iter().map(|clone| clone.ip).collect();
    (clones::Machine::of(node).ip, listed)
}

#[tokio::test(start_paused = true)]
async fn a_clone_gets_one_session_without_tasks_and_is_then_refused() {
    // With the original's address, the clone is behind the same NAT.
    for ip in [OTHER, ORIGINAL] {
        let running = Running::with(&[("w", State::Unknown)]).await;
        running.store.update(|tx| tx.create(task("t", "w", TaskState::Running))).await.unwrap();
        let heartbeats = original(&running).await;

        let mut messages = keep_claiming(&running, ip).await;
        let first = messages.next().await.unwrap();
        assert_eq!(first.session_id, empty_session::ID);
        assert!(first.node.is_none() && first.network_bootstrap_keys.is_empty());
        assert_eq!(first.managers.len(), 2, "an engine forgets the managers that are not listed");

        let request = AssignmentsRequest { session_id: first.session_id.clone() };
        let stream = running.dispatcher.assignments(from("w", request)).await.unwrap();
        let set = stream.into_inner().next().await.unwrap().unwrap();
        assert_eq!((set.r#type(), set.changes.len()), (Type::Complete, 0));

        let status = Some(TaskStatus { state: TaskState::Failed.into(), ..Default::default() });
        let updates = vec![TaskStatusUpdate { task_id: "t".into(), status }];
        let report = UpdateTaskStatusRequest { session_id: first.session_id.clone(), updates };
        running.dispatcher.update_task_status(from("w", report)).await.unwrap();

        let session_id = first.session_id.clone();
        let report = from("w", UpdateVolumeStatusRequest { session_id, updates: Vec::new() });
        let answer = running.dispatcher.update_volume_status(report).await;
        assert!(answer.is_ok(), "an error would end the session before the tasks have stopped");

        let end = messages.next().await.unwrap_err();
        assert_eq!(skep_proto::clones::original_in(&end), Some(ORIGINAL));
        assert!(claim(&running, ip, &first.session_id).await.is_err());
        let state = running.store.view().get_text::<Task>("t").unwrap().status.clone().unwrap();
        assert_eq!(state.state(), TaskState::Running, "the report of a clone is not stored");
        assert_eq!(stored(&running), (ORIGINAL.into(), vec![ip.into()]));
        assert!(!heartbeats.is_finished(), "each heartbeat of the original was accepted");
    }
}

#[tokio::test(start_paused = true)]
async fn a_known_clone_replaces_a_silent_original_only_when_the_label_is_removed() {
    let running = Running::with(&[("w", State::Unknown)]).await;
    let heartbeats = original(&running).await;
    keep_claiming(&running, OTHER).await;

    drop(heartbeats);
    sleep(10 * FORGET_DELAY).await;
    assert_eq!(running.stored("w").0, State::Down);
    assert_eq!(refusal(claim(&running, OTHER, empty_session::ID).await).0, Code::AlreadyExists);

    running.change("w", |node| clones::set_listed(node, &[])).await;
    claim(&running, OTHER, empty_session::ID).await.unwrap();
    assert_eq!(stored(&running), (OTHER.into(), vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_clone_is_listed_for_as_long_as_it_claims() {
    let running = Running::with(&[("w", State::Unknown)]).await;
    let _heartbeats = original(&running).await;

    for _ in 0..5 {
        keep_claiming(&running, OTHER).await;
        sleep(FORGET_DELAY / 2).await;
        assert_eq!(stored(&running).1, [OTHER]);
    }

    sleep(FORGET_DELAY).await;
    assert_eq!(stored(&running).1, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn an_engine_whose_nat_has_a_new_address_does_not_wait() {
    let running = Running::with(&[("w", State::Unknown)]).await;
    let mut half_open = running.session("w").await.unwrap();
    let id = half_open.next().await.unwrap().session_id;
    // Its next heartbeat fails.
    sleep(running.heartbeat("w", &id).await.unwrap()).await;

    let began = Instant::now();
    claim(&running, OTHER, &id).await.unwrap();

    assert!(began.elapsed() < Duration::from_millis(50), "{:?}", began.elapsed());
    assert_eq!(stored(&running), (OTHER.into(), vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_restarted_engine_waits_only_until_its_old_connection_is_closed() {
    let running = Running::with(&[("w", State::Unknown)]).await;
    let heartbeats = original(&running).await;
    let began = Instant::now();

    let (claimed, ()) = tokio::join!(claim(&running, ORIGINAL, ""), async {
        sleep(seconds(1)).await;
        drop(heartbeats);
    });

    assert_eq!(claimed.unwrap().next().await.unwrap().session_id.len(), 25);
    assert!(began.elapsed() < Duration::from_millis(1_100), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn only_one_of_two_machines_that_start_together_gets_the_session() {
    let running = Running::with(&[("w", State::Down)]).await;

    let (first, second) = tokio::join!(claim(&running, ORIGINAL, ""), claim(&running, OTHER, ""));

    assert!(first.is_ok() != second.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_resumes_no_session_of_a_former_machine_or_a_clone() {
    let running = Running::with(&[("w", State::Ready)]).await;
    running.change("w", |node| node.status.get_or_insert_default().addr = ORIGINAL.into()).await;

    for (ip, id, is_resumed) in
        [(OTHER, "s1", false), (ORIGINAL, empty_session::ID, false), (ORIGINAL, "s1", true)]
    {
        let request = ResumeSessionRequest { session_id: id.into() };
        let resumed =
            running.dispatcher.resume_session(from_addr("w", &format!("{ip}:1"), request));
        assert_eq!(resumed.await.is_ok(), is_resumed, "{ip} {id}");
    }
}

/// Each write of the node would make an operator's update of it fail as out of sequence.
#[tokio::test(start_paused = true)]
async fn further_claims_of_a_listed_clone_do_not_write_the_node() {
    for ip in [OTHER, ORIGINAL] {
        let running = Running::with(&[("w", State::Unknown)]).await;
        let _heartbeats = original(&running).await;
        keep_claiming(&running, ip).await;
        let meta = || running.store.view().get_text::<Node>("w").unwrap().meta;
        let before = meta();

        keep_claiming(&running, ip).await;

        assert_eq!(meta(), before, "{ip}");
    }
}
