//! On the leader: makes raft's membership match the configuration in the chain, step by step.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use skep_raft::{Membership, RaftId};
use skep_raft_peers::GroupError;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use super::{
    connections::Connections,
    context::{NodeContext, Waiter},
};
use crate::{
    core::{consenters::Step, orderer::Orderer},
    machine::Shared,
};

/// Timeout of a step, because nothing is ordered meanwhile. A new orderer asks several times a
/// second, so if it has not joined by then, it is not running.
const STEP_TIMEOUT: Duration = Duration::from_secs(20);
/// Delay between attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Runs until the process ends.
pub async fn run(
    shared: Arc<Shared<Waiter, NodeContext>>,
    connections: Arc<Connections>,
    leader_changes: Arc<AtomicU64>,
) -> Result<(), Status> {
    let group = connections.group()?;
    let mut status = group.node().watch_status();
    let mut members = Arc::new(Membership::default());
    let mut leader: Option<RaftId> = None;
    let mut trying: Option<(Step, Instant)> = None;
    loop {
        let now = status.borrow_and_update().clone();
        if !Arc::ptr_eq(&members, &now.members) {
            members = now.members.clone();
            let members = Membership::clone(&members);
            shared.update(|orderer| orderer.members(members));
        }
        if now.leader.is_some() && now.leader != leader {
            leader = now.leader;
            leader_changes.fetch_add(1, Ordering::Relaxed);
        }
        let step = now.leads().then(|| shared.read(Orderer::step)).flatten();
        let Some(step) = step else {
            trying = None;
            tokio::select! {
                changed = status.changed() => {
                    if changed.is_err() {
                        return Ok(());
                    }
                }
                () = shared.context.membership_changed.notified() => {}
            }
            continue;
        };
        let since = match &trying {
            Some((same, since)) if *same == step => *since,
            _ => Instant::now(),
        };
        trying = Some((step.clone(), since));
        let refused = match &step {
            Step::Admit(_) => None,
            Step::Remove(id) => match group.remove(id).await {
                Ok(()) | Err(GroupError::Unknown(_)) => None,
                Err(GroupError::Refused(why)) => Some(why),
                Err(GroupError::Unavailable(why)) => {
                    tracing::debug!("orderer {id} is not removed yet: {why}");
                    None
                }
            },
        };
        let late = since.elapsed() > STEP_TIMEOUT;
        if let Some(why) = refused.or(late.then(|| "it took too long".to_owned())) {
            tracing::warn!("reverting {step:?}: {why}");
            shared.update(|orderer| orderer.take_back(&step));
            trying = None;
        }
        // Raft usually reports the change earlier.
        if timeout(RETRY_INTERVAL, status.changed()).await.is_ok_and(|changed| changed.is_err()) {
            return Ok(());
        }
        if !now.leads() {
            sleep(RETRY_INTERVAL).await;
        }
    }
}
