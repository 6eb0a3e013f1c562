//! The leader of a large swarm keeps few workers to itself.

use super::*;
use crate::spread::{DIRECT_SESSIONS_MAX, RETURN_TIMEOUT};

const NODES: usize = DIRECT_SESSIONS_MAX + 100;

/// All nodes are connected to the leader, and send heartbeats for half a minute. Returns those
/// whose sessions have ended.
async fn moved_with(managers: &[&str]) -> (Running, Vec<String>) {
    let names = Vec::from_iter((0..NODES).map(|number| format!("w{number}")));
    let nodes = Vec::from_iter(names.iter().map(|name| (&**name, State::Ready)));
    let running = Running::with_managers(managers, &nodes).await;
    let mut sessions = Vec::new();
    for name in names {
        let id = running.session(&name).await.unwrap().next().await.unwrap().session_id;
        sessions.push((name, id));
    }
    let mut moved = Vec::new();
    for _ in 0..10 {
        sleep(seconds(3)).await;
        moved.clear();
        for (name, id) in &sessions {
            if running.heartbeat(name, id).await.is_err() {
                moved.push(name.clone());
            }
        }
    }
    (running, moved)
}

#[tokio::test(start_paused = true)]
async fn workers_move_only_if_two_followers_can_take_them() {
    assert_eq!(moved_with(&["manager1", "manager2"]).await.1.len(), 0);
    assert_eq!(moved_with(&["manager1", "manager2", "manager3"]).await.1.len(), 100);
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_reaches_only_the_leader_has_time_to_return_and_then_stays() {
    let (running, moved) = moved_with(&["manager1", "manager2", "manager3"]).await;
    let (returning, slow, lost) = (&moved[0], &moved[1], &moved[2]);
    let mut messages = running.session(returning).await.unwrap();
    messages.next().await.unwrap();
    assert!(messages.silent_for(seconds(6)).await);
    sleep(RETURN_TIMEOUT / 2).await;
    assert_eq!(running.stored(slow).0, State::Ready);
    sleep(RETURN_TIMEOUT).await;
    assert_ne!(running.stored(lost).0, State::Ready);
}
