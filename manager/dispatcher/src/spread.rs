//! Moves the workers of a large swarm from the leader to the other managers.
//!
//! A session that passes through a follower continues at the next leader. The leader's own workers
//! have to connect again when it dies, which takes several times as long, and all at once. So the
//! leader ends such sessions beforehand, a few at a time. An engine then prefers a follower.

use std::{collections::HashSet, sync::Arc, time::Duration};

use skep_objects::containers::reporter;
use skep_proto::{ids::NodeId, swarmkit::Node};
use tokio::time::sleep;

use super::{
    leadership::Leadership,
    sessions::{End, Session},
};

/// The leader keeps this many workers. They connect again in a fraction of a second.
pub const DIRECT_SESSIONS_MAX: usize = 500;
/// So many are moved at each [`MOVE_INTERVAL`]: 80 a second, which is no reconnect storm.
const MOVES_AT_ONCE: usize = 20;
const MOVE_INTERVAL: Duration = Duration::from_millis(250);
/// The interval while there is nothing to move, or no good time for it.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The same in a swarm that is too small.
const SMALL_SWARM_INTERVAL: Duration = Duration::from_secs(10);
/// With a single follower, all workers would depend on that one.
const FOLLOWERS_MIN: usize = 2;
/// Nobody is moved while more nodes than this wait for assignments.
const BUSY_NODES_MAX: usize = 20;
/// A worker that can reach only the leader needs several attempts to return. It is not marked as
/// down for this long.
pub const RETURN_TIMEOUT: Duration = Duration::from_secs(120);

/// Never returns.
pub(super) async fn run(leadership: &Leadership) {
    // Each node is asked once, so one that returns stays.
    let mut asked = HashSet::new();
    loop {
        if leadership.sessions.len() <= DIRECT_SESSIONS_MAX {
            sleep(SMALL_SWARM_INTERVAL).await;
            continue;
        }
        let moved = if is_good_time(leadership) { choose(leadership, &asked) } else { Vec::new() };
        for session in &moved {
            asked.insert(session.node);
            leadership.sessions.end_only(&session.node, &session.id, End::NotRegistered);
            let deadline = leadership.listened() + RETURN_TIMEOUT;
            session.heartbeat.extend(deadline, deadline);
        }
        sleep(if moved.is_empty() { CHECK_INTERVAL } else { MOVE_INTERVAL }).await;
    }
}

fn is_good_time(leadership: &Leadership) -> bool {
    let members = leadership.group.members();
    let voters = members.iter().filter(|member| !member.learner);
    // The leader is one of them.
    voters.clone().count() > FOLLOWERS_MIN
        && voters.clone().all(|member| member.reachable)
        && leadership.storm_end().is_none()
        && leadership.message_rate.waiting().count() <= BUSY_NODES_MAX
}

fn choose(leadership: &Leadership, asked: &HashSet<NodeId>) -> Vec<Arc<Session>> {
    let (view, now) = (leadership.store.view(), leadership.listened());
    let is_on_other_machine = |session: &Session| {
        view.get::<Node>(&session.node).is_some_and(|node| reporter(node) != leadership.own_node)
    };
    let (mut direct, mut chosen) = (0, Vec::new());
    leadership.sessions.for_each(|session| {
        if session.forwarder.get().is_some() {
            return;
        }
        direct += 1;
        // The failure of a node whose heartbeat is missing must be noticed as soon as always.
        if chosen.len() < MOVES_AT_ONCE
            && !asked.contains(&session.node)
            && !session.heartbeat.is_overdue(now)
            && is_on_other_machine(session)
        {
            chosen.push(session.clone());
        }
    });
    chosen.truncate(usize::saturating_sub(direct, DIRECT_SESSIONS_MAX));
    chosen
}
