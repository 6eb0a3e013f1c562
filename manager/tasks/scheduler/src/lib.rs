//! The scheduler assigns a node to every PENDING task, or records why the task has to wait.
//!
//! `state` follows the store and tracks free resources, `place` decides, and `decision` writes. The
//! rules for a single node are in `filter`, the choice among nodes in `spread`, and the room that
//! an update's new task shares with the old one in `sharing`. Decisions are pure; only [`run`] uses
//! the store.
//!
//! A decision updates the state at once, so the next pass does not wait for the write of the last
//! one. The transaction checks again that the task is pending and the node unchanged.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod candidates;
mod decision;
pub mod enforcer;
mod explain;
mod failures;
mod filter;
mod local_ports;
mod log_limit;
mod nodes;
mod place;
pub mod placement;
mod predecessor;
pub mod rebalance;
mod requirements;
mod sharing;
mod spread;
mod state;
mod task_group;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod volumes;

use std::time::Duration;

use skep_ca::Clock;
use skep_proto::{skep::BlockedSpecs, swarmkit::Task};
use skep_store::{Kind, Lagged, Selector, Store, UpdateError, View, Watcher};
use skep_work::Activity;
use tokio::{task::JoinSet, time::sleep};

pub use decision::Decision;
pub use explain::{excluded_by_constraints, explain_placement};
pub use nodes::NodeIndex;
pub use place::STATUS_TEXT_INTERVAL;
pub use predecessor::{STOP_FIRST, waits_for_predecessor, without_tasks};
pub use requirements::{GroupKey, GroupSpec};
pub use state::SchedulerState;
pub use volumes::can_attach;

/// Decisions per pass: a few transactions, so that the first ones do not wait for the last.
pub const DECISIONS_MAX: usize = 2_000;
/// Passes being written at a time. A few keep the log busy while the next one is decided; more
/// would only queue.
const WRITES_MAX: usize = 4;
/// Pause before the scheduler begins again after the store refused a write.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// A written pass, with the result of each decision.
type Written = Vec<(Decision, Result<decision::Outcome, UpdateError<decision::WriteError>>)>;

/// Schedules while this manager leads. Never returns; safe to drop: the next leader continues from
/// the store.
pub async fn run(store: Store, clock: Clock) {
    loop {
        let (_, mut blocked) =
            store.watch(Selector::any([skep_records::select::<BlockedSpecs>(&[""; 0])]));
        let kinds = [Kind::Node, Kind::Service, Kind::Task, Kind::Volume];
        let (view, watcher) = store.watch(Selector::kinds(&kinds));
        let Some(state) = load(view, clock.clone()).await else { continue };
        let scheduler = Scheduler { store: store.clone(), clock: clock.clone(), state };
        let stopped = tokio::select! {
            biased;
            // Tasks that were set aside may be allowed now.
            _ = blocked.next() => continue,
            stopped = scheduler.work(watcher) => stopped,
        };
        match stopped {
            Stopped::Lagged => tracing::info!("event watcher lagged; restarting the scheduler"),
            Stopped::Refused => sleep(RETRY_DELAY).await,
        }
    }
}

/// Runs on a blocking thread: a large cluster takes a tenth of a second.
async fn load(view: View, clock: Clock) -> Option<SchedulerState> {
    let loading = skep_host::spawn_blocking(move || SchedulerState::load(&view, clock.now()));
    match loading.await {
        Ok(state) => Some(state),
        Err(error) => {
            tracing::error!(failing = Activity::Scheduling.id(), %error, "loading the tasks failed; retrying");
            sleep(RETRY_DELAY).await;
            None
        }
    }
}

/// Why the scheduler restarts.
enum Stopped {
    /// The scheduler fell behind the store.
    Lagged,
    /// A write was refused, or its outcome is unknown, so the state may be wrong.
    Refused,
}

struct Scheduler {
    store: Store,
    clock: Clock,
    state: SchedulerState,
}

impl Scheduler {
    async fn work(mut self, mut watcher: Watcher) -> Stopped {
        let mut writes: JoinSet<Written> = JoinSet::new();
        loop {
            if let Err(Lagged) = self.follow(&mut watcher) {
                return Stopped::Lagged;
            }
            while let Some(written) = writes.try_join_next() {
                if let Err(stopped) = self.settle(written.ok()) {
                    return stopped;
                }
            }
            if self.state.are_local_ports_stale {
                self.state.load_local_ports(&self.store.view());
            }
            if writes.len() < WRITES_MAX {
                let decisions = self.state.decide(self.clock.now(), DECISIONS_MAX);
                if !decisions.is_empty() {
                    writes.spawn(write(self.store.clone(), decisions));
                    // Others have a turn between two passes.
                    tokio::task::yield_now().await;
                    continue;
                }
            }
            tokio::select! {
                commit = watcher.next() => match commit {
                    Ok(commit) => self.state.apply(&commit, self.clock.now()),
                    Err(Lagged) => return Stopped::Lagged,
                },
                Some(written) = writes.join_next() => {
                    if let Err(stopped) = self.settle(written.ok()) {
                        return stopped;
                    }
                }
                () = sleep(STATUS_TEXT_INTERVAL), if self.state.status_texts_due() => {}
            }
        }
    }

    /// Applies all available commits.
    fn follow(&mut self, watcher: &mut Watcher) -> Result<(), Lagged> {
        while let Some(commit) = watcher.try_next()? {
            self.state.apply(&commit, self.clock.now());
        }
        Ok(())
    }

    /// Takes an assignment back, and continues with the task as it is stored.
    fn revert(&mut self, decision: &Decision) {
        let Decision::Assign { task: id, .. } = *decision else { return };
        self.state.revert(id);
        if let Some(task) = self.store.view().get::<Task>(&id) {
            self.state.put_task(id, task, self.clock.now());
        }
    }

    /// Takes an assignment back, and ignores the task until it changes. Another attempt would end
    /// in the same way.
    fn set_aside(&mut self, decision: &Decision) {
        let id = decision.task();
        if self.store.view().get::<Task>(&id).is_some_and(|task| decision::is_held(task)) {
            self.state.revert(id);
        } else {
            self.revert(decision);
        }
    }

    /// Reverts decisions that were not written.
    fn settle(&mut self, written: Option<Written>) -> Result<(), Stopped> {
        // The write panicked, so its outcome is unknown.
        for (decision, result) in written.ok_or(Stopped::Refused)? {
            match result {
                Ok(decision::Outcome::Written) => {}
                Ok(decision::Outcome::Held) => self.set_aside(&decision),
                Ok(decision::Outcome::Pinned) => self.revert(&decision),
                Err(UpdateError::Aborted(error)) => {
                    tracing::debug!(%error, "scheduling decision discarded");
                    self.revert(&decision);
                }
                Err(error @ (UpdateError::Refused(_) | UpdateError::Unknown)) => {
                    tracing::debug!(%error, "scheduling decisions were not written");
                    return Err(Stopped::Refused);
                }
            }
        }
        Ok(())
    }
}

async fn write(store: Store, decisions: Vec<Decision>) -> Written {
    let results = store.batch_of_any_size(&decisions, |tx, decision| decision.write(tx)).await;
    decisions.into_iter().zip(results).collect()
}
