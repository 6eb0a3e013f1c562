//! Handles nodes whose heartbeats timed out.

use std::sync::atomic::Ordering::Relaxed;

use skep_proto::{
    ids::{NodeId, TaskId},
    swarmkit::Task,
};
use skep_records::settings;
use skep_store::{By, StoreError};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};

use super::{
    leadership::Leadership,
    listening_time::{StallDetector, SweepTiming},
    liveness::Expired,
    node_state::{HEARTBEAT_FAILURE, HEARTBEAT_FAILURE_UNKNOWN, NodeChange, orphaned},
    sessions::End,
    timing::{
        FORMER_SESSION_PERIODS, QUORUM_TIMEOUT, SWEEP_INTERVAL, reconnect_timeout,
        unknown_record_delay,
    },
};

/// Handles expired nodes.
///
/// Time in which the leader stalled does not count, and no node expires while the leader has no
/// quorum, or while nodes reconnect after a manager has left.
pub(super) async fn sweep(leadership: &Leadership) {
    let mut ticks = interval(SWEEP_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut stalls = StallDetector::default();
    let mut last = (Instant::now(), leadership.clock.now());
    let mut managers = leadership.group.members().len();
    loop {
        leadership.metrics.held_nodes.set(leadership.liveness.lock().held() as i64);
        ticks.tick().await;
        leadership.unanswered.expire(leadership.now());
        let now = (Instant::now(), leadership.clock.now());
        let (steady, wall) = (now.0 - last.0, now.1.duration_since(last.1).unwrap_or_default());
        last = now;
        match stalls.sweep(&leadership.listening_time, steady, wall) {
            SweepTiming::OnTime => {}
            SweepTiming::Stalled => continue,
            SweepTiming::LostSessions => {
                tracing::warn!(
                    stall = ?steady.max(wall),
                    "the leader stalled; extending the heartbeat deadlines of all nodes"
                );
                allow_reconnects(leadership);
                continue;
            }
        }
        // A manager that leaves ends the sessions that pass through it, its own among them.
        let managers_before = std::mem::replace(&mut managers, leadership.group.members().len());
        if managers < managers_before {
            allow_reconnects(leadership);
        }
        leadership.adjust_period(&leadership.store.view());
        if !leadership.liveness.lock().is_due(leadership.listened()) {
            continue;
        }
        match timeout(QUORUM_TIMEOUT, leadership.group.read_barrier()).await {
            Ok(Ok(())) => {}
            _ => continue,
        }
        let limits = settings::lost_node_limits(&settings::current(&leadership.store.view()));
        let expired = leadership.liveness.lock().sweep(leadership.listened(), &limits);
        let mut held = expired.iter().filter_map(|expired| match expired {
            Expired::Held { hold, .. } => Some(hold),
            _ => None,
        });
        if let Some(hold) = held.next() {
            let nodes = 1 + held.count();
            tracing::warn!(nodes, %hold, "nodes fell silent together and are not marked as down yet");
        }
        for expired in expired {
            act(leadership, expired).await;
        }
    }
}

/// Extends all deadlines by the time that nodes need to open new sessions.
fn allow_reconnects(leadership: &Leadership) {
    let until = leadership.listened() + reconnect_timeout(leadership.sessions.len());
    leadership.liveness.lock().extend_deadlines(until);
}

/// Records which nodes have not registered with the new leader, after a delay.
pub(super) async fn record_unknown(leadership: &Leadership) {
    let nodes = leadership.store.view().count::<skep_proto::swarmkit::Node>();
    sleep(unknown_record_delay(nodes)).await;
    // Most of them are waiting for their turn, and would be written twice.
    while let Some(end) = leadership.storm_end() {
        sleep(end.saturating_sub(leadership.now())).await;
    }
    let nodes = leadership.liveness.lock().still_unknown();
    for node in nodes {
        leadership.write_later(node, NodeChange::Unknown).await;
    }
}

/// Ends resumed sessions whose first heartbeat is missing. Their nodes may have been lost with the
/// last leader. Or it gave them a longer period; then they register again.
pub(super) async fn end_unconfirmed(leadership: &Leadership) {
    let mut unconfirmed = Vec::new();
    while !unconfirmed.is_empty()
        || leadership.now() < FORMER_SESSION_PERIODS * leadership.first_period
    {
        sleep(leadership.first_period / 2).await;
        unconfirmed.clear();
        leadership.sessions.for_each(|session| {
            if session.is_unconfirmed.load(Relaxed) {
                unconfirmed.push(session.clone());
            }
        });
        for session in &unconfirmed {
            if session.heartbeat.is_overdue(leadership.listened()) {
                leadership.drop_resumed(session);
                leadership.write_later(session.node, NodeChange::Unknown).await;
            }
        }
    }
}

async fn act(leadership: &Leadership, expired: Expired) {
    match expired {
        Expired::Silent { node, session } => {
            if let Some(session) = session {
                leadership.sessions.end_only(&node, &session, End::NotRegistered);
            }
        }
        Expired::Held { node, hold } => {
            leadership.write_later(node, NodeChange::Held(hold)).await;
        }
        Expired::Down { node, registered: true } => {
            tracing::info!(%node, "heartbeat timeout; marking the node as down");
            leadership.write_later(node, NodeChange::Down(HEARTBEAT_FAILURE)).await;
        }
        Expired::Down { node, registered: false } => {
            tracing::info!(%node, "the node did not register with this leader; marking it as down");
            leadership.write_later(node, NodeChange::Down(HEARTBEAT_FAILURE_UNKNOWN)).await;
        }
        Expired::DownTooLong { node } => orphan_tasks(leadership, node).await,
    }
}

/// Orphans the tasks of a node that has been down for too long, which frees their resources.
async fn orphan_tasks(leadership: &Leadership, node: NodeId) {
    let tasks: Vec<TaskId> = leadership
        .store
        .view()
        .find::<Task>(By::Node(node))
        .filter_map(|task| task.id.parse().ok())
        .collect();
    tracing::info!(%node, tasks = tasks.len(), "the node has been down for too long; orphaning its tasks");
    let results = leadership
        .store
        .batch_of_any_size(&tasks, |tx, id| {
            let task = tx.get::<Task>(id).filter(|task| task.node_id == node.as_str());
            match task.and_then(|task| orphaned(task)) {
                Some(task) => tx.update(task).map(drop),
                None => Ok::<(), StoreError>(()),
            }
        })
        .await;
    if let Some(error) = results.into_iter().find_map(Result::err) {
        tracing::warn!(%node, %error, "some tasks of the node were not orphaned");
    }
}
