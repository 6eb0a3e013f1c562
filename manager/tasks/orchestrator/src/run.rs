//! The loop: applies commits, plans, writes a batch, and records the outcomes.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use rand::rngs::StdRng;
use skep_allocator::AllocationCache;
use skep_ca::Clock;
use skep_proto::prost_types::Timestamp;
use skep_records::RecordError;
use skep_store::{Commit, Kind, Lagged, Refusal, Selector, Store, Tx, UpdateError, Watcher};
use skep_work::Activity;
use tokio::time::{Instant, timeout};

use super::{
    action::{Action, ActionOutcome, apply},
    reconcile_state::{ReconcileState, Wake},
    unix_micros::UnixMicros,
};

/// Pause before a resync after a refused write, until the store accepts proposals again or
/// leadership ends.
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Pause before a service is retried whose own objects caused a write to fail.
const SERVICE_RETRY_DELAY: Duration = Duration::from_secs(5);

/// A larger difference between the wall clock and the monotonic clock counts as a jump.
const CLOCK_JUMP_MIN: Duration = Duration::from_secs(5);

/// Why the state in memory may differ from the store.
#[derive(Debug, thiserror::Error)]
pub(super) enum OutOfSync {
    #[error("event watcher lagged; resyncing")]
    Lagged(#[from] Lagged),
    #[error("write failed; resyncing: {0}")]
    Write(UpdateError<RecordError>),
    #[error("the clock has jumped; resyncing")]
    ClockJump,
}

/// The running orchestrator. It has no state that is not in the store.
pub(super) struct Orchestrator {
    store: Store,
    cache: AllocationCache,
    clock: Clock,
    rng: StdRng,
    watcher: Watcher,
    state: ReconcileState,
    /// When this orchestrator started. Since then there has been a leader, and the clock has not
    /// jumped.
    started: (SystemTime, Instant),
}

impl Orchestrator {
    /// Starts from the committed state.
    pub(super) fn new(
        store: Store,
        cache: AllocationCache,
        clock: Clock,
        rng: StdRng,
    ) -> Orchestrator {
        let kinds = [Kind::Task, Kind::Service, Kind::Node, Kind::Cluster];
        let (view, watcher) = store.watch(Selector::kinds(&kinds));
        let started = (clock.now(), Instant::now());
        let state = ReconcileState::of(&view, started.0.into());
        Orchestrator { store, cache, clock, rng, watcher, state, started }
    }

    /// Runs until a resync is needed, and returns the reason. Safe to drop.
    pub(super) async fn work(&mut self) -> OutOfSync {
        loop {
            match self.pass().await {
                Err(lost) => return lost,
                Ok(true) => {}
                Ok(false) => match self.wait().await {
                    Ok(commit) => self.take_in(commit.as_deref()),
                    Err(lost) => return lost.into(),
                },
            }
        }
    }

    /// Applies all commits and writes one batch. Returns whether there was anything to write.
    pub(super) async fn pass(&mut self) -> Result<bool, OutOfSync> {
        while let Some(commit) = self.watcher.try_next()? {
            self.take_in(Some(&commit));
        }
        if self.has_clock_jumped() {
            return Err(OutOfSync::ClockJump);
        }
        let now = self.now();
        self.state.wake(now);
        // The view is dropped before writing, so that the store need not copy its tables.
        self.state.plan(&self.store.view(), Timestamp::from(self.clock.now()));
        let actions = self.state.take(now);
        if actions.is_empty() {
            return Ok(false);
        }
        self.write(actions).await?;
        Ok(true)
    }

    /// Returns when the next timer is due.
    pub(super) fn next_wake(&self) -> Option<UnixMicros> {
        self.state.next_wake()
    }

    /// Waits for a commit, or until something is due.
    async fn wait(&mut self) -> Result<Option<Arc<Commit>>, Lagged> {
        let due = self.next_wake();
        let clock = self.clock.clone();
        let sleep = async {
            match due {
                // A jump of the clock is noticed only in a pass.
                Some(at) => drop(timeout(CLOCK_JUMP_MIN, clock.sleep_until(at.into())).await),
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            commit = self.watcher.next() => commit.map(Some),
            () = sleep => Ok(None),
        }
    }

    fn take_in(&mut self, commit: Option<&Commit>) {
        let now = self.now();
        if let Some(commit) = commit {
            self.state.observe(commit, now);
        }
    }

    async fn write(&mut self, actions: Vec<Action>) -> Result<(), OutOfSync> {
        let (rng, cache, started) = (&mut self.rng, &self.cache, self.started.0.into());
        let apply = |tx: &mut Tx, action: &Action| apply(tx, cache, action, started, rng);
        let results = self.store.batch_of_any_size(&actions, apply).await;
        for (action, result) in actions.iter().zip(results) {
            self.settle(action, result)?;
        }
        Ok(())
    }

    fn settle(
        &mut self,
        action: &Action,
        result: Result<ActionOutcome, UpdateError<RecordError>>,
    ) -> Result<(), OutOfSync> {
        let now = self.now();
        match result {
            Ok(outcome) => self.state.record(action, outcome, now),
            // The object itself is at fault; other actions continue.
            Err(error @ (UpdateError::Aborted(_) | UpdateError::Refused(Refusal::TooLarge))) => {
                let service = action.service().map(tracing::field::display);
                tracing::debug!(?action, "the action that has failed");
                tracing::error!(failing = Activity::Orchestration.id(), service, %error, "task write failed; retrying the service");
                if let Some(service) = action.service() {
                    self.state.wake_at(now.after(SERVICE_RETRY_DELAY), Wake::Service(service));
                }
            }
            Err(error) => return Err(OutOfSync::Write(error)),
        }
        Ok(())
    }

    fn has_clock_jumped(&self) -> bool {
        let (then, instant) = self.started;
        let expected = then + self.clock.elapsed(then, instant);
        self.clock.now().duration_since(expected).unwrap_or_else(|behind| behind.duration())
            >= CLOCK_JUMP_MIN
    }

    fn now(&self) -> UnixMicros {
        self.clock.now().into()
    }
}
