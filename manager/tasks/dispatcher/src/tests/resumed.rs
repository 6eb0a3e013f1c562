//! Sessions that the last leader opened.

use skep_proto::skep::{ResumeSessionRequest, sessions_server::Sessions as _};

use super::*;

async fn resume(running: &Running, node: &str) -> Result<Messages, Status> {
    let request = from(node, ResumeSessionRequest { session_id: "former".into() });
    let stream = running.dispatcher.resume_session(request).await?.into_inner();
    let mut messages = Messages { stream };
    assert_eq!(messages.next().await?.session_id, "former");
    Ok(messages)
}

#[tokio::test(start_paused = true)]
async fn only_nodes_that_a_new_leader_waits_for_resume_their_sessions() {
    let nodes = [
        ("one", State::Unknown),
        ("moved", State::Ready),
        ("late", State::Ready),
        ("down", State::Down),
    ];
    let running = Running::with(&nodes).await;
    let refused = async |node, code| {
        assert_eq!(refusal(running.heartbeat(node, "former").await).0, code, "{node}");
        assert_eq!(refusal(resume(&running, node).await).0, code, "{node}");
    };
    assert_eq!(running.heartbeat("one", "former").await.unwrap(), seconds(5));
    resume(&running, "one").await.unwrap();
    assert_eq!(running.stored("one").0, State::Ready);
    running.heartbeat("one", "former").await.unwrap();
    running.session("moved").await.unwrap();
    refused("moved", Code::InvalidArgument).await;
    refused("down", Code::NotFound).await;
    refused("stranger", Code::NotFound).await;
    sleep(seconds(10)).await;
    refused("late", Code::NotFound).await;
    running.heartbeat("one", "former").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_resumed_session_has_the_usual_grace_from_its_first_heartbeat_on() {
    let running = Running::with(&[("one", State::Ready)]).await;
    resume(&running, "one").await.unwrap();
    running.heartbeat("one", "former").await.unwrap();
    sleep(seconds(18)).await;
    assert_eq!(running.stored("one").0, State::Down);
}

/// The last leader may have told it to wait for a minute.
#[tokio::test(start_paused = true)]
async fn a_node_without_a_heartbeat_is_asked_to_register_before_it_is_lost() {
    let running = Running::with(&[("one", State::Ready)]).await;
    let mut messages = resume(&running, "one").await.unwrap();
    assert!(messages.silent_for(seconds(7)).await);
    assert_eq!(refusal(messages.next().await).0, Code::NotFound);
    sleep(seconds(22)).await;
    assert_eq!(running.stored("one").0, State::Unknown);
    sleep(seconds(2)).await;
    assert_eq!(running.stored("one").0, State::Down);
}

#[tokio::test(start_paused = true)]
async fn a_leadership_that_ends_late_does_not_stop_the_next_one() {
    let mut running = Running::with(&[("one", State::Ready)]).await;
    let last = std::mem::replace(&mut running.task, tokio::spawn(run(running.dispatcher.clone())));
    last.abort();
    last.await.unwrap_err();
    resume(&running, "one").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_manager_that_leads_again_hands_out_other_session_ids() {
    let running = Running::with(&[("one", State::Ready)]).await;
    let id = async || running.session("one").await.unwrap().next().await.unwrap().session_id;
    let first = id().await;
    running.task.abort();
    tokio::spawn(run(running.dispatcher.clone()));
    assert_ne!(id().await, first);
}
