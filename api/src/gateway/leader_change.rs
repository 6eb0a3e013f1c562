//! Detects that a manager is no longer the leader while it handles a forwarded call.

use std::{sync::Arc, time::Duration};

use futures::{
    FutureExt as _,
    future::{BoxFuture, Shared},
};
use http::{HeaderMap, Response};
use parking_lot::Mutex;
use skep_proto::reason::Reason;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status, body::Body};

use super::await_leader::LOST_QUORUM_TICKS;
use crate::{
    leader::{Leader, LeaderRoute},
    raft_transport::presence,
};

/// How long a replaced leader may still answer a forwarded call. Its own answer is preferred,
/// because it says whether the call was executed. An unreachable leader gets no grace period:
/// nothing could be written through this manager while all its callers wait.
const GRACE: Duration = Duration::from_secs(1);

/// Polling interval while there is no leader.
const POLL: Duration = Duration::from_secs(1);

/// Calls that ask within this time share one probe.
const PROBE_SHARED_FOR: Duration = Duration::from_millis(100);

/// Probes whether a replaced leader is reachable. Thousands of forwarded calls ask at once, so
/// clones share the last probe.
#[derive(Clone, Default)]
pub(super) struct LeaderProbe(Arc<Mutex<Option<Probe>>>);

struct Probe {
    addr: String,
    began: Instant,
    is_reachable: Shared<BoxFuture<'static, bool>>,
}

impl LeaderProbe {
    fn is_reachable(&self, addr: &str) -> Shared<BoxFuture<'static, bool>> {
        let mut last = self.0.lock();
        last.take_if(|probe| probe.addr != addr || probe.began.elapsed() > PROBE_SHARED_FOR);
        let probe = last.get_or_insert_with(|| {
            let probed = addr.to_owned();
            let is_reachable =
                async move { presence::is_reachable(&probed).await }.boxed().shared();
            Probe { addr: addr.to_owned(), began: Instant::now(), is_reachable }
        });
        probe.is_reachable.clone()
    }
}

/// Resolves when calls to the manager at `addr` should be abandoned: it is no longer the leader and
/// is unreachable, or it has not led for [`GRACE`], or there has been no leader for too long. A
/// frozen or partitioned manager would otherwise block its callers indefinitely. Safe to drop.
pub(super) async fn leader_replaced(route: Arc<dyn LeaderRoute>, probe: LeaderProbe, addr: String) {
    let is_replaced = || match route.leader() {
        Leader::Local => true,
        Leader::Remote { addr: other, .. } => other != addr,
        Leader::Unknown { for_ticks } => for_ticks > LOST_QUORUM_TICKS,
    };
    loop {
        // Subscribe before checking, so that no change is missed.
        let changed = route.changed();
        if is_replaced() {
            if probe.is_reachable(&addr).await {
                sleep(GRACE).await;
            }
            if is_replaced() {
                return;
            }
        } else if matches!(route.leader(), Leader::Unknown { .. }) {
            let _ = timeout(POLL, changed).await;
        } else {
            changed.await;
        }
    }
}

/// Returns the response's status if it says that the call was not executed because the manager does
/// not lead. Such a call can be sent to the next leader.
pub(super) fn refused_for_leadership(response: &Response<Body>) -> Option<Status> {
    let status = Status::from_header_map(response.headers())?;
    let refused = status.code() == Code::Unavailable && Reason::NotLeader.is_in(&status);
    refused.then_some(status)
}

/// Returns whether a stream with these trailers may have lost its leader. A leader that steps down
/// ends its streams with `ABORTED`, and a dead one causes `UNAVAILABLE`.
pub fn is_leader_lost(trailers: &HeaderMap) -> bool {
    let code = trailers.get(Status::GRPC_STATUS).map(|code| Code::from_bytes(code.as_bytes()));
    matches!(code, Some(Code::Aborted | Code::Unavailable))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn calls_share_a_probe_while_it_is_recent() {
        let probe = LeaderProbe::default();
        let first = probe.is_reachable("leader");
        assert!(probe.clone().is_reachable("leader").ptr_eq(&first));
        sleep(2 * PROBE_SHARED_FOR).await;
        let second = probe.is_reachable("leader");
        assert!(!second.ptr_eq(&first));
        assert!(!probe.is_reachable("another").ptr_eq(&second));
    }
}
