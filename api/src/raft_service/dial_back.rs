//! Checks whether a candidate is reachable from here, and caches the result briefly. An election
//! asks for it several times, and a vote should not wait for another round trip.

use std::{sync::Arc, time::Duration};

use dashmap::DashMap;
use futures::future::BoxFuture;
use skep_raft::ProbeError;
use tokio::time::Instant;

/// How long a successful check is cached: about one election.
pub const SUCCESS_KEPT: Duration = Duration::from_secs(2);
/// How long a failed check is cached. Short, because the manager may just be starting.
pub const FAILURE_KEPT: Duration = Duration::from_millis(250);
/// Maximum cached addresses. Only members are checked.
const REMEMBERED_MAX: usize = 64;

type Probe = Arc<dyn Fn(&str) -> BoxFuture<'static, Result<(), ProbeError>> + Send + Sync>;

pub(super) struct DialBack {
    probe: Probe,
    known: DashMap<String, (Instant, bool)>,
}

impl DialBack {
    pub fn new(probe: Probe) -> Self {
        Self { probe, known: DashMap::new() }
    }

    /// Whether a healthy manager answers at `addr`. Uses the cache.
    pub async fn reaches(&self, addr: &str) -> bool {
        if let Some(known) = self.remembered(addr) {
            return known;
        }
        let outcome = (self.probe)(addr).await;
        if let Err(error) = &outcome {
            tracing::debug!(addr, "vote request from an unreachable manager dropped: {error}");
        }
        if self.known.len() >= REMEMBERED_MAX {
            self.known.clear();
        }
        self.known.insert(addr.to_owned(), (Instant::now(), outcome.is_ok()));
        outcome.is_ok()
    }

    /// The cached result, if it is still valid.
    pub fn remembered(&self, addr: &str) -> Option<bool> {
        let (at, reached) = *self.known.get(addr)?;
        let kept = if reached { SUCCESS_KEPT } else { FAILURE_KEPT };
        (at.elapsed() < kept).then_some(reached)
    }
}
